"""The options of a worker, which are those of `fermata worker`."""

import contextlib
import inspect
import math
import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypedDict

from .. import _green
from .._options import boolean, integer, seconds
from .._tasks.declaration import Declaration
from .._tasks.task import AsyncTask, Task

EVENTS_MAX = 1024
JOBS_MAX = 100_000
CGROUP = Path("/sys/fs/cgroup")


class WorkerOptions(TypedDict, total=False):
    max_jobs: int
    """Jobs that run at once, in units of job weight. The default is the number of usable CPUs."""
    processes: bool
    """Runs each job in one of `max_jobs` child processes instead of on a thread. Not for `AsyncFermata`."""
    server: str | None
    """The worker's ID. The default is the API key's worker, or else an ID that no other worker has."""
    groups: Sequence[str]
    """Groups that events can target."""
    grace: float
    """Seconds that a handler has to return once it is told to stop. The default is 10."""
    drain_timeout: float | None
    """Seconds after which a drain stops the remaining jobs. The default is an hour. None waits for ever."""
    requeue_interrupted: bool
    """Whether jobs are requeued without a retry if the worker stops them or is lost. True by default."""


@dataclass(frozen=True)
class Settings:
    handlers: dict[str, Any]
    tasks: list[Declaration]
    """A worker has either these or `handlers`."""
    events: list[str]
    max_jobs: int
    worker_id: str | None
    groups: list[str]
    grace: float
    drain_timeout: float
    requeue_interrupted: bool
    processes: bool
    task_versions: Sequence[str] = ()
    """What the cluster has returned for the declaration of `tasks`."""


def checked(work: object, declared: list[Declaration], options: WorkerOptions, is_async: bool) -> Settings:
    """`work` is a mapping of handlers, a list of tasks, or None for those that are `declared`."""
    handlers = _handlers(work, is_async) if isinstance(work, Mapping) else {}
    tasks = [] if isinstance(work, Mapping) else _tasks(work, declared)
    events = sorted([*handlers, *(task.name for task in tasks)])
    if not 1 <= len(events) <= EVENTS_MAX:
        raise ValueError(f"handlers: expected 1 to {EVENTS_MAX} events, got {len(events)}")
    max_jobs = integer("max_jobs", options.get("max_jobs", _cpus()))
    if not 1 <= max_jobs <= JOBS_MAX:
        raise ValueError(f"max_jobs: expected 1 to {JOBS_MAX}, got {max_jobs}")
    worker_id, groups = options.get("server"), options.get("groups", ())
    if not (worker_id is None or (isinstance(worker_id, str) and worker_id)):
        raise TypeError(f"server: expected an ID, got {worker_id!r}")
    drain_timeout = options.get("drain_timeout", 3600)
    return Settings(
        handlers,
        tasks,
        events,
        max_jobs,
        worker_id,
        [groups] if isinstance(groups, str) else list(groups),
        _duration("grace", options.get("grace", 10)),
        # As in the CLI, 0 is no timeout.
        _duration("drain_timeout", drain_timeout or math.inf),
        boolean("requeue_interrupted", options.get("requeue_interrupted", True)),
        _uses_processes(options, is_async),
    )


def _uses_processes(options: WorkerOptions, is_async: bool) -> bool:
    if not boolean("processes", options.get("processes", False)):
        return False
    if is_async:
        raise TypeError("processes: expected Fermata and plain functions, which can call asyncio.run")
    if not hasattr(os, "fork") or _green.is_patched():
        raise ValueError("processes: not available on Windows, or with gevent or eventlet")
    return True


def _cpus() -> int:
    """Those that the process may use, which in a container are fewer than the host's."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    # Versions 2 and 1 of cgroups. Without a limit, the quota is "max" or -1.
    for files in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):
        with contextlib.suppress(OSError, ValueError):
            quota, period = (int(word) for file in files for word in (CGROUP / file).read_text().split())
            if quota > 0:
                count = min(count, max(1, quota // period))
    return count


def _duration(field: str, value: float) -> float:
    if not seconds(field, value) >= 0:
        raise ValueError(f"{field}: expected at least 0 seconds, got {value!r}")
    return value


def _tasks(work: object, declared: list[Declaration]) -> list[Declaration]:
    if work is None:
        if not (tasks := declared):
            raise ValueError(
                "this client has no tasks; import the modules that declare them, or pass handlers"
            )
    elif isinstance(work, Collection) and all(isinstance(task, Task | AsyncTask) for task in work):
        tasks = list(dict.fromkeys(task._declaration for task in work))
    else:
        raise _unexpected(work)
    if len({task.name for task in tasks}) < len(tasks):
        raise ValueError(f"handlers: expected tasks with different names, got {work!r}")
    for task in tasks:
        # Otherwise a missing import would fail every job of the task without a retry, or lose its value.
        task.signature.resolve()
    return tasks


def _unexpected(work: object) -> TypeError:
    expected = 'functions by event, such as {"sync": sync}, or a list of tasks'
    return TypeError(f"handlers: expected {expected}, got {work!r}")


def _handlers(handlers: Mapping[Any, Any], is_async: bool) -> dict[str, Any]:
    for event, handler in handlers.items():
        if not isinstance(event, str) or isinstance(handler, Task | AsyncTask):
            raise _unexpected(handlers)
        if (
            not callable(handler)
            or inspect.isgeneratorfunction(handler)
            or inspect.isasyncgenfunction(handler)
        ):
            raise TypeError(f"handlers[{event!r}]: expected a function that does not yield, got {handler!r}")
        if inspect.iscoroutinefunction(handler) and not is_async:
            raise TypeError(f"handlers[{event!r}]: expected a plain function; coroutines need AsyncFermata")
    return dict(handlers)
