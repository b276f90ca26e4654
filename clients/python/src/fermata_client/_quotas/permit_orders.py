"""What the permit's state machine asks of its driver. Times are seconds on the driver's monotonic clock."""

from dataclasses import dataclass
from typing import Literal

from .._base.json import Json

Loss = Literal["unrenewed", "cancelled", "ended", "replaced"]


class Order:
    __slots__ = ()


@dataclass(slots=True)
class Submit(Order):
    """Submits a job with a new ID."""

    queue_timeout_s: int | None


class Resubmit(Order):
    """Repeats the submission, which renews the lease and returns the job's state."""


@dataclass(slots=True)
class Confirm(Order):
    attempt: int


@dataclass(slots=True)
class Heartbeat(Order):
    attempt: int | None
    after: float = 0
    """The pause before it is sent."""


@dataclass(slots=True)
class Complete(Order):
    attempt: int


class Withdraw(Order):
    """Ends a job whose current attempt no one executes, and returns its cost."""


class Abandon(Order):
    """Withdraws the job in the background. No event follows."""


@dataclass(slots=True)
class Watch(Order):
    """Watches the job's start, and wakes the machine if it has not been reported in time."""

    until: float


@dataclass(slots=True)
class Sleep(Order):
    until: float


@dataclass(slots=True)
class Renew(Order):
    """Asks for `renewal_due` at most a third of the lease after the last renewal."""

    since: float


@dataclass(slots=True)
class Grant(Order):
    job: Json
    usable_until: float


@dataclass(slots=True)
class Extend(Order):
    """Changes the time at which the work must stop."""

    usable_until: float


@dataclass(slots=True)
class Lose(Order):
    """Tells the work to stop."""

    reason: Loss


class Ready(Order):
    """Ends a requeue. The caller acquires the permit again when it is its turn."""


@dataclass(slots=True)
class Fail(Order):
    """Ends the wait with the event's own error, because of the job's end, or with a timeout."""

    reason: Literal["error", "ended", "timeout"]
    message: str | None = None
    """Replaces the cause that the error names."""
    retry_after: float | None = None


@dataclass(slots=True)
class Warn(Order):
    reason: Literal["expired_waiting", "unrenewed", "failing_open", "expired_in_outage", "unreleased"]


class End(Order):
    """The release is over."""
