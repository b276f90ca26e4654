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
    "ModelUsage",
    "Permit",
    "Preset",
    "QueueFull",
    "Quota",
    "QuotaTimeout",
    "TakeResult",
    "Unavailable",
    "presets",
]
