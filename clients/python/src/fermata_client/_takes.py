"""Takes and charges. An idempotency key makes each safe to repeat."""

import asyncio
import functools
import math
from dataclasses import dataclass, field

from ._call import Call, Json, error_of, keyed_call, path, retry_after
from ._cluster import Cluster
from ._errors import ApiError, Unavailable
from ._options import Options
from ._runtime import now, wait_until
from ._strict import strict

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
    body: Json = {}
    if options.cost:
        body["cost"] = options.cost
    if options.tenant is not None:
        body["tenant"] = options.tenant
    if options.priority and action == "take":
        body["priority"] = options.priority
    return body


def _call(action: str, options: Options) -> Call:
    return keyed_call(options.quota, _path("quotas", options.quota, action), _body(action, options))


async def charge(cluster: Cluster, options: Options) -> None:
    try:
        await cluster.sender.send(_call("charge", options))
    except Unavailable as error:
        cluster.fail_open(options.quota, error)


async def try_take(cluster: Cluster, options: Options) -> TakeResult:
    if options.timeout:
        cluster.warn_once("try_take() never waits, and ignores timeout; use take() to wait")
    url = _path("quotas", options.quota, "take")
    try:
        status, body, rate = await cluster.take_lists.take(options.quota, url, _body("take", options))
    except Unavailable as error:
        cluster.fail_open(options.quota, error)
        return TakeResult(True)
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


async def take(cluster: Cluster, options: Options) -> None:
    group, deadline = ("take", options.tenant, options.priority or 0), options.deadline()
    try:
        await cluster.in_turn(
            options.quota, group, deadline, functools.partial(_wait, cluster, options, deadline)
        )
    except Unavailable as error:
        cluster.fail_open(options.quota, error)


async def _wait(cluster: Cluster, options: Options, deadline: float, may_queue: bool) -> None:
    call = _call("take", options)
    url, call.deadline = call.path, math.inf if options.timeout == 0 else deadline
    may_wait = False
    try:
        while may_queue and (left := min(deadline - now(), TIMEOUT_MAX_S)) > 0:
            call.path, ends, may_wait = f"{url}?timeout_s={math.ceil(left)}", now() + left, True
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
            cluster.clean_up(f"withdraw a take from quota {options.quota!r}", _withdraw(cluster, call, url))
        raise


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
