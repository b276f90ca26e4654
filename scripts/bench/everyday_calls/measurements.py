"""The measurements. Each is a generator that sets up a side, and then yields a sample for each turn."""

import statistics
import sys
import time
from collections.abc import Callable, Iterator
from itertools import count
from typing import NamedTuple

import drain

from .processes import Failure, cpu_seconds, run
from .servers import Cluster, data_directory
from .sides import Side, call

WARM_UP_ROUNDS = 2
TURN_S = 0.5
CHAIN_STEPS = 20
LARGE_PARAMS = {"text": "x" * 50_000}
# Long enough for the log to outgrow the threshold of a snapshot every few turns.
LARGE_TURN_S = 3
IDS = 1000
CHILDREN, FEW_CHILDREN, MANY_CHILDREN = 20_000, 2_000, 100_000
CHILDREN_AT_ONCE = 100
FAN_OUT_TIMEOUT_S = 600
PROCESSES_PER_TURN = 3
SUBMIT_ONCE = {
    "python": "from fermata_client import Fermata; Fermata({url!r}).submit({event!r}, params={params!r})",
    "dramatiq": "import dramatiq; from dramatiq.brokers.redis import RedisBroker;"
    " dramatiq.set_broker(RedisBroker(url={url!r})); dramatiq.actor(print, actor_name={event!r}).send({params!r})",
}


class Sample(NamedTuple):
    value: float
    caller_cpu_us: float | None = None
    """For each call."""


def calls(
    side: Side, workload: str, counter: str, params: object = drain.PARAMS, processes: int = 1, counts_each: int = 1
) -> Iterator[Sample]:
    """Calls a second, one at a time in each process. Each must add `counts_each` to the server's counter."""
    callers = [side.start_caller(workload) for _ in range(processes)]
    # Loads the libraries and connects, which can take longer than a turn.
    expected = side.count(counter) + processes * counts_each
    call(callers, params=params, calls=1)
    side.wait_for_count(counter, expected)
    while True:
        before = side.count(counter)
        reports = call(callers, params=params, seconds=TURN_S)
        made = sum(report["calls"] for report in reports)
        side.wait_for_count(counter, before + made * counts_each)
        per_second = sum(report["calls"] / report["seconds"] for report in reports)
        yield Sample(per_second, sum(report["cpu_seconds"] for report in reports) * 1e6 / made)


def submit_once(side: Side) -> Iterator[Sample]:
    """Python processes a second, each of which imports its client, submits one job and exits."""
    script = SUBMIT_ONCE[side.system].format(url=side.server.url, event=drain.NAME, params=drain.PARAMS)
    # The warm-up fills this cache, so no side compiles its modules in a measured turn.
    bytecode = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(data_directory(side.stack))}
    environment = side.environment() | bytecode
    while True:
        before, began = side.count("submitted"), time.perf_counter()
        for _ in range(PROCESSES_PER_TURN):
            run(sys.executable, "-c", script, env=environment, cwd=drain.HERE)
        seconds = time.perf_counter() - began
        side.wait_for_count("submitted", before + PROCESSES_PER_TURN)
        yield Sample(PROCESSES_PER_TURN / seconds)


def submit_and_wait(side: Side) -> Iterator[Sample]:
    side.start_worker()
    yield from calls(side, "wait", "finished")


def chain(side: Side) -> Iterator[Sample]:
    """Steps a second."""
    jobs = CHAIN_STEPS
    if isinstance(side.server, Cluster):
        steps = [
            {"id": str(at), "event": drain.NAME, "after": [str(at - 1)] if at else []} for at in range(CHAIN_STEPS)
        ]
        side.server.request("events/chain", "PUT", {"type": "workflow", "run": "cluster", "nodes": steps})
        # The run itself is a job too.
        jobs += 1
    side.start_worker()
    for sample in calls(side, "chain", "finished", {"steps": CHAIN_STEPS}, counts_each=jobs):
        yield Sample(sample.value * CHAIN_STEPS)


def start_fan_outs(side: Side) -> Callable[[int], float]:
    """Returns a function that runs that many children and their summary, and returns the children a second."""
    other_jobs = 1
    if isinstance(side.server, Cluster):
        steps = [{"id": "spawn", "event": "spawn"}, {"id": "summary", "event": "summary", "after": ["spawn"]}]
        side.server.request("events/fan-out", "PUT", {"type": "workflow", "run": "cluster", "nodes": steps})
        # The parent and the run are jobs too.
        other_jobs += 2
    side.start_worker(CHILDREN_AT_ONCE)
    callers = [side.start_caller("fan-out")]

    def fan_out(size: int) -> float:
        before = side.count("finished")
        (report,) = call(callers, FAN_OUT_TIMEOUT_S, params={"children": size}, calls=1)
        side.wait_for_count("finished", before + size + other_jobs)
        return size / float(report["seconds"])

    return fan_out


def children(side: Side) -> Iterator[Sample]:
    """Children a second, from the submission until the caller has the summary's result."""
    fan_out = start_fan_outs(side)
    for turn in count():
        yield Sample(fan_out(FEW_CHILDREN if turn < WARM_UP_ROUNDS else CHILDREN))


def children_growth(side: Side) -> Iterator[Sample]:
    """The time per child of a large fan-out, relative to that of the small ones before and after it."""
    fan_out = start_fan_outs(side)
    for turn in count():
        size = FEW_CHILDREN if turn < WARM_UP_ROUNDS else MANY_CHILDREN
        before, large, after = map(fan_out, (FEW_CHILDREN, size, FEW_CHILDREN))
        yield Sample(statistics.harmonic_mean((before, after)) / large)


def large_params(side: Side) -> Iterator[Sample]:
    """Jobs a second, from the first submission until the server has the last result."""
    if isinstance(side.server, Cluster):
        side.server.cli("settings", "set", "params_bytes_max=65536").check_returncode()
    side.start_worker()
    callers = [side.start_caller("submit")]
    while True:
        before, began = side.count("finished"), time.perf_counter()
        (report,) = call(callers, params=LARGE_PARAMS, seconds=LARGE_TURN_S)
        side.wait_for_count("finished", before + report["calls"])
        yield Sample(report["calls"] / (time.perf_counter() - began), report["cpu_seconds"] * 1e6 / report["calls"])


def by_id(side: Side, command: str) -> Iterator[Sample]:
    """IDs a second of `fermata job cancel` or `rerun`, with the start of the process."""
    cluster, counter = side.cluster, {"cancel": "cancelled", "rerun": "submitted"}[command]
    for turn in count():
        ids = [f"job-{turn}-{at}" for at in range(IDS)]
        cluster.request(
            "jobs", "POST", {"jobs": [{"id": id, "event": drain.NAME, "params": drain.PARAMS} for id in ids]}
        )
        if command == "rerun":
            cluster.cli("job", "cancel", "--event", drain.NAME).check_returncode()
        before, began = side.count(counter), time.perf_counter()
        result = cluster.cli("job", command, *ids)
        seconds = time.perf_counter() - began
        if result.returncode:
            raise Failure(f"job {command} exited with {result.returncode}: {result.stderr}")
        side.wait_for_count(counter, before + IDS)
        yield Sample(IDS / seconds)


def idle_cpu(side: Side) -> Iterator[Sample]:
    """Percent of one core, for all nodes together."""
    while True:
        before, began = cpu_seconds(side.server.processes), time.perf_counter()
        # Long enough to include the timers that fire once a second.
        time.sleep(1)
        yield Sample(100 * (cpu_seconds(side.server.processes) - before) / (time.perf_counter() - began))


def idle_memory(side: Side) -> Iterator[Sample]:
    """Resident MiB of the average node."""
    while True:
        yield Sample(statistics.mean(drain.resident_mib(node.pid) for node in side.server.processes))
