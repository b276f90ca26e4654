"""Whom the running code works for: a handler's job, or a block whose tenant a thread has inherited."""

from contextvars import ContextVar
from typing import NamedTuple, Protocol

from .._base.options import Options
from .attempt import Attempt
from .lender import Block, Lender


class JobIdentity(Protocol):
    @property
    def id(self) -> str: ...
    @property
    def tenant(self) -> str | None: ...


class EndedJob(NamedTuple):
    id: str
    tenant: str


class Origin(NamedTuple):
    attempt: Attempt | None
    """None outside a job, and in another process."""
    lenders: tuple[Lender, ...] = ()
    """The job and the blocks that were open when the thread or task began, innermost first."""
    defaults: Options | None = None
    """The `context` at that time."""
    job: JobIdentity | None = None
    """None outside a job, and in another process."""
    outlasts_job: bool = False
    """Set for a task of a pool. A thread or an asyncio task may go on to serve other jobs."""
    may_be_shared: bool = False
    """Set for a thread and for what it starts, which may serve other jobs while this one still runs."""
    block: Block | None = None
    """Outside a job, all this lasts until the end of this block. A thread may then serve other tenants."""
    ended_job: EndedJob | None = None
    """The job with a tenant that this code has outlived."""

    @property
    def is_from_job(self) -> bool:
        return bool(self.job or self.ended_job) or any(lender.is_job for lender in self.lenders)


NO_JOB = Origin(None)

variable: ContextVar[Origin] = ContextVar("fermata_origin", default=NO_JOB)


def current() -> Origin:
    origin = variable.get()
    if origin.attempt and origin.attempt.has_ended and not origin.outlasts_job:
        job = origin.job
        return Origin(None, ended_job=EndedJob(job.id, job.tenant)) if job and job.tenant else NO_JOB
    return NO_JOB if origin.block and not origin.block.is_in_block else origin
