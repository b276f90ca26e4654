"""Shared timers, which make the renewals of many leases fall into the same batch."""

import asyncio
from collections.abc import Callable

from .._base.runtime import loop, now

Renew = Callable[[], None]

# Well before the first renewal of the shortest lease.
ADOPT_AFTER_S = 0.1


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


class NewLeases:
    """The permits that callers' threads have got directly, and that the loop does not know yet.

    One timer hands them to the loop, so a permit that is released before then never wakes it.
    """

    def __init__(self) -> None:
        self._adopters: dict[Callable[[], None], None] = {}
        self._is_scheduled = self._was_used = False

    def add(self, adopt: Callable[[], None]) -> None:
        self._adopters[adopt], self._was_used = None, True
        if not self._is_scheduled:
            loop().post(self._schedule)

    def withdraw(self, adopt: Callable[[], None]) -> bool:
        """Returns whether the loop has not adopted the lease, and now never will."""
        return self._adopters.pop(adopt, False) is None

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            loop().call_later(ADOPT_AFTER_S, self._adopt_all)

    def _adopt_all(self) -> None:
        # Cleared first, so that a lease that is added from now on schedules another round.
        self._is_scheduled = False
        was_used, self._was_used = self._was_used, False
        for adopt in list(self._adopters):
            if self.withdraw(adopt):
                adopt()
        if was_used:
            self._schedule()
