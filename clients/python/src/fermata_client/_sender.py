"""Repeats each call until it gets a final response, and keeps track of an outage."""

import asyncio
from collections import defaultdict

from ._batch import Batcher, Outcome
from ._call import Call, Failure, Json, Response, error_of
from ._config import Config
from ._errors import FermataError, Unavailable
from ._http import Http
from ._retries import Retries
from ._runtime import spawn
from ._watch import Watch

# Connections for the calls that cannot go in a batch.
ALONE_MAX = 4
# During an outage, a probe tries for this long, and then pauses for as long.
PROBE_S = 0.5


class Sender:
    def __init__(self, config: Config) -> None:
        http = self._http = Http(config)
        self.watch = Watch(http)
        # Renewals never wait behind other calls, and no call has to accept another's timeout.
        self._batchers: dict[tuple[bool, float], Batcher] = defaultdict(lambda: Batcher(http))
        self._alone = asyncio.Semaphore(ALONE_MAX)
        self._probe: asyncio.Task[None] | None = None

    def close(self) -> None:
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
        if self._http.outage and call.may_fail_open:
            raise Unavailable(self._http.outage)
        retries = None
        while True:
            outcome: Outcome = None
            if call.is_batched:
                outcome = await self._batchers[call.is_renewal, call.response_timeout].add(call)
            outcome = outcome or await self._attempt_alone(call)
            if not isinstance(outcome, Failure):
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

    def note_outage(self, error: Unavailable, probe_path: str) -> None:
        """Fails the calls that may fail open, until the cluster responds again."""
        self._http.outage = str(error)
        if self._probe is None or self._probe.done():
            self._probe = spawn(self._await_recovery(probe_path))

    async def _await_recovery(self, probe_path: str) -> None:
        while self._http.outage:
            try:
                await self.send(Call("GET", probe_path, unavailable_timeout=PROBE_S))
            except Unavailable:
                await asyncio.sleep(PROBE_S)
            except FermataError:
                # Callers must see a rejection or a misconfiguration.
                self._http.outage = None
