"""Repeats each call until it gets a final response, and keeps track of an outage."""

import asyncio
from collections import defaultdict

from ._batch import Batcher, Outcome
from ._call import Call, Failure, Json, Response, error_of, path
from ._config import Config
from ._errors import FermataError, Unavailable
from ._http import Http
from ._outage import Outage
from ._retries import Retries
from ._runtime import spawn
from ._watch import Watch

# Connections for the calls that cannot go in a batch.
ALONE_MAX = 4
# During an outage, a probe tries for this long, and then pauses for as long.
PROBE_S = 0.5


class Sender:
    def __init__(self, config: Config) -> None:
        self.outage = Outage(config.unavailable_timeout, self._start_probe)
        http = self._http = Http(config, self.outage)
        self.watch = Watch(http)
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

    async def send(self, call: Call) -> Json:
        """Returns the body of a successful response."""
        status, body = await self.request(call)
        if status >= 300:
            raise error_of(status, body)
        return body

    async def request(self, call: Call) -> Response:
        """Returns the final response, even a refusal. Raises `Unavailable` if no leader was found in time."""
        may_fail_open = call.fail_open_quota and self._http.config.fail_open
        if may_fail_open:
            self._probed_quota = call.fail_open_quota
        retries = None
        while True:
            if may_fail_open and self.outage.is_confirmed():
                raise Unavailable(self.outage.cause)
            outcome: Outcome = None
            if call.is_batched:
                outcome = await self._batchers[call.is_renewal, call.response_timeout].add(call)
            outcome = outcome or await self._attempt_alone(call)
            if not isinstance(outcome, Failure):
                self.outage.end()
                if outcome[0] < 300:
                    self._http.note_success()
                return outcome
            retries = retries or Retries(self._http)
            await retries.pause(call, outcome)

    async def _attempt_alone(self, call: Call) -> Response | Failure:
        async with self._alone:
            try:
                return await self._http.attempt(call)
            except Failure as failure:
                return failure

    def _start_probe(self) -> None:
        """Callers may give up or fail open, so only a probe is sure to notice a recovery."""
        if self._probed_quota and (self._probe is None or self._probe.done()):
            self._probe = spawn(self._await_recovery(path("quotas", self._probed_quota)))

    async def _await_recovery(self, probe_path: str) -> None:
        while self.outage.is_suspected():
            try:
                await self.send(Call("GET", probe_path, unavailable_timeout=PROBE_S))
            except Unavailable:
                await asyncio.sleep(PROBE_S)
            except FermataError:
                # Callers must see a rejection or a misconfiguration.
                self.outage.end()
