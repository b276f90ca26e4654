"""What limits one tenant. Unknown fields are ignored, and states and codes are open sets."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypeVar

from .._base.json import Json
from .._base.strict import strict
from .._http.call import parse_time

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

View = TypeVar("View", bound="DataclassInstance")

_TIMES = ("at", "resets_at", "runs_out_at", "backoff_until", "since", "until")


@strict
@dataclass(frozen=True, kw_only=True)
class Reason:
    """One cause of a state. Match on `code`; `message` is for people."""

    code: str
    state: str
    severity: str
    message: str
    quota: str | None = None
    """Whose limit or pause it is, which may be an ancestor."""
    tenant: str | None = None
    limit: str | None = None
    """The `name` of a `Limit`."""
    at: datetime | None = None
    """When the limit runs out or resets, or the pause ends."""
    count: int | None = None


@strict
@dataclass(frozen=True, kw_only=True)
class Limit:
    """A limit in effect, and its use."""

    kind: str
    """`rate`, `max` or `queue`."""
    name: str
    """Such as `microusd/month` or `max`."""
    quota: str
    """The quota that owns it."""
    tenant: str | None = None
    """None if all tenants share it."""
    plan: str | None = None
    unit: str
    used: int
    limit: int
    """Includes an override and `credit`."""
    remaining: int
    credit: int = 0
    resets_at: datetime | None = None
    runs_out_at: datetime | None = None
    """When a budget is used up at its current pace, if that is before it resets."""
    backoff_until: datetime | None = None
    rate: Mapping[str, Any] | None = None
    """The rate as it is defined."""
    override: Mapping[str, Any] | None = None


@strict
@dataclass(frozen=True, kw_only=True)
class UsageCounts:
    """What work has used, and how it fared."""

    starts: int = 0
    units: Mapping[str, int] = field(default_factory=dict)
    denials: int = 0
    failures: int = 0
    throttles: int = 0
    backoffs: int = 0
    wait_mean_ms: int = 0
    wait_max_ms: int = 0


@strict
@dataclass(frozen=True, kw_only=True)
class QuotaCounts(UsageCounts):
    """The work that named one quota directly."""

    quota: str


@strict
@dataclass(frozen=True, kw_only=True)
class Spending:
    """A tenant's current billing month."""

    month: str | None = None
    since: datetime
    until: datetime
    time_zone: str | None = None
    total: UsageCounts
    quotas: tuple[QuotaCounts, ...]
    """The quota and its descendants, largest first."""
    ranked_by: str | None = None
    """The unit by which they are sorted."""
    incomplete: tuple[str, ...]
    """Why the counts are not exact. Empty if they are."""


@strict
@dataclass(frozen=True, kw_only=True)
class TenantStatus:
    """The result of `Quota.tenant`."""

    quota: str
    tenant: str
    plan: str | None = None
    plan_quota: str | None = None
    """The quota on which the plan is assigned, which may be an ancestor."""
    starts_on: int | None = None
    state: str
    """Such as `ok`, `running_out`, `spent` or `paused`."""
    severity: str
    """`ok`, `info`, `warning`, or `critical` if someone should act."""
    reasons: tuple[Reason, ...]
    """The most severe first."""
    limits: tuple[Limit, ...]
    running: int
    queued: int
    backoff_until: datetime | None = None
    denials: int | None
    """In this billing month. None without `spending`."""
    spending: Spending | None
    """None if the cluster does not report it."""


def parse(body: Json) -> TenantStatus:
    condition = body["condition"]
    spending = _spending(body["spending"]) if body.get("spending") else None
    return _view(
        TenantStatus,
        body,
        state=condition["state"],
        severity=condition["severity"],
        reasons=tuple(_view(Reason, reason) for reason in condition.get("reasons", [])),
        limits=tuple(_view(Limit, limit) for limit in body.get("limits", [])),
        denials=spending.total.denials if spending else None,
        spending=spending,
    )


def _spending(body: Json) -> Spending:
    return _view(
        Spending,
        body,
        total=_view(UsageCounts, body["total"]),
        quotas=tuple(_view(QuotaCounts, row) for row in body.get("quotas", [])),
        incomplete=tuple(body.get("incomplete", [])),
    )


def _view(cls: type[View], body: Json, **converted: object) -> View:
    known = {each.name: body[each.name] for each in fields(cls) if body.get(each.name) is not None}
    times = {name: parse_time(known[name]) for name in _TIMES if name in known}
    return cls(**{**known, **times, **converted})
