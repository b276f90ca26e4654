"""Asks only for the jobs that a worker can begin. One handler can block the event loop that all need."""

import asyncio
import contextlib
import math
from collections.abc import Callable

from ..._base.runtime import loop, now
from ..handlers.execution import Executor
from .ledger import Ledger

# After this long without a response from its event loop, a worker returns its offers.
BLOCKED_S = 0.5
# The jobs that are confirmed together wait if the first one blocks, so their number grows slowly.
JOBS_PER_WIDENING = 8


class Admission:
    """Without an event loop, it admits every offer."""

    def __init__(
        self, ledger: Ledger, event_loop: asyncio.AbstractEventLoop | None, wake: Callable[[], None]
    ) -> None:
        self._ledger, self._event_loop, self._wake = ledger, event_loop, wake
        self._probed_at: float | None = None
        self._probes = 0
        self._responded_at = -math.inf
        self._admitted = 0
        """Since the event loop was last blocked."""

    def blocked_s(self) -> float:
        return 0 if self._probed_at is None else now() - self._probed_at

    def is_busy(self) -> bool:
        return self.blocked_s() >= BLOCKED_S

    def is_probing(self) -> bool:
        return self._probed_at is not None

    def next_jobs_width(self) -> float:
        """How many jobs may be on their way to a handler if completions ask for the next ones."""
        if self._event_loop is None:
            return math.inf
        return 0 if self.is_probing() else self._width()

    def note_start(self, unadmitted: int) -> None:
        """Follows the start of handlers, of which `unadmitted` came confirmed. Any of them may block."""
        self._admitted += unadmitted
        self._probe()

    def update(self, is_watching: bool) -> float:
        """Returns when to call it again. With `is_watching`, `blocked_s` stays current without offers."""
        if self._event_loop is None:
            self._ledger.admit(math.inf)
            return math.inf
        if self.is_busy():
            self._admitted = 0
            self._ledger.drop_offers()
            return math.inf
        must_refresh = is_watching and now() > self._responded_at + BLOCKED_S
        if not self.is_probing() and (must_refresh or self._ledger.admissible(self._width())):
            self._probe()
        return math.inf if self._probed_at is None else self._probed_at + BLOCKED_S

    def _probe(self) -> None:
        if self._event_loop is None:
            return
        self._probed_at = self._probed_at or now()
        self._probes += 1
        # The second step lets the handlers that were started before it begin first.
        with contextlib.suppress(RuntimeError):
            later = self._event_loop.call_soon
            self._event_loop.call_soon_threadsafe(later, loop().post, self._on_response)

    def _width(self) -> int:
        return max(1, self._admitted // JOBS_PER_WIDENING)

    def _on_response(self) -> None:
        self._probes -= 1
        self._responded_at = now()
        # Only the last probe follows every handler that was started.
        if self._probes:
            self._probed_at = now()
        else:
            self._probed_at = None
            self._admitted += self._ledger.admit(self._width())
        self._wake()


class ChildAdmission(Admission):
    """Admits no job for a child process that is still importing the application."""

    def __init__(self, ledger: Ledger, vacancies: Callable[[], float], wake: Callable[[], None]) -> None:
        super().__init__(ledger, None, wake)
        self._vacancies = vacancies
        self._busy_at = math.inf

    def is_busy(self) -> bool:
        return now() >= self._busy_at

    def next_jobs_width(self) -> float:
        return self._vacancies()

    def update(self, is_watching: bool) -> float:
        if vacancies := self._vacancies():
            self._ledger.admit(vacancies)
            self._busy_at = math.inf
        elif not self._ledger.running:
            self._busy_at = -math.inf
        elif self._ledger.admissible(math.inf):
            # Another child may finish its job soon, which saves the offer a return to its queue.
            self._busy_at = min(self._busy_at, now() + BLOCKED_S)
        if self.is_busy():
            self._ledger.drop_offers()
            return math.inf
        return self._busy_at


def admission_for(executor: Executor, ledger: Ledger, wake: Callable[[], None]) -> Admission:
    if executor.vacancies:
        return ChildAdmission(ledger, executor.vacancies, wake)
    return Admission(ledger, executor.event_loop, wake)
