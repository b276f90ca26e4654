"""The rows of the table."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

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
    node_peer: str = "bullmq",
) -> dict[str, Row]:
    return {
        f"python-{name}": Row(f"Python: {title}", measure, NO_SLOWER, "python", python_peers),
        f"node-{name}": Row(f"Node.js: {title}", measure, NO_SLOWER, "node", (node_peer,)),
    }


submit = partial(measurements.calls, workload="submit", counter="submitted")
take = partial(measurements.calls, workload="take", counter="taken")
permit = partial(measurements.calls, workload="permit", counter="finished")
empty = backlogs.uniform
sleeping = partial(backlogs.uniform, params={"sleep_ms": 10})
FAN_OUT = f"{measurements.CHILDREN:,} empty children and a summary"
GROWTH = f"Node.js: time per child of {measurements.MANY_CHILDREN:,}, relative to {measurements.FEW_CHILDREN:,}"

ROWS = {
    **in_both_languages("submit", "`submit` in a plain loop", submit),
    **in_both_languages("chain", f"steps in a chain of {measurements.CHAIN_STEPS}", measurements.chain, ("celery",)),
    **in_both_languages("wait", "submit and wait, back to back", measurements.submit_and_wait, ("celery",)),
    **in_both_languages("empty", "empty jobs, ten at once", empty),
    **in_both_languages("10ms", "handlers of 10 ms, ten at once", sleeping),
    **in_both_languages("50kb", "params of 50 KB, submitted and run", measurements.large_params),
    "python-children": Row(f"Python: {FAN_OUT}", measurements.children, "≥ 4 to Celery", "python", ("celery",)),
    "node-children": Row(f"Node.js: {FAN_OUT}", measurements.children, "≥ 0.67 to BullMQ", "node", ("bullmq",)),
    "children-growth": Row(GROWTH, measurements.children_growth, "≤ 1.5 as a value", "node"),
    "cancel": Row("`job cancel` of 1,000 IDs", partial(measurements.by_id, command="cancel"), NO_SLOWER),
    "rerun": Row("`job rerun` of 1,000 IDs", partial(measurements.by_id, command="rerun"), NO_SLOWER),
    "idle-cpu": Row("Idle nodes, % of a core", measurements.idle_cpu, "≤ 1.05"),
    "idle-memory": Row("An idle node, resident MiB", measurements.idle_memory),
    **in_both_languages("take", "takes, one at a time", take, ("limits",), "rate-limiter-flexible"),
    "asyncio-take": Row(
        "Python asyncio: takes, one at a time", partial(take, workload="async-take"), NO_SLOWER, "python"
    ),
    **in_both_languages("permit", "permits, one at a time", permit, ("sorted-set",), "redis-semaphore"),
    "processes-permit": Row(
        "Python: permits in 16 processes", partial(permit, processes=16), NO_SLOWER, "python", ("sorted-set",)
    ),
}


def matching(word: str) -> list[str]:
    """A word selects the row of that name, or all rows whose names begin or end with it."""
    return [name for name in ROWS if word == name or word in name.split("-")]
