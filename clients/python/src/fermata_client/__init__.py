"""Shared rate and concurrency limits from a fermata cluster."""

from . import presets
from ._bulk import JobRequest
from ._client import AsyncFermata, Fermata
from ._errors import (
    ApiError,
    FermataError,
    JobStopped,
    LeaseLost,
    QueueFull,
    QuotaTimeout,
    SubmitManyError,
    Unavailable,
)
from ._fencing import FencingToken
from ._inline_limits import InlineLimit, JobLimit, QueueLimit, RateLimit, RetryLimit, TimeLimit
from ._job import AsyncJob, Job
from ._log_handler import JobLogHandler
from ._options import NO_TENANT
from ._permit import AsyncPermit, Permit
from ._quota import AsyncQuota, Quota
from ._results import ChildCounts, JobProgress
from ._running_job import RunningJob
from ._steps import Step
from ._submission import WorkflowStep
from ._takes import TakeResult
from ._tally import ModelUsage
from ._tasks.events import DefinedTask, DefinedTasks
from ._tasks.task import AsyncTask, Task
from ._tenants import Limit, QuotaCounts, Reason, Spending, TenantStatus, UsageCounts
from ._worker import AsyncWorker, Worker
from .presets import Preset

__all__ = [
    "NO_TENANT",
    "ApiError",
    "AsyncFermata",
    "AsyncJob",
    "AsyncPermit",
    "AsyncQuota",
    "AsyncTask",
    "AsyncWorker",
    "ChildCounts",
    "DefinedTask",
    "DefinedTasks",
    "FencingToken",
    "Fermata",
    "FermataError",
    "InlineLimit",
    "Job",
    "JobLimit",
    "JobLogHandler",
    "JobProgress",
    "JobRequest",
    "JobStopped",
    "LeaseLost",
    "Limit",
    "ModelUsage",
    "Permit",
    "Preset",
    "QueueFull",
    "QueueLimit",
    "Quota",
    "QuotaCounts",
    "QuotaTimeout",
    "RateLimit",
    "Reason",
    "RetryLimit",
    "RunningJob",
    "Spending",
    "Step",
    "SubmitManyError",
    "TakeResult",
    "Task",
    "TenantStatus",
    "TimeLimit",
    "Unavailable",
    "UsageCounts",
    "Worker",
    "WorkflowStep",
    "presets",
]
