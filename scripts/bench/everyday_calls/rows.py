"""The rows of the table."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from . import backlogs, measurements
from .measurements import Sample
from .sides import Side

Measurement = Callable[[Side], Iterator[Sample]]
# Allows for the noise of a run.
NO_SLOWER = "≥ 0.95"


class Row(NamedTuple):
    title: str
    measure: Measurement
    target: str = ""
    """On three nodes, and for the ratio to 0.8.0 unless it names something else."""
    system: str = ""
    peers: tuple[str, ...] = ()


def in_both_languages(
    name: str,
    title: str,
    measure: Measurement,
    python_peers: tuple[str, ...] = ("celery", "dramatiq"),
    node_peers: tuple[str, ...] = ("bullmq",),
    python_target: str = NO_SLOWER,
    node_target: str = NO_SLOWER,
) -> dict[str, Row]:
    return {
        f"python-{name}": Row(f"Python: {title}", measure, python_target, "python", python_peers),
        f"node-{name}": Row(f"Node.js: {title}", measure, node_target, "node", node_peers),
    }


def sleeping_handlers(sleep_ms: int, **targets: Any) -> dict[str, Row]:
    """Rows in both languages, without and with a rate. The targets are for those without."""
    title, params = f"handlers of {sleep_ms} ms, ten at once", {"sleep_ms": sleep_ms}
    plain, limited = partial(backlogs.uniform, params=params), partial(backlogs.under_rate, params=params)
    return {
        **in_both_languages(f"{sleep_ms}ms", title, plain, **targets),
        **in_both_languages(f"{sleep_ms}ms-rate", f"{title}, under a rate", limited, python_peers=()),
    }


submit = partial(measurements.calls, workload="submit", counter="submitted")
take = partial(measurements.calls, workload="take", counter="taken")
permit = partial(measurements.calls, workload="permit", counter="finished")
serial = partial(backlogs.uniform, jobs_at_once=1)
CHAIN = f"steps in a chain of {measurements.CHAIN_STEPS}"
WAIT = "submit and wait, back to back"
MIXED = f"seconds for {backlogs.MIXED_JOBS:,} jobs on four workers, of which 1% take 5 s"
SPREAD = f"Node.js: a backlog in {backlogs.MANY_TASKS:,} tasks, relative to {backlogs.FEW_TASKS}"
FAN_OUT = f"{measurements.CHILDREN:,} empty children and a summary"
GROWTH = f"Node.js: time per child of {measurements.MANY_CHILDREN:,}, relative to {measurements.FEW_CHILDREN:,}"

ROWS = {
    **in_both_languages(
        "submit",
        "`submit` in a plain loop",
        submit,
        node_peers=("bullmq", "bullmq-replicated"),
        node_target="≥ 1.3 to replicated BullMQ",
    ),
    "python-once": Row(
        "Python: processes that submit one job", measurements.submit_once, "≥ 1.25 to Dramatiq", "python", ("dramatiq",)
    ),
    **in_both_languages("chain", CHAIN, measurements.chain, ("celery",), node_target="≥ 1.3"),
    **in_both_languages("wait", WAIT, measurements.submit_and_wait, ("celery",), node_target="≥ 1.3"),
    **in_both_languages(
        "empty",
        "empty jobs, ten at once",
        backlogs.uniform,
        python_target="≥ 2.5 to Dramatiq",
        node_target="≥ 2 to BullMQ",
    ),
    "node-serial": Row("Node.js: empty jobs, one at a time", serial, "≥ 1.5 to BullMQ", "node", ("bullmq",)),
    **sleeping_handlers(1),
    **sleeping_handlers(10, python_target="≥ 1 to Dramatiq", node_target="≥ 1 to BullMQ"),
    **sleeping_handlers(100),
    **in_both_languages("mixed", MIXED, backlogs.mixed, (), (), python_target="≤ 1", node_target="≤ 1"),
    "node-tasks": Row(SPREAD, backlogs.spread_over_tasks, "≥ 0.8 as a value", "node"),
    "command": Row(
        "`fermata worker` with `true`, ten at once", backlogs.commands, "≥ 0.45 to xargs", "command", ("xargs",)
    ),
    **in_both_languages("50kb", "params of 50 KB, submitted and run", measurements.large_params),
    "python-children": Row(f"Python: {FAN_OUT}", measurements.children, "≥ 4 to Celery", "python", ("celery",)),
    "node-children": Row(f"Node.js: {FAN_OUT}", measurements.children, "≥ 0.67 to BullMQ", "node", ("bullmq",)),
    "children-growth": Row(GROWTH, measurements.children_growth, "≤ 1.5 as a value", "node"),
    "cancel": Row("`job cancel` of 1,000 IDs", partial(measurements.by_id, command="cancel"), NO_SLOWER),
    "rerun": Row("`job rerun` of 1,000 IDs", partial(measurements.by_id, command="rerun"), NO_SLOWER),
    "idle-cpu": Row("Idle nodes, % of a core", measurements.idle_cpu, "≤ 1.05"),
    "idle-memory": Row("An idle node, resident MiB", measurements.idle_memory),
    **in_both_languages("take", "takes, one at a time", take, ("limits",), ("rate-limiter-flexible",)),
    "asyncio-take": Row(
        "Python asyncio: takes, one at a time", partial(take, workload="async-take"), NO_SLOWER, "python"
    ),
    **in_both_languages("permit", "permits, one at a time", permit, ("sorted-set",), ("redis-semaphore",)),
    "processes-permit": Row(
        "Python: permits in 16 processes", partial(permit, processes=16), NO_SLOWER, "python", ("sorted-set",)
    ),
}


def matching(word: str) -> list[str]:
    """A word selects the row of that name, or all rows that have it as a part of their names."""
    return [name for name in ROWS if word == name or word in name.split("-")]
