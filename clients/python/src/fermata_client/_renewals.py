"""Shared timers, which make the renewals of many leases fall into the same batch."""

import asyncio
from collections.abc import Callable

from ._runtime import loop, now

Renew = Callable[[], None]


class Renewals:
    def __init__(self) -> None:
        self._groups: dict[float, tuple[asyncio.TimerHandle, set[Renew]]] = {}
        self._due: dict[Renew, float] = {}

    def schedule(self, renew: Renew, renewed_at: float, lease: int) -> None:
        """Calls `renew` between a sixth and a third of the lease after its last renewal."""
        self.cancel(renew)
        step = lease / 6
        due = self._due[renew] = (renewed_at // step + 2) * step
        if due not in self._groups:
            self._groups[due] = (loop().call_later(due - now(), self._fire, due), set())
        self._groups[due][1].add(renew)

    def cancel(self, renew: Renew) -> None:
        if (due := self._due.pop(renew, None)) is not None:
            timer, group = self._groups[due]
            group.remove(renew)
            if not group:
                timer.cancel()
                del self._groups[due]

    def _fire(self, due: float) -> None:
        for renew in self._groups.pop(due)[1]:
            del self._due[renew]
            renew()
