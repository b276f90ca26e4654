"""The measurements in which workers drain a backlog."""

import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import groupby

import drain

from .measurements import Sample
from .processes import TIMEOUT_S, Failure
from .servers import Cluster
from .sides import JOBS_AT_ONCE, Side, call

Job = tuple[str, object]
"""An event and params. The peers have one queue for all events."""

# Long enough that the few hundred jobs which a worker can fetch ahead are a small part of a turn.
BACKLOG_TURN_S = 1
POLL_MIN_S, POLL_MAX_S = 0.002, 0.05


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


def uniform(side: Side, params: object = drain.PARAMS, jobs_at_once: int = JOBS_AT_ONCE) -> Iterator[Sample]:
    """Jobs a second of one worker."""
    side.start_worker(jobs_at_once)
    time_backlog = start_backlogs(side, jobs_at_once)
    yield from sized_turns(lambda jobs: time_backlog([(drain.NAME, params)] * jobs), jobs_at_once)
