"""Shared rate and concurrency limits from a fermata cluster."""

from . import presets
from ._client import AsyncFermata, Fermata
from ._errors import ApiError, FermataError, LeaseLost, QueueFull, QuotaTimeout, Unavailable
from ._fencing import FencingToken
from ._job import AsyncJob, Job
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
    "Job",
    "LeaseLost",
    "Limit",
    "ModelUsage",
    "Permit",
    "Preset",
    "QueueFull",
    "Quota",
    "QuotaCounts",
    "QuotaTimeout",
    "Reason",
    "Spending",
    "TakeResult",
    "TenantStatus",
    "Unavailable",
    "UsageCounts",
    "presets",
]
