"""What the worker's state machine tells its driver to do."""

from dataclasses import dataclass
from typing import Literal

from ..._base.json import Json

Key = tuple[str, int]
"""A job and the number of its attempt."""
PollKind = Literal["long_poll", "report"]
StopReason = Literal["cancelled", "time_limit", "stale", "shutdown", "lease"]


@dataclass(slots=True)
class Poll:
    """Send it once. The driver adds `incarnation`, `progress` and the text of each entry of `output`."""

    kind: PollKind
    body: Json
    timeout: float
    """For the response, after the poll's wait."""
    result_bytes: int
    must_list_progress: bool


@dataclass(slots=True)
class Register:
    """Register the worker again. No poll of this kind follows until that has succeeded."""

    kind: PollKind


@dataclass(slots=True)
class Start:
    key: Key
    offer: Json
    traceparent: str | None


@dataclass(slots=True)
class Stop:
    """Tell the handler. It is ordered once for each reason."""

    key: Key
    reason: StopReason


@dataclass(slots=True)
class Kill:
    key: Key


@dataclass(slots=True)
class DeclineResult:
    """Wake the handler that has declined a retry."""

    key: Key
    is_stored: bool


@dataclass(slots=True)
class Upload:
    """Send the attempt's children."""

    key: Key


@dataclass(slots=True)
class FailUpload:
    """End the upload. From now on, the completion's description is the attempt's output and this cause."""

    key: Key
    code: int
    cause: str


@dataclass(slots=True)
class Forget:
    """Free the output of an attempt that has ended, and end its upload."""

    key: Key


@dataclass(slots=True)
class Warn:
    topic: Literal["unreachable", "standby", "too_large", "result", "stopping", "overdue"]
    message: str


@dataclass(slots=True)
class Exit:
    """End the process, because nothing else stops its handlers. At the lease's end, report nothing."""

    cause: Literal["lease", "overdue"]
    keys: list[Key]
    why: str


@dataclass(slots=True)
class Finish:
    """The last order."""

    outcome: Literal["leave", "standby", "rejected"]
    holds: list[Json] | None
    """For the request to leave."""
    failure: str | None
    not_requeued: int
    unreported: int


Order = (
    Poll
    | Register
    | Start
    | Stop
    | Kill
    | DeclineResult
    | Upload
    | FailUpload
    | Forget
    | Warn
    | Exit
    | Finish
)
