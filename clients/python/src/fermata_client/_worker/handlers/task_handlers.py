"""Makes a handler of a declared task's function."""

import functools
import inspect
from collections.abc import Callable, Iterable
from typing import Any

from ..._jobs.running_job import RunningJob
from ..._tasks.declaration import Declaration
from ..._tasks.signature import UnknownArgument
from .asyncio_tasks import await_on_own_loop, await_on_shared_loop
from .execution import Handlers, is_awaitable


def for_threads(tasks: Iterable[Declaration]) -> Handlers:
    return {task.name: functools.partial(_call_and_await, task, await_on_shared_loop) for task in tasks}


def for_main_thread(tasks: Iterable[Declaration]) -> Handlers:
    return {task.name: functools.partial(_call_and_await, task, await_on_own_loop) for task in tasks}


def for_event_loop(tasks: Iterable[Declaration]) -> Handlers:
    """Leaves out plain functions, which would block the loop."""
    return {task.name: functools.partial(_call, task) for task in tasks if _is_async(task.function)}


def _is_async(function: Any) -> bool:
    return inspect.iscoroutinefunction(inspect.unwrap(function, stop=inspect.iscoroutinefunction))


def _call(task: Declaration, job: RunningJob) -> object:
    try:
        args, kwargs = task.signature.arguments_of(job.params, job._attempt.has_newer_code)
    except UnknownArgument:
        raise
    except TypeError:
        job.report(retry=False)
        raise
    job._task = task
    return task.function(*args, **kwargs)


def _call_and_await(
    task: Declaration, wait: Callable[[object, RunningJob], object], job: RunningJob
) -> object:
    result = _call(task, job)
    if result is None or not is_awaitable(result):
        return result
    try:
        return wait(result, job)
    finally:
        # A stop may have come before its first step.
        if inspect.iscoroutine(result):
            result.close()
