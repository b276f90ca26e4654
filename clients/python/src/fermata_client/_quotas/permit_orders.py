"""What the permit's state machine asks of its driver. Times are seconds on the driver's monotonic clock."""

from dataclasses import dataclass
from typing import Literal

from .._base.json import Json

Loss = Literal["unrenewed", "cancelled", "ended", "replaced"]


@dataclass(slots=True)
class Submit:
    """Submits a job with a new ID."""

    queue_timeout_s: int | None


class Resubmit:
    """Repeats the submission, which renews the lease and returns the job's state."""


@dataclass(slots=True)
class Confirm:
    attempt: int


@dataclass(slots=True)
class Heartbeat:
    attempt: int | None
    after: float = 0
    """The pause before it is sent."""


@dataclass(slots=True)
class Complete:
    attempt: int


class Withdraw:
    """Ends a job whose current attempt no one executes, and returns its cost."""


class Abandon:
    """Withdraws the job in the background. No event follows."""


@dataclass(slots=True)
class Watch:
    """Watches the job's start, and wakes the machine if it has not been reported in time."""

    until: float


@dataclass(slots=True)
class Sleep:
    until: float


@dataclass(slots=True)
class Renew:
    """Asks for `renewal_due` at most a third of the lease after the last renewal."""

    since: float


@dataclass(slots=True)
class Grant:
    job: Json
    usable_until: float


@dataclass(slots=True)
class Extend:
    """Changes the time at which the work must stop."""

    usable_until: float


@dataclass(slots=True)
class Lose:
    """Tells the work to stop."""

    reason: Loss


class Ready:
    """Ends a requeue. The caller acquires the permit again when it is its turn."""


@dataclass(slots=True)
class Fail:
    """Ends the wait with the event's own error, because of the job's end, or with a timeout."""

    reason: Literal["error", "ended", "timeout"]
    message: str | None = None
    """Replaces the cause that the error names."""
    retry_after: float | None = None


@dataclass(slots=True)
class Warn:
    reason: Literal["expired_waiting", "unrenewed", "failing_open", "expired_in_outage", "unreleased"]


class End:
    """The release is over."""


Order = (
    Submit
    | Resubmit
    | Confirm
    | Heartbeat
    | Complete
    | Withdraw
    | Abandon
    | Watch
    | Sleep
    | Renew
    | Grant
    | Extend
    | Lose
    | Ready
    | Fail
    | Warn
    | End
)
