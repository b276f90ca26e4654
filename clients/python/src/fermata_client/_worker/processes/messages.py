"""What a worker and its child processes share, and what they say to each other."""

import math
from typing import NamedTuple

from ..._base.json import Json
from ..._base.options import Options
from ..protocol.orders import Key
from .application import Application


class Setup(NamedTuple):
    """The same for every child of a worker."""

    application: Application
    argv: list[str]
    worker_pid: int
    client: bytes
    """It is unpickled after the import, which may set what it reads from the environment."""
    defaults: Options | None
    grace: float
    jobs_max: float
    memory_mib_max: float


class SharedLease:
    """The times of the worker's lease, which a child can read while the worker is suspended."""

    BYTES = 16

    def __init__(self, memory: memoryview) -> None:
        self._times = memory.cast("d")

    def renew(self, usable_until: float = math.inf, exit_at: float = math.inf) -> None:
        self._times[0], self._times[1] = usable_until, exit_at

    def usable_until(self) -> float:
        return self._times[0]

    def exit_at(self) -> float:
        return self._times[1]


class Start(NamedTuple):
    """The only message for the child's main thread, which therefore needs no handover for a job."""

    offer: Json
    stop_reason: str | None


class Stop(NamedTuple):
    """It has a connection of its own, so it can overtake its `Start`."""

    key: Key
    reason: str


class Signalled(NamedTuple):
    """A child has a session of its own, so it gets no SIGHUP from the worker's terminal."""


class DeclineResult(NamedTuple):
    key: Key
    is_stored: bool


class Ready(NamedTuple):
    """The child has imported the application."""


class NotReady(NamedTuple):
    cause: str
    traceback: str


class Reported(NamedTuple):
    """Sent at once, because a crash must not lose a cost, and a declined retry waits for its result."""

    reported: Json


class Waiting(NamedTuple):
    job_waits: int


class Ended(NamedTuple):
    result: Json
    is_interrupted: bool
    has_child_error: bool
    has_killed: bool
    """The job was cut short, so the child has killed its processes. The application may have needed one."""
    reached_limit: str | None
    """Why the child must be replaced, if it has reached its limit of jobs or of memory."""


ToChild = Stop | Signalled | DeclineResult
ToWorker = Ready | NotReady | Reported | Waiting | Ended
