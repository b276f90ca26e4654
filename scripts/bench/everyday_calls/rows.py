"""The rows of the table."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import drain

from . import measurements
from .measurements import Sample
from .sides import Side

Measurement = Callable[[Side], Iterator[Sample]]


class Row(NamedTuple):
    title: str
    measure: Measurement
    target: str = ""
    """On three nodes, and for the ratio to 0.7.0 unless the row is new."""
    system: str = ""
    peers: tuple[str, ...] = ()
    is_new: bool = False
    """Whether 0.7.0 lacks the feature."""


def in_both_languages(
    name: str,
    title: str,
    measure: Measurement,
    target: str,
    python_peers: tuple[str, ...] = ("celery", "dramatiq"),
    node_peer: str = "bullmq",
    node_target: str = "",
) -> dict[str, Row]:
    return {
        f"python-{name}": Row(f"Python: {title}", measure, target, "python", python_peers),
        f"node-{name}": Row(f"Node.js: {title}", measure, node_target or target, "node", (node_peer,)),
    }


submit = partial(measurements.calls, workload="submit", counter="submitted")
take = partial(measurements.calls, workload="take", counter="taken")
permit = partial(measurements.calls, workload="permit", counter="finished")
empty = partial(measurements.backlog, params=drain.PARAMS)
sleeping = partial(measurements.backlog, params={"sleep_ms": 10})
FAN_OUT = f"{measurements.CHILDREN:,} empty children and a summary"
GROWTH = f"Node.js: time per child of {measurements.MANY_CHILDREN:,}, relative to {measurements.FEW_CHILDREN:,}"

ROWS = {
    **in_both_languages("submit", "`submit` in a plain loop", submit, "≥ 2"),
    **in_both_languages(
        "chain", f"steps in a chain of {measurements.CHAIN_STEPS}", measurements.chain, "≥ 2", ("celery",)
    ),
    **in_both_languages("wait", "submit and wait, back to back", measurements.submit_and_wait, "≥ 1.6", ("celery",)),
    **in_both_languages("empty", "empty jobs, ten at once", empty, "≥ 1.5", node_target="≥ 2"),
    **in_both_languages("10ms", "handlers of 10 ms, ten at once", sleeping, "≥ 1.15"),
    **in_both_languages("50kb", "params of 50 KB, submitted and run", measurements.large_params, "≥ 1.5"),
    "python-children": Row(
        f"Python: {FAN_OUT}", measurements.children, "≥ 4 to Celery", "python", ("celery",), is_new=True
    ),
    "node-children": Row(
        f"Node.js: {FAN_OUT}", measurements.children, "≥ 0.67 to BullMQ", "node", ("bullmq",), is_new=True
    ),
    "children-growth": Row(GROWTH, measurements.children_growth, "≤ 1.5", "node", is_new=True),
    "cancel": Row("`job cancel` of 1,000 IDs", partial(measurements.by_id, command="cancel"), "≥ 10"),
    "rerun": Row("`job rerun` of 1,000 IDs", partial(measurements.by_id, command="rerun"), "≥ 10"),
    "idle-cpu": Row("Idle nodes, % of a core", measurements.idle_cpu, "≤ 0.5"),
    "idle-memory": Row("An idle node, resident MiB", measurements.idle_memory),
    **in_both_languages("take", "takes, one at a time", take, "≥ 1", ("limits",), "rate-limiter-flexible"),
    "asyncio-take": Row("Python asyncio: takes, one at a time", partial(take, workload="async-take"), "≥ 1", "python"),
    **in_both_languages("permit", "permits, one at a time", permit, "≥ 1", ("sorted-set",), "redis-semaphore"),
    "processes-permit": Row(
        "Python: permits in 16 processes", partial(permit, processes=16), "≥ 1", "python", ("sorted-set",)
    ),
}


def matching(word: str) -> list[str]:
    """A word selects the row of that name, or all rows whose names begin or end with it."""
    return [name for name in ROWS if word == name or word in name.split("-")]
