"""Decides for how long a failed call looks for a leader."""

import asyncio
import copy
import math
import random

from .._base.runtime import log, now
from .._errors import FermataError, Unavailable
from .call import Call, Failure
from .request import Http

# A failure just before the caller's deadline gets this long, so that an election is no outage.
FAILOVER_S = 2.0


class Retries:
    def __init__(self, http: Http) -> None:
        self._http = http
        self.gives_up_at = math.inf
        self._misconfigured: dict[str, FermataError] = {}
        self._pause = 0.01

    async def pause(self, call: Call, failure: Failure) -> None:
        """Waits until the next attempt, or raises the call's error."""
        http, url = self._http, failure.url
        log.debug("%s %s%s failed: %s", call.method, url, call.path, failure)
        if failure.error and url in http.nodes.seeds:
            self._misconfigured[url] = failure.error
        # A long poll that went well for a while starts the count again.
        was_alive = call.hold and http.healthy_at > call.sent_at and now() > call.sent_at + 1
        if self.gives_up_at == math.inf or was_alive:
            left = http.unavailable_timeout(call) - failure.waited
            self.gives_up_at = min(now() + left, max(now() + FAILOVER_S, call.deadline))
        is_futile = not http.has_responded and self._misconfigured.keys() == http.nodes.seeds
        if is_futile or now() + self._pause >= self.gives_up_at:
            outage = Unavailable(failure.as_outage())
            # The calls of a batch share their failure, but each caller needs its own traceback.
            raise copy.copy(next(iter(self._misconfigured.values()), outage))
        await asyncio.sleep(self._pause * random.uniform(0.5, 1))
        self._pause = min(self._pause * 2, 0.25)
