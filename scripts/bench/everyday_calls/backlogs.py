"""The measurements in which workers drain a backlog."""

import socket
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count, groupby

import drain

from .measurements import WARM_UP_ROUNDS, Sample
from .processes import TIMEOUT_S, Failure, run
from .servers import QUEUED_MAX, Cluster
from .sides import JOBS_AT_ONCE, Side, call

Job = tuple[str, object]
"""An event and params. The peers have one queue for all events."""

# Long enough that the few hundred jobs which a worker can fetch ahead are a small part of a turn.
BACKLOG_TURN_S = 1
POLL_MIN_S, POLL_MAX_S = 0.002, 0.05
# No run reaches this rate.
STARTS_PER_SECOND = 100_000
FEW_TASKS, MANY_TASKS = 10, 1000
MIXED_JOBS, MIXED_WORKERS = 8000, 4
SLOW_JOB_EVERY, SLOW_JOB_MS = 100, 5000


def seconds_until_finished(side: Side, before: int, jobs: int, began: float) -> float:
    """Polls the server's count more often as the end nears, which is precise and uses little CPU."""
    while (finished := side.count("finished") - before) < jobs:
        elapsed_s = time.perf_counter() - began
        if elapsed_s > TIMEOUT_S:
            raise Failure(f"timed out after {finished} of {jobs} jobs in {side.system}")
        remaining_s = elapsed_s * (jobs - finished) / max(finished, 1)
        time.sleep(min(max(remaining_s / 2, POLL_MIN_S), POLL_MAX_S))
    seconds = time.perf_counter() - began
    side.wait_for_count("finished", before + jobs)
    return seconds


def start_backlogs(side: Side, slots: int) -> Callable[[list[Job]], float]:
    """Returns a function that has the side's workers drain a backlog, and returns the seconds that they took.

    A barrier job blocks each slot while the queue fills. Barrier jobs have their own event, so that their duration
    does not count when a worker decides whether to run ahead. The server's count marks the end, because a last job
    could overtake one that a worker has returned to the queue.
    """
    listener = side.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    listener.settimeout(TIMEOUT_S)
    barrier: Job = ("barrier", {"barrier_port": listener.getsockname()[1]})
    callers = [] if isinstance(side.server, Cluster) else [side.start_caller("submit")]

    def submit(jobs: list[Job]) -> None:
        if not callers:
            drain.submit_batches(side.server.url, jobs)
            return
        for (_event, params), equal_jobs in groupby(jobs):
            call(callers, params=params, calls=len(list(equal_jobs)))

    def time_backlog(jobs: list[Job]) -> float:
        before = side.count("finished")
        submit([barrier] * slots)
        with ExitStack() as blocked:
            try:
                for _ in range(slots):
                    blocked.enter_context(listener.accept()[0])
            except TimeoutError:
                raise Failure(f"{side.system} did not run {slots} jobs at once") from None
            submit(jobs)
            if side.count("finished") != before:
                raise Failure(f"{side.system} ran more than {slots} jobs at once")
            began = time.perf_counter()
        return seconds_until_finished(side, before, slots + len(jobs), began)

    return time_backlog


def sized_turns(time_jobs: Callable[[int], float], jobs_at_once: int = JOBS_AT_ONCE) -> Iterator[Sample]:
    """Jobs a second. Each turn's size follows from the speed of the one before."""
    jobs = 100
    while True:
        per_second = jobs / time_jobs(jobs)
        yield Sample(per_second)
        jobs = jobs_at_once * max(1, round(per_second * BACKLOG_TURN_S / jobs_at_once))


def uniform(
    side: Side, params: object = drain.PARAMS, jobs_at_once: int = JOBS_AT_ONCE, **worker_options: object
) -> Iterator[Sample]:
    """Jobs a second of one worker."""
    side.start_worker(jobs_at_once, **worker_options)
    time_backlog = start_backlogs(side, jobs_at_once)
    yield from sized_turns(lambda jobs: time_backlog([(drain.NAME, params)] * jobs), jobs_at_once)


def under_rate(side: Side, params: object) -> Iterator[Sample]:
    """Jobs a second of one worker, under a rate that it never reaches."""
    if not isinstance(side.server, Cluster):
        return uniform(side, params, limiter={"max": STARTS_PER_SECOND, "duration": 1000})
    rate = {"type": "job", "rate": STARTS_PER_SECOND, "window": 1, "style": "sliding"}
    side.server.request(f"events/{drain.NAME}", "PUT", {"limits": [rate, {"type": "queue", "amount": QUEUED_MAX}]})
    return uniform(side, params)


def commands(side: Side) -> Iterator[Sample]:
    """Runs of `true` a second. That command cannot be a barrier, so the time includes the submission."""

    def time_xargs(jobs: int) -> float:
        began = time.perf_counter()
        run("sh", "-c", f"seq {jobs} | xargs -P {JOBS_AT_ONCE} -n 1 true")
        return time.perf_counter() - began

    def time_worker(jobs: int) -> float:
        before, began = side.count("finished"), time.perf_counter()
        drain.submit_batches(side.server.url, [(drain.NAME, drain.PARAMS)] * jobs)
        return seconds_until_finished(side, before, jobs, began)

    if side.system == "xargs":
        return sized_turns(time_xargs)
    side.start_command_worker("true")
    return sized_turns(time_worker)


def spread_over_tasks(side: Side) -> Iterator[Sample]:
    """The speed of a backlog in many tasks, relative to that of the same number of jobs in a few, before and after."""
    side.start_worker(tasks=MANY_TASKS)
    time_backlog = start_backlogs(side, JOBS_AT_ONCE)
    jobs = MANY_TASKS
    while True:
        before_s, spread_s, after_s = (
            time_backlog([(f"task-{at % tasks}", drain.PARAMS) for at in range(jobs)])
            for tasks in (FEW_TASKS, MANY_TASKS, FEW_TASKS)
        )
        yield Sample(statistics.mean((before_s, after_s)) / spread_s)
        jobs = MANY_TASKS * max(2, round(jobs / spread_s * BACKLOG_TURN_S / MANY_TASKS))


def mixed(side: Side) -> Iterator[Sample]:
    """The seconds that several workers take for empty jobs with a few slow ones among them."""
    for _ in range(MIXED_WORKERS):
        side.start_worker()
    time_backlog = start_backlogs(side, MIXED_WORKERS * JOBS_AT_ONCE)
    empty: list[Job] = [(drain.NAME, drain.PARAMS)]
    period = empty * SLOW_JOB_EVERY
    # In the middle, so that empty jobs also follow the last slow one.
    period[SLOW_JOB_EVERY // 2] = (drain.NAME, {"sleep_ms": SLOW_JOB_MS})
    for turn in count():
        jobs = empty * 1000 if turn < WARM_UP_ROUNDS else period * (MIXED_JOBS // SLOW_JOB_EVERY)
        yield Sample(time_backlog(jobs))
