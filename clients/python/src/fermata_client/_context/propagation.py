"""Passes a job or a block's tenant on to the threads that start inside it, and to the tasks of a pool.

The standard library has no hook for either, so the first worker, `context` or permit block with a tenant
wraps the methods. Only fermata's own state is passed on, so the application's context variables behave as
before.
"""

import asyncio
import contextlib
import contextvars
import functools
import threading
import types
from collections.abc import Callable, Iterator
from typing import Any

from .._base import green, options
from . import defaults as _defaults
from . import lending
from . import origin as _origin
from .lender import Block
from .origin import NO_JOB, Origin

_POOL_METHODS = ("apply_async", "map", "map_async", "starmap", "starmap_async", "imap", "imap_unordered")

Method = Callable[..., Any]

_is_installed = False
# The innermost `context` that names a tenant.
_tenant_block: contextvars.ContextVar[Block | None] = contextvars.ContextVar("fermata_block", default=None)


@contextlib.contextmanager
def context(tenant: options.Tenant, priority: int | None) -> Iterator[None]:
    install()
    block = Block()
    token = _tenant_block.set(_tenant_block.get() if tenant is None else block)
    try:
        with _defaults.context(tenant, priority):
            yield
    finally:
        block.is_in_block = False
        _tenant_block.reset(token)


def install() -> None:
    global _is_installed
    green.on_gevent_spawn(_adopt_greenlet)
    if _is_installed:
        return
    # Imported here, so that only a process that needs the wrappers loads multiprocessing.
    from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
    from multiprocessing.pool import Pool

    # No lock, which a fork could leave held. Threads that race here wrap twice, which is harmless.
    _wrap(threading.Thread, "start", _start)
    # OpenTelemetry gives it a `start` of its own, which calls the one that `Thread` had at that time.
    if "start" in vars(threading.Timer):
        _wrap(threading.Timer, "start", _start)
    _wrap(ThreadPoolExecutor, "submit", _submit_to_thread)
    _wrap(ProcessPoolExecutor, "submit", _submit)
    # `ThreadPool` inherits these.
    _wrap(Pool, "__init__", _outside_job)
    for name in _POOL_METHODS:
        _wrap(Pool, name, _submit_to_pool)
    _is_installed = True


def _wrap(cls: type, name: str, wrapper: Method) -> None:
    method = getattr(cls, name)

    @functools.wraps(method)
    def call(*args: Any, **kwargs: Any) -> Any:
        return wrapper(method, *args, **kwargs) if _is_enclosed() else method(*args, **kwargs)

    setattr(cls, name, call)


def _is_enclosed() -> bool:
    return _origin.current() is not NO_JOB or bool(_defaults.defaults() or lending.open_blocks())


def _capture() -> Origin:
    lenders = tuple(map(lending.Inherited, lending.open_blocks()))
    return _origin.current()._replace(lenders=lenders, defaults=_defaults.defaults())


def _thread_origin() -> Origin:
    origin = _capture()._replace(outlasts_job=False, may_be_shared=True)
    if origin.is_from_job:
        return origin
    permit = next((lender for lender in lending.open_blocks() if lender.tenant), None)
    block = _tenant_block.get() or origin.block or permit
    return origin._replace(block=block) if block else NO_JOB


class _Task:
    def __init__(self, origin: Origin, function: Method) -> None:
        self._origin, self._function = origin, function

    def __reduce__(self) -> tuple[Any, ...]:
        # Another process gets the tenant and the slots, but cannot learn that the job must stop.
        return _Task, (self._origin._replace(attempt=None, job=None), self._function)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        origin, block = self._origin, Block()
        if origin.outlasts_job and not origin.is_from_job:
            # The threads that a pool's task starts have its tenant for as long as it runs.
            origin = origin._replace(block=block)
        token = _origin.variable.set(origin)
        try:
            return self._function(*args, **kwargs)
        finally:
            block.is_in_block = False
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
    if not _is_enclosed():
        return
    # Its spawner may have given it a copy of its own context.
    if _origin.variable not in (context := green.context_of(greenlet)):
        context.run(_origin.variable.set, _thread_origin())


def _submit(submit: Method, executor: object, function: Method, /, *args: Any, **kwargs: Any) -> Any:
    task = _Task(_capture()._replace(outlasts_job=True, block=None), function)
    return _outside_job(submit, executor, task, *args, **kwargs)


def _submit_to_thread(submit: Method, executor: object, /, *args: Any, **kwargs: Any) -> Any:
    """Notes what a coroutine's job runs on threads, since cancelling the wait for one does not stop it."""
    future, attempt = _submit(submit, executor, *args, **kwargs), _origin.current().attempt
    with contextlib.suppress(RuntimeError):
        if attempt and asyncio.get_running_loop():
            attempt.threads.add(future)
            future.add_done_callback(attempt.threads.discard)
    return future


def _submit_to_pool(submit: Method, pool: object, /, func: Method, *args: Any, **kwargs: Any) -> Any:
    """The methods of a `Pool` also accept the function by name."""
    return _submit(submit, pool, func, *args, **kwargs)


def _outside_job(method: Method, /, *args: Any, **kwargs: Any) -> Any:
    """A pool's threads and processes serve every caller, so they must inherit nothing from this one."""

    def call() -> Any:
        _origin.variable.set(NO_JOB)
        _tenant_block.set(None)
        lending.forget_blocks()
        _defaults.forget_defaults()
        return method(*args, **kwargs)

    return contextvars.copy_context().run(call)
