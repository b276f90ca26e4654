"""Repeats each call until it gets a final response, and keeps track of an outage."""

import asyncio
import math
import random
from collections import defaultdict

from .._base.json import Json
from .._base.runtime import loop, now, resolve, spawn
from .._config import Config
from .._errors import ApiError, FermataError, Unavailable
from .batch import ITEM_BYTES_MAX, Batcher, Outcome
from .call import (
    LIMIT_CODES,
    Call,
    CallerTimeout,
    Failure,
    Response,
    batch_body,
    batch_preferences,
    error_of,
    path,
)
from .direct import Direct, Exchange
from .outage import Outage
from .request import Http
from .retries import FAILOVER_S, Retries
from .watch import Watch

# Connections for the calls that cannot go in a batch.
ALONE_MAX = 4
ATTEMPT_MIN_S = 0.25
# Between the repeats of a call that a proxy has refused, or that has outlasted the unavailable timeout.
REPEAT_PAUSE_MIN_S = 0.1
REPEAT_PAUSE_MAX_S = 1
# The pause between probes during an outage.
PROBE_S = 0.5
# No quota has this unit. The cluster finds that out only after it has committed the charge.
PROBE_BODY = b'{"cost":{"fermata_probe":0}}'


class Sender:
    def __init__(self, config: Config) -> None:
        self.outage = Outage(config.unavailable_timeout, self._start_probe)
        http = self._http = Http(config, self.outage)
        self.watch = Watch(http)
        self.direct: Direct = http.direct
        # Renewals never wait behind other calls, and no call has to accept another's timeout.
        self._batchers: dict[tuple[bool, float], Batcher] = defaultdict(lambda: Batcher(http))
        self._alone = asyncio.Semaphore(ALONE_MAX)
        self._probe: asyncio.Task[None] | None = None
        self._probed_quota: str | None = None

    def close(self) -> None:
        self._probed_quota = None
        if self._probe:
            self._probe.cancel()
        self.watch.close()
        self._http.close()

    @property
    def epoch(self) -> int:
        """Changes when another cluster replaces the one that it knew."""
        return self._http.nodes.epoch

    async def attempt(self, call: Call, is_urgent: bool) -> Response:
        """Sends a call once, for a caller whose next request will differ. Raises `Failure`."""
        return await self._http.attempt(call, is_urgent=is_urgent)

    def is_orphan(self, call: Call) -> bool:
        return self._http.is_orphan(call)

    def send_directly(self, call: Call) -> Exchange | None:
        """Sends a call from the caller's thread. Returns None if the loop must send it."""
        route = self.direct.route
        if route is None or route.request.node != self._http.nodes.current or self.outage.is_suspected():
            return None
        if self.is_orphan(call) or len(item := call.batch_item()) > ITEM_BYTES_MAX:
            return None
        if not (exchange := self.direct.begin()):
            return None
        # Set first, so that an interrupt is followed by a withdrawal.
        call.may_be_applied, call.epoch, call.sent_at = True, exchange.route.epoch, exchange.sent_at
        call.exchange = exchange
        exchange.send(batch_body(item), batch_preferences(call.has_chosen_id))
        return exchange

    async def send(self, call: Call) -> Json:
        """Returns the body of a successful response."""
        status, body = await self.request(call)
        if status >= 300:
            raise error_of(status, body)
        return body

    async def persist(self, call: Call) -> Json:
        """Like `send`, but goes on through any outage and a proxy's refusals, until it is cancelled."""
        while True:
            try:
                status, body = await self.insist(call)
            except Unavailable:
                await asyncio.sleep(REPEAT_PAUSE_MIN_S)
                continue
            if status >= 300:
                raise error_of(status, body)
            return body

    async def insist(self, call: Call) -> Response:
        """Like `request`, but repeats the call for as long as a proxy responds with 429."""
        pause = REPEAT_PAUSE_MIN_S
        while True:
            try:
                status, body = await self.request(call)
                if status != 429 or body.get("code") in LIMIT_CODES:
                    return status, body
            except ApiError as error:
                if error.status != 429:
                    raise
            await asyncio.sleep(pause * random.uniform(0.5, 1))
            pause = min(pause * 2, REPEAT_PAUSE_MAX_S)

    async def request(self, call: Call) -> Response:
        """Returns the final response, even a refusal. Raises `Unavailable` if no leader was found in time."""
        may_fail_open = call.fail_open_quota and self._http.config.fail_open
        if may_fail_open:
            if self._probed_quota is None:
                # No probe has followed up on earlier failures.
                self.outage.end()
            self._probed_quota = call.fail_open_quota
        retries, ends, cause = None, math.inf, ""
        if call.deadline < math.inf and call.status is None:
            # Even a short timeout leaves time to give up on one node and ask another.
            ends = max(call.deadline, now() + call.response_timeout + FAILOVER_S)
        while True:
            if may_fail_open and self.outage.is_confirmed():
                raise Unavailable(self.outage.cause)
            outcome = await self._attempt_batched(call, ends, cause) if call.is_batched else None
            outcome = outcome or await self._attempt_alone(call, ends)
            if not isinstance(outcome, Failure):
                return outcome
            retries = retries or Retries(self._http)
            await retries.pause(call, outcome)
            ends, cause = retries.gives_up_at, str(outcome)

    def _attempt_batched(self, call: Call, ends: float, cause: str) -> asyncio.Future[Outcome]:
        """The batch goes on for its other calls if this one's time ends first."""
        outcome = self._batchers[call.is_renewal, call.response_timeout].add(call)
        if ends < math.inf and not call.is_renewal:
            url = self._http.nodes.current
            failure = Failure(url, cause) if cause else CallerTimeout(url, "no response within the timeout")
            failure.waited = math.inf
            timer = loop().call_later(ends - now(), resolve, outcome, failure)
            outcome.add_done_callback(lambda _: timer.cancel())
        return outcome

    async def _attempt_alone(self, call: Call, ends: float) -> Response | Failure:
        async with self._alone:
            try:
                left = max(ATTEMPT_MIN_S, ends - now())
                return await self._http.attempt(call, min(self._http.unavailable_timeout(call), left))
            except Failure as failure:
                return failure

    def _start_probe(self) -> None:
        """Callers may give up or fail open, so only a probe is sure to notice a recovery."""
        if self._probed_quota and (self._probe is None or self._probe.done()):
            self._probe = spawn(self._await_recovery(path("quotas", self._probed_quota, "charge")))

    async def _await_recovery(self, probe_path: str) -> None:
        while self.outage.is_suspected():
            try:
                await self._http.attempt(
                    Call("POST", probe_path, PROBE_BODY), self._http.config.unavailable_timeout
                )
            except Failure:
                await asyncio.sleep(PROBE_S)
                continue
            except FermataError:
                # Callers must see a misconfiguration.
                pass
            self.outage.end()
