"""Passes a handler's job on to the threads that it starts, and to the tasks that it gives to a pool.

The standard library has no hook for either, so a worker wraps the methods. Outside a job they do nothing
more. Only fermata's own state is passed on, so the application's context variables behave as before.
"""

import contextvars
import functools
import threading
import types
from collections.abc import Callable
from typing import Any

from .. import _green, _lending, _options, _origin
from .._origin import Origin

_POOL_METHODS = ("apply_async", "map", "map_async", "starmap", "starmap_async", "imap", "imap_unordered")

Method = Callable[..., Any]

_installed = threading.Lock()


def install() -> None:
    # Imported here, so that only a process with a worker loads multiprocessing.
    from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
    from multiprocessing.pool import Pool

    _green.on_gevent_spawn(_adopt_greenlet)
    if not _installed.acquire(blocking=False):
        return
    _wrap(threading.Thread, "start", _start)
    for executor in (ThreadPoolExecutor, ProcessPoolExecutor):
        _wrap(executor, "submit", _submit)
    # `ThreadPool` inherits these.
    _wrap(Pool, "__init__", _outside_job)
    for name in _POOL_METHODS:
        _wrap(Pool, name, _submit_to_pool)


def _wrap(cls: type, name: str, wrapper: Method) -> None:
    method = getattr(cls, name)

    @functools.wraps(method)
    def call(*args: Any, **kwargs: Any) -> Any:
        if _origin.current() is _origin.NO_JOB:
            return method(*args, **kwargs)
        return wrapper(method, *args, **kwargs)

    setattr(cls, name, call)


def _capture() -> Origin:
    lenders = tuple(map(_lending.Inherited, _lending.open_blocks()))
    return _origin.current()._replace(lenders=lenders, defaults=_options.defaults())


def _thread_origin() -> Origin:
    return _capture()._replace(outlasts_job=False, may_be_shared=True)


class _Task:
    def __init__(self, origin: Origin, function: Method) -> None:
        self._origin, self._function = origin, function

    def __reduce__(self) -> tuple[Any, ...]:
        # Another process gets the tenant and the slots, but cannot learn that the job must stop.
        return _Task, (self._origin._replace(attempt=None, job=None), self._function)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        token = _origin.variable.set(self._origin)
        try:
            return self._function(*args, **kwargs)
        finally:
            _origin.variable.reset(token)


def _start(start: Method, thread: threading.Thread, /) -> Any:
    task = _Task(_thread_origin(), thread.run)

    def run(self: threading.Thread) -> None:
        # The attribute is a reference cycle.
        vars(self).pop("run", None)
        task()

    # Another wrapper of `start`, such as Sentry's, may call the method's function with the thread.
    vars(thread)["run"] = types.MethodType(run, thread)
    return start(thread)


def _adopt_greenlet(greenlet: Any) -> None:
    if _origin.current() is _origin.NO_JOB:
        return
    # Its spawner may have given it a copy of its own context.
    if _origin.variable not in (context := _green.context_of(greenlet)):
        context.run(_origin.variable.set, _thread_origin())


def _submit(submit: Method, executor: object, function: Method, /, *args: Any, **kwargs: Any) -> Any:
    task = _Task(_capture()._replace(outlasts_job=True), function)
    return _outside_job(submit, executor, task, *args, **kwargs)


def _submit_to_pool(submit: Method, pool: object, /, func: Method, *args: Any, **kwargs: Any) -> Any:
    """The methods of a `Pool` also accept the function by name."""
    return _submit(submit, pool, func, *args, **kwargs)


def _outside_job(method: Method, /, *args: Any, **kwargs: Any) -> Any:
    """A pool's threads and processes serve every job, so they must inherit nothing from this one."""

    def call() -> Any:
        _origin.variable.set(_origin.NO_JOB)
        _lending.forget_blocks()
        _options.forget_defaults()
        return method(*args, **kwargs)

    return contextvars.copy_context().run(call)
