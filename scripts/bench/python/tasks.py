"""The measurements of scripts/bench/tasks, against the cluster in FERMATA_URL."""

import statistics
import time
from collections.abc import Callable
from functools import partial

from fermata_client import Fermata

ROUNDS = 5
CALLS = 300
BACKLOG = 3_000

starts: list[float] = []


def work(to: str, count: int) -> int:
    starts.append(time.perf_counter())
    return count


fermata = Fermata()
tasks = [fermata.task(work, name=f"task-{number}") for number in range(1_024)]
first = tasks[0]
unrun = fermata.task(work, name="unrun")


def per_second(count: int, run: Callable[[], object]) -> float:
    began = time.perf_counter()
    run()
    return count / (time.perf_counter() - began)


def submit_plain() -> float:
    params = {"to": "a@example.com", "count": 1}
    return per_second(
        CALLS, lambda: [fermata.submit("unrun", params=params) for _ in range(CALLS)]
    )


def submit_task() -> float:
    return per_second(
        CALLS, lambda: [unrun.submit("a@example.com", 1) for _ in range(CALLS)]
    )


def submit_many(count: int) -> float:
    return per_second(
        count, lambda: unrun.submit_many([{"to": "a@example.com", "count": 1}] * count)
    )


def drain(task_count: int) -> float:
    """Times a backlog from the worker's first job on. With 0 tasks, the worker has a plain handler."""
    handlers = tasks[:task_count] or {first.name: lambda job: work(**job.params)}
    jobs = first.submit_many([{"to": "a@example.com", "count": 1}] * BACKLOG)
    starts.clear()
    fermata.worker(handlers, max_jobs=10).run_until(lambda: jobs[-1])
    return len(starts) / (starts[-1] - starts[0])


def compare(
    name: str, measured: Callable[[], float], baseline: Callable[[], float]
) -> None:
    pairs = [(measured(), baseline()) for _ in range(ROUNDS)]
    rate, base = (statistics.median(side) for side in zip(*pairs, strict=True))
    ratio = statistics.median(one / other for one, other in pairs)
    print(f"{name}: {rate:,.0f} to {base:,.0f} a second, ratio {ratio:.2f}", flush=True)


unrun.submit("creates the event", 1)
compare("submit", submit_task, submit_plain)
for size in (100, 10_000):
    compare(f"submit_many of {size}", partial(submit_many, size), submit_plain)
for size in (1, 100, 1_024):
    compare(f"worker with {size} tasks", partial(drain, size), partial(drain, 0))
