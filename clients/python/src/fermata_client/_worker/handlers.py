"""Calls handlers on threads or as tasks, and turns what they do into results."""

import asyncio
import atexit
import contextlib
import contextvars
import functools
import inspect
import os
import queue
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NoReturn, Protocol, cast

from .. import _green, _origin
from .._call import Json
from .._errors import JobStopped
from .._lending import Lender
from .._running_job import RunningJob
from .._runtime import log, loop
from . import django
from .children import is_child_error
from .errors import describe, or_empty

CODE_INTERRUPTED = 75

Handlers = Mapping[str, Callable[[RunningJob], Any]]


class Execution:
    """One call of a handler."""

    def __init__(self, job: RunningJob, lender: Lender, on_end: Callable[["Execution"], None]) -> None:
        self.job = job
        self.attempt = job._attempt
        self.result: Json = {"code": 1, "description": "the handler raised an exception"}
        """A failure, until the handler is known to have returned."""
        self.has_child_error = False
        self._lender = lender
        self._on_end = on_end
        self._pid = os.getpid()

    def __enter__(self) -> None:
        """Encloses the handler, which has a context of its own."""
        _origin.variable.set(_origin.Origin(self.attempt))
        self._lender.enter()

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        if self._pid != os.getpid():
            _exit_child(error)
        # Any use of an exception can run the application's code, which can raise another.
        with contextlib.suppress(BaseException):
            if error is None or self._is_return(error):
                self.result = {"code": 0}
            else:
                self._fail(error)
                self.has_child_error = is_child_error(error)
        self._lender.leave()
        self.attempt.end()
        loop().post(self._end)
        return True

    def _is_return(self, error: BaseException) -> bool:
        # Not `isinstance`, which reads an attribute of the exception.
        if issubclass(type(error), SystemExit):
            return cast(SystemExit, error).code in (None, 0)
        return self.attempt.is_interrupted and issubclass(type(error), JobStopped | asyncio.CancelledError)

    def _fail(self, error: BaseException) -> None:
        description = self.result["description"] = describe(error)
        if or_empty(lambda: "".join(traceback.format_exception(error))):
            exc_info = (type(error), error, error.__traceback__)
            log.error("job %s of event %r failed", self.job.id, self.job.event, exc_info=exc_info)
        else:
            log.error("job %s of event %r failed\n%s", self.job.id, self.job.event, description)

    def _end(self) -> None:
        self._lender.end()
        self._on_end(self)


def _reject_unfinished(result: object) -> None:
    """A wrapper can hide that a handler is a generator or a coroutine, whose body has then not run."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator; expected a function that does not yield")
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("the handler returned an awaitable, which needs AsyncFermata")


def _exit_child(error: BaseException | None) -> NoReturn:
    """Ends a forked child that has left its handler, as the interpreter would, or it would run other jobs."""
    code: object = 0 if error is None else 1
    try:
        if isinstance(error, SystemExit):
            code = 0 if error.code is None else error.code
            if not isinstance(code, int):
                print(code, file=sys.stderr)
        elif error is not None:
            sys.excepthook(type(error), error, error.__traceback__)
        # Only the end of the original main thread does these.
        threading._shutdown()  # type: ignore[attr-defined]
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code & 0xFF if isinstance(code, int) else 1)


class Executor(Protocol):
    def start(self, executions: list[Execution], running: int) -> None:
        """Is called on the background loop. `running` includes these."""


class Threads:
    """Keeps its threads, and with them a handler's connections. With monkey-patching it uses greenlets."""

    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._context = contextvars.copy_context()
        self._hub = _green.current_hub()
        self._queue: queue.SimpleQueue[Execution | None] = queue.SimpleQueue()
        self._threads = 0

    def start(self, executions: list[Execution], running: int) -> None:
        if self._hub:
            for execution in executions:
                self._hub.spawn(functools.partial(self._context.copy().run, self._call, execution))
            return
        while self._threads < running:
            # Not a pool of `concurrent.futures`, which would wait at exit for a handler that hangs.
            threading.Thread(target=self._serve, name=f"fermata-job-{self._threads}", daemon=True).start()
            self._threads += 1
        for execution in executions:
            self._queue.put(execution)

    def close(self) -> None:
        threads, self._threads = self._threads, 0
        for _ in range(threads):
            self._queue.put(None)

    def _serve(self) -> None:
        while execution := self._queue.get():
            self._context.copy().run(self._call, execution)

    def _call(self, execution: Execution) -> None:
        with execution, django.connections(db) if (db := django.database()) else contextlib.nullcontext():
            execution.job.check()
            _reject_unfinished(self._handlers[execution.job.event](execution.job))


class Tasks:
    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._context = contextvars.copy_context()
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        _track_threads(self._loop)

    def start(self, executions: list[Execution], running: int) -> None:
        self._loop.call_soon_threadsafe(self._create, executions, context=self._context)

    def _create(self, executions: list[Execution]) -> None:
        for execution in executions:
            task = self._loop.create_task(self._call(execution))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _call(self, execution: Execution) -> None:
        task, attempt = asyncio.current_task(), execution.attempt

        def cancel() -> None:
            # The handler may have returned since.
            if task and on_stop in attempt.on_stop and task.cancel(attempt.stop_reason):
                attempt.is_interrupted = True

        def on_stop() -> None:
            self._loop.call_soon_threadsafe(cancel)

        # Before the check, so that no stop is missed.
        attempt.on_stop.add(on_stop)
        with execution:
            try:
                execution.job.check()
                db = django.database()
                async with django.async_connections(db) if db else contextlib.nullcontext():
                    try:
                        result = self._handlers[execution.job.event](execution.job)
                        while inspect.isawaitable(result):
                            result = await result
                    finally:
                        # A stop must not cancel the cleanup.
                        attempt.on_stop.discard(on_stop)
                _reject_unfinished(result)
            finally:
                attempt.on_stop.discard(on_stop)
                # Cancelling `to_thread` does not stop its thread, which still uses the job's slot.
                if attempt.stop_reason and (threads := list(attempt.threads)):
                    await asyncio.gather(*map(asyncio.wrap_future, threads), return_exceptions=True)


def _track_threads(event_loop: asyncio.AbstractEventLoop) -> None:
    """Notes which job each call on the loop's default executor belongs to. asyncio has no hook for that."""
    executor: Any = getattr(event_loop, "_default_executor", None)
    if executor is None:
        executor = ThreadPoolExecutor(thread_name_prefix="asyncio")
        event_loop.set_default_executor(executor)

    def submit(*args: Any, **kwargs: Any) -> Future[Any]:
        future: Future[Any] = type(executor).submit(executor, *args, **kwargs)
        if attempt := _origin.current().attempt:
            attempt.threads.add(future)
            future.add_done_callback(attempt.threads.discard)
        return future

    executor.submit = submit
