"""A worker's lease, which counts from when a poll was sent. Part of the state machine."""

import math

from ..._base.json import Json
from ..._quotas.lease import USABLE_SHARE

EXIT_MARGIN_S = 1


class Lease:
    def __init__(self) -> None:
        self.renewed_at = -math.inf
        self.usable_until = math.inf
        """When handlers are told that the lease is ending."""
        self.exit_at = math.inf
        """When no handler may run any more."""
        self.ends = math.inf
        self.worker_timeout = 0.0
        """The silence after which the worker is offline. It is 0 until the first response."""

    def renew(self, time: float, sent_at: float, response: Json) -> bool:
        """Returns false if the response is so late, as in a paused process, that no job may start."""
        length = response["lease_ms"] / 1000
        usable_until = sent_at + length * USABLE_SHARE
        if time >= usable_until:
            return False
        if sent_at > self.renewed_at:
            self.renewed_at, self.usable_until, self.ends = sent_at, usable_until, sent_at + length
            self.exit_at = self.ends - min(EXIT_MARGIN_S, length / 24)
            self.worker_timeout = response["server_timeout_ms"] / 1000
        return True
