"""Shared rate and concurrency limits from a fermata cluster."""

from . import presets
from ._client import AsyncFermata, Fermata
from ._errors import ApiError, FermataError, LeaseLost, QueueFull, QuotaTimeout, Unavailable
from ._fencing import FencingToken
from ._inline_limits import InlineLimit, JobLimit, QueueLimit, RateLimit, RetryLimit, TimeLimit
from ._job import AsyncJob, Job, WorkflowStep
from ._permit import AsyncPermit, Permit
from ._quota import AsyncQuota, Quota
from ._takes import TakeResult
from ._tally import ModelUsage
from ._tenants import Limit, QuotaCounts, Reason, Spending, TenantStatus, UsageCounts
from .presets import Preset

__all__ = [
    "ApiError",
    "AsyncFermata",
    "AsyncJob",
    "AsyncPermit",
    "AsyncQuota",
    "FencingToken",
    "Fermata",
    "FermataError",
    "InlineLimit",
    "Job",
    "JobLimit",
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
    "Spending",
    "TakeResult",
    "TenantStatus",
    "TimeLimit",
    "Unavailable",
    "UsageCounts",
    "WorkflowStep",
    "presets",
]
