"""Takes and charges. An idempotency key makes each safe to repeat."""

import asyncio
import contextlib
import math
import uuid
from dataclasses import dataclass

from ._cluster import Cluster
from ._errors import QueueFull, QuotaTimeout, Unavailable
from ._http import Call, path, present
from ._options import Options
from ._runtime import now

# A take loses its place when its long poll ends, so it gets the longest one.
HOLD_MAX_S = 3600
# A withdrawal must not overtake the take that it withdraws.
WITHDRAW_AFTER_S = 0.1


@dataclass(frozen=True)
class TakeResult:
    """The result of `try_take`, which is true if the take was granted."""

    ok: bool
    retry_after: float | None = None
    """After a denial, a lower bound in seconds, if time alone helps."""

    def __bool__(self) -> bool:
        return self.ok


def _call(action: str, options: Options) -> Call:
    body = present(cost=options.cost or None, tenant=options.tenant, priority=options.priority or None)
    url = path("quotas", options.quota, action)
    return Call("POST", url, body, idempotency_key=uuid.uuid4().hex, may_fail_open=True)


async def charge(cluster: Cluster, options: Options) -> None:
    try:
        await cluster.http.send(_call("charge", options))
    except Unavailable as error:
        cluster.fail_open(options.quota, error)


async def try_take(cluster: Cluster, options: Options) -> TakeResult:
    try:
        await cluster.http.send(_call("take", options))
    except QuotaTimeout as error:
        return TakeResult(False, error.retry_after)
    except Unavailable as error:
        cluster.fail_open(options.quota, error)
    return TakeResult(True)


async def take(cluster: Cluster, options: Options) -> None:
    call, deadline = _call("take", options), options.deadline()
    if options.timeout != 0:
        call.hold, call.deadline, call.is_interruptible = HOLD_MAX_S, deadline, True
    try:
        async with cluster.turn(options.quota, ("take", options.tenant, options.priority), deadline):
            await _wait(cluster, call, deadline)
    except (asyncio.CancelledError, Unavailable) as error:
        if call.hold and call.may_be_applied:
            cluster.clean_up(f"withdraw a take from quota {options.quota!r}", _withdraw(cluster, call))
        if not isinstance(error, Unavailable):
            raise
        cluster.fail_open(options.quota, error)


async def _wait(cluster: Cluster, call: Call, deadline: float) -> None:
    while True:
        ends = min(deadline, now() + HOLD_MAX_S)
        try:
            await cluster.http.send(call)
            return
        except QuotaTimeout as error:
            is_final = now() < ends - 0.5 if call.held else now() >= deadline
            if is_final or isinstance(error, QueueFull):
                raise
        # After the deadline, the repeat has no timeout. It withdraws the take, or finds it granted.
        pause = max(0, call.sent_at + WITHDRAW_AFTER_S - now()) if call.held else min(1, deadline - now())
        await asyncio.sleep(pause)


async def _withdraw(cluster: Cluster, call: Call) -> None:
    await asyncio.sleep(call.sent_at + WITHDRAW_AFTER_S - now())
    call.hold, call.deadline, call.may_fail_open = 0, math.inf, False
    with contextlib.suppress(QuotaTimeout):
        await cluster.http.send(call)
