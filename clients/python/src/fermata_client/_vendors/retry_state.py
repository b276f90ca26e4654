"""Decides what follows a vendor's refusal: who waits, for how long, and what the cluster is told.

A refusal delays its own call. The cluster slows the quota once several calls were refused, and pauses it
for a delay that the vendor names for the account.
"""

import math
import random
from dataclasses import dataclass
from typing import NamedTuple

from .._base.json import Json, present
from .._base.runtime import now
from .._quotas.vendor_rules import RULES
from .messages import Request
from .refusals import Verdict

_RULES = RULES["refusals"]
# For how many quotas, models and tiers the last responses are kept.
MODELS_MAX = 100


class Model(NamedTuple):
    quota: str
    name: str
    service_tier: str | None


class ServedModels:
    """Recognizes a model or tier that the vendor refuses while it serves others of the same quota."""

    def __init__(self) -> None:
        self._served_at: dict[Model, float] = {}
        self._refused_since: dict[Model, float] = {}

    def note_success(self, model: Model) -> None:
        if model not in self._served_at and len(self._served_at) >= MODELS_MAX:
            self._served_at, self._refused_since = {}, {}
        self._served_at[model] = now()
        self._refused_since.pop(model, None)

    def note_refusal(self, model: Model, verdict: Verdict) -> bool:
        """Returns whether only this model seems to be refused."""
        since = self._refused_since.setdefault(model, now()) if model in self._served_at else -math.inf
        since = max(-math.inf if verdict.names_model else since, now() - _RULES["served_recently_s"])
        # A copy, because another thread may add to it.
        others = (other for other, at in self._served_at.copy().items() if at > since and other != model)
        return any(other.quota == model.quota for other in others)


@dataclass(frozen=True)
class RetryDecision:
    wait: float
    """The seconds until the call may be sent again."""
    resends: bool
    pauses: bool
    """Whether the quota or tenant waits too."""
    report: Json | None
    """The completion's `refused`."""
    is_about_account: bool
    """Whether the response says something new about the account that the quota stands for."""


class RetryState:
    """The refusals of one call."""

    def __init__(
        self, request: Request, deadline: float, *, retries: int | None, tenant_accounts: bool
    ) -> None:
        self._deadline = deadline
        self._retries = retries
        self._tenant_accounts = tenant_accounts
        self._is_safe = request.method in _RULES["safe_methods"]
        self._is_sdk_retry = request.headers.get(_RULES["retry_header"], "0") != "0"
        self._refusals = 0
        self._has_paused = False

    def decide(self, verdict: Verdict) -> RetryDecision:
        kind, delay = verdict.kind, verdict.delay
        is_repeat = self._refusals > 0 or self._is_sdk_retry
        is_named = delay is not None and not verdict.needs_confirmation
        # A call pauses the others only once, because it may be the only one that is refused.
        pauses = kind == "pause" or (
            kind == "limit" and not self._has_paused and (is_named or self._tenant_accounts)
        )
        wait = delay or 0
        if not (pauses and is_named):
            wait = min(max(wait, self._backoff()), _RULES["pause_s_max"])
        is_shared = kind in ("pause", "limit", "unavailable") and not self._tenant_accounts
        report = present(
            repeat=is_repeat or None, retry_after_s=math.ceil(wait) if verdict.needs_confirmation else None
        )
        resends = self._refusals < self._retries_max(kind) and now() + wait < self._deadline
        self._refusals += 1
        self._has_paused |= pauses
        return RetryDecision(
            wait, resends, pauses, report if is_shared else None, is_shared and not is_repeat
        )

    def _backoff(self) -> float:
        first = _RULES["backoff_s_first"]
        grown = min(first * 2 ** min(self._refusals, 16), _RULES["backoff_s_max"]) * random.uniform(0.75, 1)
        # It shrinks again near the deadline, so that the whole timeout is used.
        return float(min(grown, max(first, (self._deadline - now()) / 2)))

    def _retries_max(self, kind: str) -> float:
        # After a 503, the work may have been done.
        if kind == "permanent" or (kind == "unavailable" and not self._is_safe):
            return 0
        if self._retries is not None:
            return self._retries
        # A limit ends by itself, but a vendor that is down may stay so.
        return math.inf if kind in ("limit", "own") else int(_RULES["retries"])
