"""The options of a worker, which are those of `fermata worker`."""

import contextlib
import inspect
import math
import os
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypedDict

from .._base import green
from .._base.options import boolean, integer, seconds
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
    max_jobs_per_process: int | None
    """Replaces a child process after this many jobs."""
    max_memory_mib: int | None
    """Replaces a child process after a job, if it has ever used more memory than this."""
    queues: Sequence[str] | None
    """Runs only the tasks that have one of these as their `queue`."""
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
    max_jobs_per_process: float
    max_memory_mib: float
    entry_module: str | None = None
    """The module that `fermata-worker` was given."""
    task_versions: Sequence[str] = ()
    """What the cluster has returned for the declaration of `tasks`."""


def checked(work: object, declared: list[Declaration], options: WorkerOptions, is_async: bool) -> Settings:
    """`work` is a mapping of handlers, a list of tasks, or None for those that are `declared`."""
    handlers = _handlers(work, is_async) if isinstance(work, Mapping) else {}
    tasks = [] if isinstance(work, Mapping) else _tasks(work, declared)
    if (queues := options.get("queues")) is not None:
        tasks = _in_queues(tasks, [queues] if isinstance(queues, str) else list(queues))
    for task in tasks:
        # Otherwise a missing import would fail every job of the task without a retry, or lose its value.
        task.signature.resolve()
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
        _process_limit("max_jobs_per_process", options),
        _process_limit("max_memory_mib", options),
    )


def _uses_processes(options: WorkerOptions, is_async: bool) -> bool:
    if not boolean("processes", options.get("processes", False)):
        return False
    if is_async:
        raise TypeError("processes: expected Fermata and plain functions, which can call asyncio.run")
    if os.name != "posix" or green.is_patched() or getattr(sys, "frozen", False):
        raise ValueError(
            "processes: not available on Windows, in a frozen executable, or with gevent or eventlet"
        )
    return True


def _process_limit(field: str, options: Mapping[str, Any]) -> float:
    if (limit := options.get(field)) is None:
        return math.inf
    if not options.get("processes"):
        raise ValueError(f"{field}: it has no effect without processes=True")
    if (checked := integer(field, limit)) < 1:
        raise ValueError(f"{field}: expected at least 1, got {limit}")
    return checked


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
    return tasks


def _in_queues(tasks: list[Declaration], queues: list[str]) -> list[Declaration]:
    known = sorted({task.queue for task in tasks})
    if not queues or not set(queues) <= set(known):
        raise ValueError(f"queues: expected some of those that the tasks have, {known}; got {queues}")
    return [task for task in tasks if task.queue in queues]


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
