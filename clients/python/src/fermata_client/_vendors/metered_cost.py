"""A preset's cost for one request, and its part in a permit. The leader fits it to the quota."""

import asyncio
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field, replace

from .._base.costs import MONEY, Amounts
from .._base.json import Json, present
from .._base.runtime import log
from .._errors import ApiError, FermataError
from .._quotas.cost_source import CostSource, SendCharge

_ADVICE = "lower the request's maximum output, or pass reserve_max=False"


@dataclass
class Charge:
    """The total usage of a batch or background call, in the HTTP API's form."""

    usage_id: str
    cost: Amounts
    if_known: bool


@dataclass
class PresetCost:
    """What a preset counts for one request, before it is fitted to the quota."""

    units: Amounts
    short_term: Amounts = field(default_factory=dict)
    """What the vendor's limiter counts, where that is not the actual use."""
    unpriced: str | None = None
    """The error if the quota counts money."""
    untried: str | None = None
    """The key of a model's name whose price a trial call may still reveal."""
    unmetered: str | None = None
    """The warning if the quota counts any of the units."""
    is_batch: bool = False
    """A batch is charged when its result is read."""
    worst: Amounts = field(default_factory=dict)
    """The most that the request may cost. 0 means that it cannot spend the unit."""
    stated_worst: Amounts = field(default_factory=dict)
    """The part of that which follows from the request's own maximum, and is no guess."""
    is_unknown: bool = False
    """The vendor may have done more work than the client saw, so budgets keep what they reserved."""
    usage_id: str | None = None
    """Set if the work goes on at the vendor."""
    charges: list[Charge] = field(default_factory=list)
    """What the response says about such work."""


class MeteredCost(CostSource):
    is_estimate = True

    def __init__(self, quota: str, estimate: PresetCost, warn_once: Callable[[str], None]) -> None:
        super().__init__(estimate.units)
        self.estimate = estimate
        self.actual: PresetCost | None = None
        self.so_far: Callable[[], PresetCost | None] = lambda: None
        self._charges: list[Charge] = []
        self._quota, self._warn_once = quota, warn_once

    def group(self) -> Hashable:
        """A request does not wait behind those that need the units which it cannot spend."""
        return tuple(unit for unit, amount in self.estimate.worst.items() if not amount)

    def submission_fields(self) -> Json:
        estimate = self.estimate
        fit = present(
            short_term=dict(estimate.short_term) or None,
            stated_max=dict(estimate.stated_worst) or None,
            unknown=[MONEY] if estimate.unpriced else None,
        )
        return present(cost=dict(estimate.units) or None, cost_max=dict(estimate.worst) or None, fit=fit)

    def note_accepted(self, job: Json) -> None:
        """A limit that the preset cannot count must not look enforced."""
        estimate, fitted, name = self.estimate, job.get("fitted", {}), f"quota {self._quota!r}"
        limits = {unit: limit for unit, limit in fitted.get("units", {}).items() if unit != "requests"}
        if estimate.unmetered and not limits.keys().isdisjoint(estimate.units):
            self._warn_once(f"{name}: {estimate.unmetered}")
        if estimate.is_batch and any(limits.get(unit) == "budget" for unit in estimate.units):
            self._warn_once(
                f"{name}: a batch is charged only when its result is read, so it can overspend a budget"
            )
        if unfilled := sorted(limits.keys() - estimate.units.keys()):
            self._warn_once(
                f"{name} counts {unfilled}, but the preset estimates {sorted(estimate.units)}, so each "
                f"request costs only 1 there; give {'prices' if MONEY in unfilled else 'a cost'}"
            )
        for unit in fitted.get("unreserved", ()):
            self._warn_once(
                f"{name}: a call's worst case exceeds a whole budget of {unit}, "
                f"so only its estimate is reserved; {_ADVICE}"
            )

    def explain_rejection(self, error: Exception) -> Exception:
        if not isinstance(error, ApiError):
            return error
        if error.field == "fit.unknown":
            detail = f"quota {self._quota!r} counts {MONEY}, but {self.estimate.unpriced}"
            return ApiError(400, {"code": "no_price", "detail": detail, "field": "prices"})
        if error.field == f"cost_max.{MONEY}" and (worst := self.estimate.stated_worst.get(MONEY)):
            detail = (
                f"the call's worst case of {format_dollars(worst)} exceeds a whole budget ({error.detail})"
            )
            return ApiError(429, {"code": "over_budget", "detail": f"{detail}; {_ADVICE}"})
        return error

    def explain_wait(self, wait: Json) -> str | None:
        return f"{wait['message']}; {_ADVICE}" if wait.get("cost_max_too_high") else wait.get("message")

    def completion_fields(self) -> Json:
        cost = self.actual or self.so_far() or replace(self.estimate, is_unknown=True)
        self._charges = cost.charges
        fit = present(short_term=dict(cost.short_term) or None, incomplete=cost.is_unknown or None)
        return present(cost=dict(cost.units) or None, fit=fit, usage_id=cost.usage_id)

    async def charge(self, send: SendCharge) -> None:
        """The charges may need the completion's usage ID."""
        if self._charges:
            await asyncio.gather(*(_charge(send, charge) for charge in self._charges))

    def reset(self) -> None:
        self.actual = None


async def _charge(send: SendCharge, charge: Charge) -> None:
    try:
        try:
            await send(vars(charge))
        except ApiError as error:
            if error.code != "id_conflict" or charge.if_known:
                raise
            # Another tenant started the work, and pays for it.
            await send(vars(charge) | {"if_known": True})
    except FermataError as error:
        log.warning("cannot charge a batch or background call until it is read again: %s", error)


def format_dollars(microusd: int) -> str:
    """Truncated to cents from $1, as in the cluster's messages."""
    dollars, micros = divmod(microusd, 10**6)
    decimals = f"{micros:06}"[: 2 if dollars else 6].rstrip("0")
    return f"${dollars:,}.{decimals:0<2}" if decimals else f"${dollars:,}"
