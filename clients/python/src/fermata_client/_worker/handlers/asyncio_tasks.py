"""Runs handlers as asyncio tasks. asyncio has no hooks for what they start, so this wraps a few methods."""

import asyncio
import atexit
import contextlib
import contextvars
import functools
import os
from collections.abc import Callable, Coroutine
from typing import Any

from ..._base.runtime import Blocked, log
from ..._base.shared_loop import shared_loop
from ..._context import origin
from ..._context.attempt import SHUTDOWN, Attempt
from ..._jobs.running_job import RunningJob
from . import descendants, django, sentry
from .execution import Execution, Executor, Handlers, Threads, exit_child, is_awaitable


class AsyncioTasks(Executor):
    def __init__(self, handlers: Handlers, threads: Threads | None = None) -> None:
        """`threads` runs the events that `handlers` lacks."""
        self._handlers, self._threads = handlers, threads
        self._context = contextvars.copy_context()
        self._loop = self.event_loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        # Only the end of the event loop cancels this, as `asyncio.run` does with every task.
        self._loop_end: asyncio.Future[None] = self._loop.create_future()
        self._sentinel = self._loop.create_task(_wait_for(self._loop_end))
        _prepare(self._loop)

    def start(self, executions: list[Execution]) -> None:
        if self._threads and (plain := [it for it in executions if it.job.event not in self._handlers]):
            self._threads.start(plain)
            executions = [it for it in executions if it.job.event in self._handlers]
        self._loop.call_soon_threadsafe(self._create, executions, context=self._context)

    async def close(self) -> None:
        if self._threads:
            await self._threads.close()
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._sentinel.cancel)

    def _create(self, executions: list[Execution]) -> None:
        for execution in executions:
            task = self._loop.create_task(self._call(execution))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _call(self, execution: Execution) -> None:
        attempt = execution.attempt
        with sentry.isolation(), execution:
            try:
                execution.note_return(await _run(self._handlers[execution.job.event], execution.job))
            finally:
                if self._loop_end.cancelled():
                    attempt.stop_reason, attempt.is_interrupted = attempt.stop_reason or SHUTDOWN, True
                await _finish(attempt)


def await_on_shared_loop(awaitable: object, job: RunningJob) -> object:
    """Blocks the job's thread, and lends its context to the awaitable."""
    event_loop, caller, pid = shared_loop(), Blocked(), os.getpid()

    async def call() -> None:
        result, error = None, None
        try:
            result = await _await(awaitable, job)
        except BaseException as raised:
            error = raised
        if pid != os.getpid():
            exit_child(error)
        caller.complete((result, error), None)

    def start() -> None:
        if not isinstance(event_loop.get_task_factory(), _TaskFactory):
            _prepare(event_loop)
        # Not `create_task`, whose factory would count it as a task that the handler has started.
        tasks.append(asyncio.Task(call(), loop=event_loop))

    # The loop itself does not keep a task alive.
    tasks: list[asyncio.Task[None]] = []
    event_loop.call_soon_threadsafe(start)
    result, error = caller.result()
    if error is not None:
        raise error
    return result


def await_on_own_loop(awaitable: object, job: RunningJob) -> object:
    """For a process that runs one job at a time. Its loop stands still between them."""
    event_loop = _own_loop()
    return event_loop.run_until_complete(asyncio.Task(_await(awaitable, job), loop=event_loop))


@functools.cache
def _own_loop() -> asyncio.AbstractEventLoop:
    event_loop = asyncio.new_event_loop()
    _prepare(event_loop)
    atexit.register(event_loop.close)
    return event_loop


async def _await(awaitable: object, job: RunningJob) -> object:
    try:
        return await _run(lambda _: awaitable, job)
    finally:
        await _finish(job._attempt)


def _prepare(event_loop: asyncio.AbstractEventLoop) -> None:
    _track_processes()
    if not isinstance(event_loop.get_task_factory(), _TaskFactory):
        event_loop.set_task_factory(_TaskFactory(event_loop.get_task_factory()))


async def _run(handler: Callable[[RunningJob], Any], job: RunningJob) -> object:
    """Awaits a handler, and cancels it when the job must stop."""
    task, event_loop, attempt = asyncio.current_task(), asyncio.get_running_loop(), job._attempt

    def cancel() -> None:
        # The handler may have returned since.
        if task and on_stop in attempt.on_stop and task.cancel(attempt.stop_reason):
            attempt.is_interrupted = True

    def on_stop() -> None:
        # So may its loop have ended.
        with contextlib.suppress(RuntimeError):
            event_loop.call_soon_threadsafe(cancel)

    # Before the check, so that no stop is missed.
    attempt.on_stop.add(on_stop)
    try:
        attempt.begin()
        db = django.database()
        async with django.async_connections(db) if db else contextlib.nullcontext():
            try:
                result = handler(job)
                while is_awaitable(result):
                    result = await result
            finally:
                # A stop must not cancel the cleanup.
                attempt.on_stop.discard(on_stop)
        return result
    finally:
        attempt.on_stop.discard(on_stop)


async def _wait_for(future: asyncio.Future[None]) -> None:
    await future


async def _finish(attempt: Attempt) -> None:
    if attempt.has_subtasks:
        # One that was created last may fail in its first step.
        await asyncio.sleep(0)
    if attempt.stop_reason:
        # Cancelling a wait stops neither a process nor a thread, which still use the job's slot.
        for process in attempt.processes:
            if process.returncode is None:
                descendants.end_with_root(process.pid)
        await asyncio.gather(*map(asyncio.wrap_future, list(attempt.threads)), return_exceptions=True)


class _TaskFactory:
    """asyncio lets `SystemExit` in any task end the event loop, and with it every job."""

    def __init__(self, inner: Callable[..., Any] | None) -> None:
        self._inner = inner or (
            lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options)
        )

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> Any:
        # Not `current`, because a task that has outlived its job must not end the loop either.
        attempt = origin.variable.get().attempt
        if attempt is None or not asyncio.iscoroutine(coroutine):
            return self._inner(loop, coroutine, **options)
        attempt.has_subtasks = True
        contained: Any = _contain_exit(coroutine, attempt, os.getpid())
        contained.__qualname__ = getattr(coroutine, "__qualname__", "coroutine")
        task = self._inner(loop, contained, **options)
        # A task that is cancelled before its first step never awaits it.
        task.add_done_callback(lambda _: coroutine.close())
        return task


async def _contain_exit(coroutine: Coroutine[Any, Any, Any], attempt: Attempt, pid: int) -> Any:
    try:
        return await coroutine
    except (SystemExit, KeyboardInterrupt) as cause:
        if pid != os.getpid():
            exit_child(cause)
        if attempt.has_ended:
            log.error("a task of job %s, which has ended, tried to end the process", attempt.job)
        attempt.subtask_error = RuntimeError("a task of the handler tried to end the process")
        raise attempt.subtask_error from cause


@functools.cache
def _track_processes() -> None:
    def tracked(method: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(method)
        async def call(process: asyncio.subprocess.Process, /, *args: Any, **kwargs: Any) -> Any:
            try:
                return await method(process, *args, **kwargs)
            except asyncio.CancelledError:
                if (attempt := origin.current().attempt) and attempt.stop_reason:
                    attempt.processes.add(process)
                raise

        return call

    for name in ("wait", "communicate"):
        setattr(asyncio.subprocess.Process, name, tracked(getattr(asyncio.subprocess.Process, name)))
