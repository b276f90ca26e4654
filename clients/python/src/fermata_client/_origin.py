"""The job that the running code works for: as its handler, or in a thread or task that the handler began."""

from contextvars import ContextVar
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from ._attempt import Attempt
    from ._lending import Lender
    from ._options import Options
    from ._running_job import RunningJob


class Origin(NamedTuple):
    attempt: "Attempt | None"
    """None in another process."""
    lenders: "tuple[Lender, ...]" = ()
    """The job and the blocks that were open when the thread or task began, innermost first."""
    defaults: "Options | None" = None
    """The `context` at that time."""
    ends_with_job: bool = False
    """Set for a thread, which may go on to serve other jobs."""
    job: "RunningJob | None" = None
    """None in another process."""


NO_JOB = Origin(None)

variable: ContextVar[Origin] = ContextVar("fermata_origin", default=NO_JOB)


def current() -> Origin:
    origin = variable.get()
    return NO_JOB if origin.ends_with_job and origin.attempt and origin.attempt.has_ended else origin
