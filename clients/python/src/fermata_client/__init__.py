"""Shared rate and concurrency limits from a fermata cluster."""

import importlib as _importlib
import os as _os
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
from ._tasks.registry import DefinedTask, DefinedTasks
from ._tasks.task import AsyncTask, Task
from ._vendors.options import ModelUsage

# These load at their first use, because a program that only submits needs no quotas, meters or worker.
_LAZY = {
    name: module
    for module, names in {
        "._quota": ("AsyncQuota", "Quota"),
        "._quotas.fencing": ("FencingToken",),
        "._quotas.permit": ("AsyncPermit", "Permit"),
        "._quotas.takes": ("TakeResult",),
        "._quotas.tenants": ("Limit", "QuotaCounts", "Reason", "Spending", "TenantStatus", "UsageCounts"),
        "._worker.worker": ("AsyncWorker", "Worker"),
        ".presets": ("Preset",),
    }.items()
    for name in names
}

if _typing.TYPE_CHECKING:
    from . import presets
    from ._quota import AsyncQuota, Quota
    from ._quotas.fencing import FencingToken
    from ._quotas.permit import AsyncPermit, Permit
    from ._quotas.takes import TakeResult
    from ._quotas.tenants import Limit, QuotaCounts, Reason, Spending, TenantStatus, UsageCounts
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


def _load_before_fork() -> None:
    """A child would wait for ever for a module that another thread of its parent was importing."""
    for module in ("._quota", "httpx2"):
        _importlib.import_module(module, __name__)


if hasattr(_os, "register_at_fork"):
    _os.register_at_fork(before=_load_before_fork)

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
