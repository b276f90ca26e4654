"""Permits as their holders see them: handles, context managers and decorators."""

import contextlib
import functools
import inspect
import math
import threading
import weakref
from collections.abc import AsyncGenerator, Callable, Generator, Mapping
from typing import Any, NoReturn, TypeVar, cast

from .._base import costs
from .._base.options import DURATION_MAX_S, Options, boolean, seconds
from .._base.runtime import log
from .._base.strict import strict
from .._cluster import Cluster
from .._context import propagation
from .._context.lending import GeneratorScope
from .._errors import FermataError, LeaseLost
from .cost_source import CostSource
from .direct_lease import DirectLease
from .fencing import FencingToken
from .lease import Lease
from .outcome import WITHDRAWN, describe
from .readings import read_limits

F = TypeVar("F", bound=Callable[..., Any])
P = TypeVar("P", bound="_Permit")


@strict
class _Permit:
    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        weakref.finalize(self, _release_forgotten, lease).atexit = False

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            "a permit cannot be pickled or copied, because only this process renews its lease; "
            "pass the quota instead, and get a permit where the work runs"
        )

    @property
    def id(self) -> str:
        """The ID of the permit's job."""
        return self._lease.id

    @property
    def fencing_token(self) -> FencingToken | None:
        """None if the client failed open."""
        return self._lease.driver.fencing_token()

    @property
    def lost(self) -> bool:
        """Whether the work must stop. This needs no request."""
        return self._lease.loss() is not None

    def check(self) -> None:
        """Raises `LeaseLost` if the work must stop."""
        if reason := self._lease.loss():
            raise LeaseLost(f"permit {self.id} is not held: {reason}")

    def settle(self, cost: Mapping[str, float] | None = None, /, **units: float) -> None:
        """Sets the actual cost, which is reported on release."""
        self._unreleased().requests.cost.settled.update(costs.checked(cost) | costs.checked(units))

    def throttled(self, retry_after: float, *, tenant_only: bool = False) -> None:
        """Records a vendor's refusal. On release, the quota or tenant backs off for this many seconds."""
        if math.isnan(seconds("throttled", retry_after)):
            raise ValueError("throttled: expected a number of seconds, got nan")
        outcome = self._unreleased().outcome
        outcome.is_tenant_account = boolean("tenant_only", tenant_only)
        outcome.retry_after = float(min(max(retry_after, 0), DURATION_MAX_S))

    def report_limits(self, headers: Mapping[str, str]) -> None:
        """Records a response's rate limit headers. The release reports them, for `follow_vendor`."""
        if not hasattr(headers, "items"):
            raise TypeError(f"headers: expected a response's headers, got a {type(headers).__name__}")
        outcome = self._unreleased().outcome
        outcome.readings = read_limits(headers) or outcome.readings

    def _unreleased(self) -> Lease:
        if self._lease.is_released:
            raise FermataError(f"permit {self.id} was already released")
        return self._lease


def _release_forgotten(lease: Lease) -> None:
    if lease.loss() is None:
        log.warning("permit %s was dropped without a release", lease.id)
    lease.start_release(WITHDRAWN)


@strict
class Permit(_Permit):
    """A slot of a quota, whose lease is renewed in the background until it is released."""

    def release(self) -> None:
        """Frees the slot. It can be repeated, and logs a failure instead of raising it."""
        self._lease.release()


@strict
class AsyncPermit(_Permit):
    """A slot of a quota, whose lease is renewed in the background until it is released."""

    async def release(self) -> None:
        """Frees the slot, even if the task is cancelled. It logs a failure instead of raising it."""
        await self._lease.arelease()


@strict
class _Request:
    def __init__(self, cluster: Cluster, options: Options) -> None:
        self._cluster = cluster
        self._options = options
        self._used = threading.Lock()

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._cluster, self._options)

    def _enter(self, kind: type[P]) -> P:
        # An exit could not tell which of several permits to release.
        if not self._used.acquire(blocking=False):
            raise RuntimeError("call permit() again for each `with` statement")
        self._lease = DirectLease(self._cluster, self._options, CostSource(self._options.cost))
        # Kept, because a `with` without `as` would drop and thus release it.
        permit = self._permit = kind(self._lease)
        return permit

    def _begin_block(self) -> None:
        self._lender = self._lease.lend()
        self._lender.enter()
        if self._lender.tenant:
            propagation.install()

    def __call__(self, function: F) -> F:
        """Runs each call of a function under its own permit. A generator holds it until it is closed."""
        plain = functools.partial(PermitRequest, self._cluster, self._options)
        awaited = functools.partial(AsyncPermitRequest, self._cluster, self._options)

        def call(*args: Any, **kwargs: Any) -> Any:
            with plain():
                return _finished(function(*args, **kwargs))

        def generate(*args: Any, **kwargs: Any) -> Generator[Any, Any, Any]:
            scope = GeneratorScope()
            with contextlib.ExitStack() as stack:
                with scope:
                    stack.enter_context(plain())
                    generator = function(*args, **kwargs)
                step = functools.partial(generator.send, None)
                while True:
                    try:
                        with scope:
                            item = step()
                    except StopIteration as stop:
                        return stop.value
                    try:
                        step = functools.partial(generator.send, (yield item))
                    except BaseException as error:
                        step = functools.partial(generator.throw, error)

        async def acall(*args: Any, **kwargs: Any) -> Any:
            async with awaited():
                return _finished(await function(*args, **kwargs))

        async def agenerate(*args: Any, **kwargs: Any) -> AsyncGenerator[Any, Any]:
            scope = GeneratorScope()
            async with contextlib.AsyncExitStack() as stack:
                with scope:
                    await stack.enter_async_context(awaited())
                    generator = function(*args, **kwargs)
                step = generator.asend(None)
                while True:
                    try:
                        with scope:
                            item = await step
                    except StopAsyncIteration:
                        return
                    try:
                        step = generator.asend((yield item))
                    except BaseException as error:
                        step = generator.athrow(error)

        if not callable(function):
            raise TypeError(f"expected a function, got {function!r}; for options, use @quota.permit(...)")
        wrapper: Callable[..., Any] = call
        if inspect.isasyncgenfunction(function):
            wrapper = agenerate
        elif inspect.iscoroutinefunction(function):
            wrapper = acall
        elif inspect.isgeneratorfunction(function):
            wrapper = generate
        return cast(F, functools.wraps(function)(wrapper))


def _finished(result: Any) -> Any:
    """Rejects work that would run after the release, as another decorator can cause."""
    if inspect.iscoroutine(result):
        result.close()
    elif not (inspect.isgenerator(result) or inspect.isasyncgen(result)):
        return result
    raise TypeError(
        f"the function returned a {type(result).__name__}, which would run without the permit; "
        "put the quota's decorator directly on the async or generator function"
    )


def _failure(kind: type[BaseException] | None) -> str | None:
    return None if kind is None or kind is GeneratorExit else describe(kind)


class PermitRequest(_Request):
    """A context manager for one permit, or a decorator."""

    def _acquire(self) -> Permit:
        permit = self._enter(Permit)
        self._lease.acquire()
        return permit

    def __enter__(self) -> Permit:
        permit = self._acquire()
        self._begin_block()
        return permit

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._lender.leave()
        self._lease.release(_failure(kind))


class AsyncPermitRequest(_Request):
    """An asynchronous context manager for one permit, or a decorator."""

    async def _acquire(self) -> AsyncPermit:
        permit = self._enter(AsyncPermit)
        await self._lease.aacquire()
        return permit

    async def __aenter__(self) -> AsyncPermit:
        permit = await self._acquire()
        self._begin_block()
        return permit

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._lender.leave()
        await self._lease.arelease(_failure(kind))
