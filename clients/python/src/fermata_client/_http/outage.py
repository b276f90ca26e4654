"""Measures an outage across calls, so that it counts even if every caller gives up early.

Only a write ends it, because a cluster that cannot commit may still serve reads and heartbeats.
"""

import math
from collections.abc import Callable

from .._base.runtime import now


class Outage:
    def __init__(self, timeout: float, on_failure: Callable[[], None]) -> None:
        self.cause = ""
        self.failed_at = -math.inf
        """When a request last failed, even if the cluster has responded since."""
        self._timeout = timeout
        self._on_failure = on_failure
        self._confirmed_at = math.inf
        self._ended_at = -math.inf

    def is_suspected(self) -> bool:
        """Whether a request has failed since the last successful write."""
        return self._confirmed_at < math.inf

    def is_confirmed(self) -> bool:
        """Whether the calls that may fail open do so at once."""
        return self.is_suspected() and now() >= self._confirmed_at

    def note_failure(self, cause: str, waited: float) -> None:
        self.failed_at = now()
        self._extend(cause, max(now() - waited, self._ended_at) + self._timeout)

    def confirm(self, cause: str) -> None:
        self._extend(cause, now())

    def end(self) -> None:
        self._confirmed_at, self._ended_at = math.inf, now()

    def _extend(self, cause: str, confirmed_at: float) -> None:
        self.cause, self._confirmed_at = cause, min(self._confirmed_at, confirmed_at)
        self._on_failure()
