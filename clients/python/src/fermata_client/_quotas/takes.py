"""Takes and charges. An idempotency key makes each safe to repeat."""

import asyncio
import functools
import math
from abc import ABC, abstractmethod
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from .._base.json import Json
from .._base.options import Options
from .._base.runtime import loop, now, wait_until
from .._base.strict import strict
from .._cluster import Cluster
from .._cluster.declared import with_quota
from .._errors import ApiError, Unavailable
from .._http.call import Call, error_of, keyed_call, path, retry_after
from .._http.direct import CAN_AWAIT, Exchange
from .inherited_tenant import resolved

T = TypeVar("T")

# The longest that a take can keep its place.
TIMEOUT_MAX_S = 3600
# A withdrawal must not overtake a take whose request has failed, but may still arrive.
WITHDRAW_AFTER_S = 0.1


@strict
@dataclass(frozen=True)
class TakeResult:
    """The result of `try_take`, which is true if the take was granted."""

    ok: bool
    retry_after: float | None = None
    """After a denial, a lower bound in seconds, if time alone helps."""
    remaining: int | None = field(default=None, compare=False)
    """What is left of the rate that such takes would use up first. None if there is no rate."""
    limit: int | None = field(default=None, compare=False)
    unit: str | None = field(default=None, compare=False)
    reset_after: float | None = field(default=None, compare=False)
    """The seconds until that rate's whole limit is available again."""

    def __bool__(self) -> bool:
        return self.ok


_path = functools.lru_cache(maxsize=256)(path)


def _body(action: str, options: Options) -> Json:
    body = options.tenant_fields(is_submission=False)
    if options.cost:
        body["cost"] = options.cost
    if options.priority and action == "take":
        body["priority"] = options.priority
    return body


def _call(action: str, options: Options) -> Call:
    return keyed_call(options.quota, _path("quotas", options.quota, action), _body(action, options))


def _result(status: int, body: Json, rate: Json) -> TakeResult:
    if status >= 300 and status != 429:
        raise error_of(status, body)
    ok = status != 429
    resets_in_ms = rate.get("resets_in_ms")
    return TakeResult(
        ok,
        None if ok else retry_after(body),
        rate.get("remaining"),
        rate.get("limit"),
        rate.get("unit"),
        None if resets_in_ms is None else resets_in_ms / 1000,
    )


def _waiting_path(url: str, seconds: float) -> str:
    return f"{url}?timeout_s={max(1, math.ceil(min(seconds, TIMEOUT_MAX_S)))}"


class Use(ABC, Generic[T]):
    """One take or charge. A lone one is sent from the caller's thread, and the loop goes on with it."""

    _action = "take"
    _direct_statuses: tuple[int, ...] = (200,)
    _is_limited = True
    _may_wait = False
    _result_if_open: T

    def __init__(self, cluster: Cluster, options: Options) -> None:
        self._cluster, self._options = cluster, resolved(cluster, options)
        self._deadline = options.deadline() if self._may_wait else math.inf
        self._sent: Call | None = None

    def run(self) -> T:
        result = exchange.wait() if (exchange := self._send_directly()) else None
        if result and result.get("status") in self._direct_statuses:
            return self._direct_result(result)
        return (self._cluster.wait if self._may_wait else self._cluster.run)(self._on_loop())

    async def arun(self) -> T:
        exchange = self._send_directly() if CAN_AWAIT else None
        result = await exchange.await_result() if exchange else None
        if result and result.get("status") in self._direct_statuses:
            return self._direct_result(result)
        return await self._cluster.arun(self._on_loop())

    async def _on_loop(self) -> T:
        deadline = math.inf if self._options.timeout == 0 else self._deadline
        try:
            return await with_quota(
                self._cluster, self._options.quota, self._run_on_loop, deadline, self._is_limited
            )
        except Unavailable as error:
            self._cluster.fail_open(self._options.quota, error)
            return self._result_if_open

    def _send_directly(self) -> Exchange | None:
        if not self._cluster.may_bypass_loop(self._options.quota) or not (call := self._direct_call()):
            return None
        # Set first, so that an interrupt during the send is followed by a withdrawal.
        self._sent = call
        return self._cluster.sender.send_directly(call)

    def _pop_sent(self) -> Call | None:
        """The call that the caller's thread has sent. A repeat of the operation needs a new one."""
        call, self._sent = self._sent, None
        return call if call and call.exchange else None

    def _direct_call(self) -> Call | None:
        return _call(self._action, self._options)

    @abstractmethod
    def _direct_result(self, result: Json) -> T: ...

    @abstractmethod
    async def _run_on_loop(self) -> T: ...


class Charge(Use[None]):
    _action = "charge"
    _is_limited = False
    _result_if_open = None

    def _direct_result(self, result: Json) -> None:
        return None

    async def _run_on_loop(self) -> None:
        await self._cluster.sender.send(self._pop_sent() or _call("charge", self._options))


class TryTake(Use[TakeResult]):
    _direct_statuses = (200, 429)
    _result_if_open = TakeResult(True)

    def _direct_result(self, result: Json) -> TakeResult:
        return _result(result["status"], result["body"], result.get("rate") or {})

    async def _run_on_loop(self) -> TakeResult:
        cluster, options = self._cluster, self._options
        url = _path("quotas", options.quota, "take")
        if call := self._pop_sent():
            return _result(*await cluster.sender.request(call), call.rate or {})
        return _result(*await cluster.take_lists.take(options.quota, url, _body("take", options)))


class Take(Use[None]):
    _may_wait = True
    _result_if_open = None

    def run(self) -> None:
        try:
            super().run()
        except BaseException:
            if self._sent:
                loop().post(self._withdraw_sent)
            raise

    async def arun(self) -> None:
        # The caller's loop may be blocked for longer than a waiting take keeps its place.
        await self._cluster.arun(self._on_loop())

    def _withdraw_sent(self) -> None:
        if call := self._pop_sent():
            call.exchange = None
            _start_withdrawal(self._cluster, self._options.quota, call)

    def _direct_call(self) -> Call | None:
        if self._options.timeout == 0:
            return None
        call = _call("take", self._options)
        call.deadline = self._deadline
        call.path = _waiting_path(call.path, call.deadline - now())
        return call

    def _direct_result(self, result: Json) -> None:
        return None

    async def _run_on_loop(self) -> None:
        cluster, options, deadline = self._cluster, self._options, self._deadline

        def wait(may_queue: bool) -> Coroutine[Any, Any, None]:
            return _wait(cluster, options, self._pop_sent() or _call("take", options), deadline, may_queue)

        group = ("take", options.tenant_name, options.priority or 0)
        await cluster.in_turn(options.quota, group, deadline, wait)


async def _wait(cluster: Cluster, options: Options, call: Call, deadline: float, may_queue: bool) -> None:
    url = _path("quotas", options.quota, "take")
    call.deadline = math.inf if options.timeout == 0 else deadline
    may_wait = False
    try:
        # A take that was sent directly may be queued already.
        while ((left := min(deadline - now(), TIMEOUT_MAX_S)) > 0 and may_queue) or call.exchange:
            call.path, ends, may_wait = _waiting_path(url, left), now() + left, True
            status, body = await cluster.sender.request(call)
            if status >= 300:
                raise error_of(status, body)
            if status != 202:
                return
            with cluster.long_waits.queued(options.quota, body["id"]):
                job = await wait_until(cluster.sender.watch.add(body["id"], "end"), deadline) or {}
            if job.get("state") == "complete":
                return
            if job.get("reason") == "cancelled":
                # A repeat would queue the take again.
                detail = f'take "{body["id"]}" was cancelled while it waited'
                raise ApiError(409, {"code": "final", "detail": detail})
            may_wait = not job
            # A pause or an outage can outlast the lease of a waiting take, which then ends uncharged.
            has_expired = not job or job.get("reason") == "lease_expired"
            if not has_expired and now() < ends - 0.5:
                break
        # Without a timeout the take is granted, or denied with its cause. Either way it stops waiting.
        call.path = url
        await cluster.sender.send(call)
    except (asyncio.CancelledError, Unavailable):
        if may_wait and call.may_be_applied:
            _start_withdrawal(cluster, options.quota, call)
        raise


def _start_withdrawal(cluster: Cluster, quota: str, call: Call) -> None:
    withdrawal = _withdraw(cluster, call, _path("quotas", quota, "take"))
    cluster.clean_up(f"withdraw a take from quota {quota!r}", withdrawal)


async def _withdraw(cluster: Cluster, call: Call, url: str) -> None:
    if call.batch and not call.batch.done():
        await asyncio.wait([call.batch])
    if call.status == 200 or not call.may_be_applied:
        return
    if call.status != 202:
        await asyncio.sleep(call.sent_at + WITHDRAW_AFTER_S - now())
    repeat = Call("POST", url, call.body, call.idempotency_key, is_batched=True).following(call)
    status, body = await cluster.sender.request(repeat)
    if status >= 300 and status != 429:
        raise error_of(status, body)
