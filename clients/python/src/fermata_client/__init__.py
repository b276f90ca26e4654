"""Shared rate and concurrency limits from a fermata cluster."""

import importlib as _importlib
import typing as _typing

from ._base.options import NO_TENANT
from ._client import AsyncFermata, Fermata
from ._errors import ApiError, FermataError, JobStopped, LeaseLost, QueueFull, QuotaTimeout, Unavailable
from ._jobs.bulk import JobRequest
from ._jobs.inline_limits import InlineLimit, JobLimit, QueueLimit, RateLimit, RetryLimit, TimeLimit
from ._jobs.job import AsyncJob, Job
from ._jobs.log_handler import JobLogHandler
from ._jobs.results import ChildCounts, JobProgress
from ._jobs.running_job import RunningJob
from ._jobs.steps import Step
from ._jobs.submission import WorkflowStep
from ._jobs.submit_many_error import SubmitManyError
from ._quota import AsyncQuota, Quota
from ._quotas.fencing import FencingToken
from ._quotas.permit import AsyncPermit, Permit
from ._quotas.takes import TakeResult
from ._quotas.tenants import Limit, QuotaCounts, Reason, Spending, TenantStatus, UsageCounts
from ._tasks.registry import DefinedTask, DefinedTasks
from ._tasks.task import AsyncTask, Task
from ._vendors.options import ModelUsage

# These load at their first use, because a program that only submits needs neither meters nor a worker.
_LAZY = {"AsyncWorker": "._worker.worker", "Worker": "._worker.worker", "Preset": ".presets"}

if _typing.TYPE_CHECKING:
    from . import presets
    from ._worker.worker import AsyncWorker, Worker
    from .presets import Preset
else:

    def __getattr__(name):
        if name == "presets":
            return _importlib.import_module(".presets", __name__)
        if name not in _LAZY:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = globals()[name] = getattr(_importlib.import_module(_LAZY[name], __name__), name)
        return value

    def __dir__():
        return sorted({*globals(), *__all__})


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
