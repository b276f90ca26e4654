"""Calls handlers, and turns what they do into results."""

import asyncio
import atexit
import contextlib
import contextvars
import functools
import inspect
import math
import os
import queue
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from types import AsyncGeneratorType, GeneratorType
from typing import Any, NoReturn, cast

from ..._base import green
from ..._base.json import Json
from ..._base.runtime import log
from ..._cluster import Cluster
from ..._context import defaults as _defaults
from ..._context import origin
from ..._context.attempt import TIME_LIMIT
from ..._context.lender import Lender
from ..._context.lending import JobLender
from ..._errors import JobStopped
from ..._http.call import parse_time
from ..._jobs.running_job import RunningJob
from ..._jobs.steps import Steps
from ..._tasks.signature import UnknownArgument
from . import django, sentry
from .child_processes import is_child_error
from .errors import describe, one_line, or_empty, ungrouped
from .values import value_fields

CODE_INTERRUPTED = 75

Handlers = Mapping[str, Callable[[RunningJob], Any]]


class Execution:
    """One call of a handler."""

    def __init__(self, job: RunningJob, lender: Lender, on_end: Callable[["Execution"], None]) -> None:
        self.job = job
        self.attempt = job._attempt
        self.result: Json = {"code": 1, "description": "the handler raised an exception"}
        """A failure, until the handler is known to have returned. `value` and `children` are encoded."""
        self.value: Json = {}
        """The result's fields for what the handler has returned."""
        self.has_child_error = False
        self.offer: Json = {}
        self._lender = lender
        self._on_end = on_end
        self._pid = os.getpid()

    @classmethod
    def of(
        cls,
        offer: Json,
        cluster: Cluster,
        usable_until: Callable[[], float],
        on_end: Callable[["Execution"], None],
    ) -> "Execution":
        """`on_end` is called on the handler's thread."""
        due = offer.get("scheduled_at_local") or offer.get("scheduled_at")
        job = RunningJob(
            id=offer["job"],
            event=offer["event"],
            params=offer.get("params"),
            tenant=offer.get("tenant"),
            attempt=offer["attempt"],
            scheduled_at=parse_time(due) if due else None,
            first_run=offer.get("first_run"),
        )
        if offer.get("has_earlier_steps"):
            job.steps = Steps(job.id, cluster)
        execution = cls(job, JobLender(cluster.config, job.id, job.attempt, job.tenant), on_end)
        execution.offer, execution.attempt.traceparent = offer, offer["traceparent"]
        execution.attempt.has_newer_code = offer.get("has_newer_code", False)
        pid = execution.attempt.pid = execution._pid
        # A forked child never learns of a renewal.
        execution.attempt.usable_until = lambda: usable_until() if pid == os.getpid() else math.inf
        return execution

    def __enter__(self) -> None:
        """Encloses the handler, which has a context of its own."""
        origin.variable.set(origin.Origin(self.attempt, defaults=_defaults.defaults(), job=self.job))
        self._lender.enter()

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        if self._pid != os.getpid():
            exit_child(error)
        spawned = self.job._spawned
        children = spawned.close()
        if self.attempt.has_lost_permit and self.attempt.stop_reason:
            self.attempt.is_interrupted = True
        # Any use of an exception can run the application's code, which can raise another.
        with contextlib.suppress(BaseException):
            if error is None or self._is_return(error):
                if self.attempt.is_interrupted and self.attempt.stop_reason == TIME_LIMIT:
                    self._log_time_limit(error)
                error = self.attempt.subtask_error if spawned.error is None else spawned.error
            if error is None:
                self.result = {"code": 0, **self.value}
                if not self.attempt.has_lost_permit:
                    self.result["finished"] = True
                if self.attempt.is_interrupted and not self.attempt.has_begun:
                    self.result["is_uncalled"] = True
                if children:
                    self.result["children"] = children
            else:
                self._fail(error)
                self.has_child_error = is_child_error(error)
        self.end()
        return True

    def note_return(self, returned: object) -> None:
        if returned is not None:
            _reject_unfinished(returned)
            self.value = value_fields(returned, self.job._task)
            # Nobody may read what a plain handler returns, but a task's value is part of its signature.
            if self.job._task and (why := self.value.get("value_error")):
                log.warning("the value of job %s is not stored: %s", self.job.id, why)

    def end(self) -> None:
        # First, so that code that outlives the job always sees either its tenant or its end.
        self.attempt.end()
        self._lender.leave()
        self._lender.end()
        self._on_end(self)

    def _log_time_limit(self, error: BaseException | None) -> None:
        job = self.job
        if self.attempt.has_begun:
            # The traceback shows where the time went.
            log.error("job %s of event %r failed: %s", job.id, job.event, TIME_LIMIT, exc_info=error)
        else:
            log.warning("job %s of event %r could not begin within its time limit", job.id, job.event)

    def _is_return(self, error: BaseException) -> bool:
        # Not `isinstance`, which reads an attribute of the exception.
        if issubclass(type(error), SystemExit):
            return cast(SystemExit, error).code in (None, 0)
        return self.attempt.is_interrupted and issubclass(type(error), JobStopped | asyncio.CancelledError)

    def _fail(self, error: BaseException) -> None:
        # A job has its task only once the function is called.
        if type(error) is UnknownArgument and self.job._task is None:
            self.result |= {"description": one_line(error), "retry": False, "unsupported": True}
            log.warning("job %s is left to a worker with other code: %s", self.job.id, error)
            return
        description = self.result["description"] = describe(error)
        retry_on = self.job._task.retry_on if self.job._task else None
        kinds = type(error), type(ungrouped(error))
        if retry_on is not None and not any(issubclass(kind, retry_on) for kind in kinds):
            self.result["retry"] = False
        if or_empty(lambda: "".join(traceback.format_exception(error))):
            exc_info = (type(error), error, error.__traceback__)
            log.error("job %s of event %r failed", self.job.id, self.job.event, exc_info=exc_info)
        else:
            log.error("job %s of event %r failed: %s", self.job.id, self.job.event, description)


def is_awaitable(result: object) -> bool:
    try:
        return inspect.isawaitable(result)
    except Exception:
        # `isinstance` reads an attribute, which a lazy proxy may fail to load.
        return False


def _reject_unfinished(result: object) -> None:
    """A wrapper can hide that a handler is a generator or a coroutine, whose body has then not run."""
    if type(result) in (GeneratorType, AsyncGeneratorType):
        raise TypeError("the handler returned a generator; expected a function that does not yield")
    if is_awaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("the handler returned an awaitable, which needs AsyncFermata")


def exit_child(error: BaseException | None) -> NoReturn:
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


class Executor:
    """Runs a worker's handlers. Its methods are called on the background loop."""

    event_loop: asyncio.AbstractEventLoop | None = None
    """The loop that all handlers share, if there is one."""

    failure: str | None = None
    """Why it can run no further jobs."""
    vacancies: Callable[[], float] | None = None
    """How many jobs can begin now, if that may be fewer than the cluster counts."""

    def attach(self, wake: Callable[[], None]) -> None:
        """Gets the function that wakes the worker's loop."""

    def open(self) -> None:
        """Precedes the first job."""

    async def wait_until_ready(self) -> None:
        """Precedes the worker's first request. It raises if no job could run."""

    def start(self, executions: list[Execution]) -> None:
        raise NotImplementedError

    def kill(self, execution: Execution) -> None:
        """Ends a handler by force, which is possible only in a child process."""
        raise NotImplementedError

    def renew(self, usable_until: float, exit_at: float) -> None:
        """Passes on the times of the worker's lease."""

    def note_signal(self) -> None:
        """The worker has got a signal, which may mean that its terminal has gone."""

    def drain(self) -> None:
        """The worker takes no further jobs."""

    async def close(self) -> None:
        """Follows the last job."""


class Threads(Executor):
    """Keeps its threads, and with them a handler's connections. With monkey-patching it uses greenlets."""

    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._context = _empty_context()
        self._hub = green.current_hub()
        self._queue: queue.SimpleQueue[Execution | None] = queue.SimpleQueue()
        self._threads = 0
        self._running: list[Execution] = []

    def start(self, executions: list[Execution]) -> None:
        if self._hub:
            for execution in executions:
                self._hub.spawn(
                    functools.partial(self._context.copy().run, call_handler, self._handlers, execution)
                )
            return
        self._running = [it for it in self._running if not it.attempt.has_ended] + executions
        while self._threads < len(self._running):
            # Not a pool of `concurrent.futures`, which would wait at exit for a handler that hangs.
            threading.Thread(target=self._serve, name=f"fermata-job-{self._threads}", daemon=True).start()
            self._threads += 1
        for execution in executions:
            self._queue.put(execution)

    async def close(self) -> None:
        threads, self._threads = self._threads, 0
        for _ in range(threads):
            self._queue.put(None)

    def _serve(self) -> None:
        while execution := self._queue.get():
            self._context.copy().run(call_handler, self._handlers, execution)


def _empty_context() -> contextvars.Context:
    """As for any thread. Concurrent jobs would otherwise share what it holds, such as a database session."""
    context = contextvars.Context()
    context.run(origin.variable.set, origin.Origin(None, defaults=_defaults.defaults()))
    sentry.pass_scope(context)
    return context


def call_handler(handlers: Handlers, execution: Execution) -> None:
    db = django.database()
    with sentry.isolation(), execution, django.connections(db) if db else contextlib.nullcontext():
        execution.attempt.begin()
        execution.note_return(handlers[execution.job.event](execution.job))
