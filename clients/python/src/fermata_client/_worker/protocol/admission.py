"""Tells the state machine how many jobs can begin. One handler can block the event loop that all need."""

import asyncio
import contextlib
import math
from collections.abc import Callable

from ..._base.runtime import loop, now
from ..handlers.execution import Executor
from .events import Room
from .machine import Machine

# After this long without a response from its event loop, a worker returns its offers.
BLOCKED_S = 0.5
# The jobs that are confirmed together wait if the first one blocks, so their number grows slowly.
JOBS_PER_WIDENING = 8


class Admission:
    """Threads have room for every job."""

    def note_start(self, unadmitted: int) -> None:
        """Follows the start of handlers, of which `unadmitted` came confirmed."""

    def update(self) -> float:
        """Precedes each tick. Returns when to call it again."""
        return math.inf


class EventLoopAdmission(Admission):
    """Admits offers only when the event loop has just responded to a probe."""

    def __init__(
        self, machine: Machine, event_loop: asyncio.AbstractEventLoop, wake: Callable[[], None]
    ) -> None:
        self._machine, self._event_loop, self._wake = machine, event_loop, wake
        self._probed_at: float | None = None
        self._probes = 0
        self._responded_at = -math.inf
        self._admitted = 0
        """Since the event loop was last blocked."""

    def note_start(self, unadmitted: int) -> None:
        self._admitted += unadmitted
        self._probe()

    def update(self) -> float:
        machine, time = self._machine, now()
        if self._probed_at is None:
            # An overdue handler ends the process sooner if it blocks the others.
            must_refresh = machine.grace_ends and time > self._responded_at + BLOCKED_S
            if must_refresh or machine.ledger.admissible(self._width()):
                self._probe()
        if self._probed_at is None:
            machine.on_room(Room(offers=0, next_jobs=self._width()))
        elif time < self._probed_at + BLOCKED_S:
            machine.on_room(Room(offers=0, next_jobs=0, is_probing=True))
            return self._probed_at + BLOCKED_S
        else:
            self._admitted = 0
            machine.on_room(Room(offers=0, next_jobs=0, is_busy=True, blocked=time - self._probed_at))
        return math.inf

    def _probe(self) -> None:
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
            self._admitted += self._machine.on_admit(self._width())
        self._wake()


class ChildAdmission(Admission):
    """Admits no job for a child process that is still importing the application."""

    def __init__(self, machine: Machine, vacancies: Callable[[], float]) -> None:
        self._machine, self._vacancies = machine, vacancies
        self._busy_at = math.inf

    def update(self) -> float:
        ledger = self._machine.ledger
        if vacancies := self._vacancies():
            self._busy_at = math.inf
        elif not ledger.running:
            self._busy_at = -math.inf
        elif ledger.admissible(math.inf):
            # Another child may finish its job soon, which saves the offer a return to its queue.
            self._busy_at = min(self._busy_at, now() + BLOCKED_S)
        is_busy = now() >= self._busy_at
        self._machine.on_room(Room(offers=vacancies, next_jobs=vacancies, is_busy=is_busy))
        return math.inf if is_busy else self._busy_at


def admission_for(executor: Executor, machine: Machine, wake: Callable[[], None]) -> Admission:
    if executor.vacancies:
        return ChildAdmission(machine, executor.vacancies)
    return EventLoopAdmission(machine, executor.event_loop, wake) if executor.event_loop else Admission()
