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
    job: "RunningJob | None" = None
    """None in another process."""
    outlasts_job: bool = False
    """Set for a task of a pool. A thread or an asyncio task may go on to serve other jobs."""
    may_be_shared: bool = False
    """Set for a thread and for what it starts, which may serve other jobs while this one still runs."""


NO_JOB = Origin(None)

variable: ContextVar[Origin] = ContextVar("fermata_origin", default=NO_JOB)


def current() -> Origin:
    origin = variable.get()
    has_ended = origin.attempt and origin.attempt.has_ended
    return NO_JOB if has_ended and not origin.outlasts_job else origin
