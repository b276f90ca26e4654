"""Checks costs, and fits a preset's cost to the rates of a quota and its ancestors."""

import math
import numbers
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from .._errors import ApiError
from .json import Json

COST_MAX = 10**12
# The most units and windows that one cost may name.
COST_NAMES_MAX = 16
MONEY = "microusd"
# A shorter rate stands for the vendor's limiter, and any other for a budget.
SHORT_TERM_S = 86400

Amounts = dict[str, int]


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

    def free_units(self) -> tuple[str, ...]:
        """A request does not wait behind those that need these units."""
        return tuple(unit for unit, amount in self.worst.items() if not amount)

    def at_least(self, reserved: Amounts) -> "PresetCost":
        """Raises the bill, but not the short rates of tokens, which one long maximum would block."""
        raised = {unit: amount for unit, amount in reserved.items() if amount > self.units.get(unit, 0)}
        seen = {unit: self.units.get(unit, 0) for unit in raised if unit != MONEY}
        return replace(self, units=self.units | raised, short_term=seen | self.short_term)


def rounded(amount: float) -> int:
    return math.floor(min(amount + 0.5, COST_MAX))


def checked(cost: Mapping[str, float] | None) -> Amounts:
    """Rounds fractions up."""
    if cost is None:
        return {}
    if not isinstance(cost, Mapping):
        raise TypeError(f'cost: expected a mapping such as {{"tokens": 1200}}, got {cost!r}')
    amounts = {}
    for unit, amount in cost.items():
        if not (is_number(amount) and 0 <= amount <= COST_MAX):
            raise ValueError(f"cost of {unit}: expected a number from 0 to 10^12, got {amount!r}")
        amounts[unit] = math.ceil(amount)
    return amounts


def is_number(value: object) -> bool:
    return type(value) is int or (isinstance(value, numbers.Real) and not isinstance(value, bool))


def is_rejection(error: ApiError) -> bool:
    return error.status == 400 and (error.field or "").startswith("cost")


def counted(preset_cost: PresetCost, definition: Json) -> Amounts:
    """Drops the units that the quota rejects, and gives each short rate its amount by window ID."""
    known = accepted_units(definition) | {"requests"}
    cost = {unit: amount for unit, amount in preset_cost.units.items() if unit in known or ":" in unit}
    for window, rate, _ in _windows(definition):
        amount = preset_cost.short_term.get(rate["unit"])
        is_short = rate.get("per_seconds", SHORT_TERM_S) < SHORT_TERM_S
        if window and is_short and amount is not None and amount != cost.get(rate["unit"]):
            cost[window] = amount
    return cost


def fitted(
    preset_cost: PresetCost, definition: Json, has_tenant: bool, priority: int, is_refit: bool
) -> Amounts:
    """Also lowers each amount to the most that one start may take. Settlement charges the rest."""
    cost = counted(preset_cost, definition)
    # The cluster reserves the worst case only in budgets, but any other rate of money tracks the bill too.
    others = [rate for rate in _all_rates(definition) if rate["unit"] == MONEY and not rate.get("period")]
    smallest = min((rate.get("burst") or rate["count"] for rate in others), default=0)
    if cost.get(MONEY, 0) < (worst := preset_cost.stated_worst.get(MONEY, 0)) <= smallest:
        cost[MONEY] = worst
    rates = [(window, rate, reserve if priority < 0 else 0) for window, rate, reserve in _windows(definition)]
    if has_tenant or definition.get("has_default_tenant"):
        # Only the cluster knows a tenant's plan, so the smallest is assumed once it has rejected the cost.
        quotas = [quota for quota in lineage(definition) if is_refit or not quota.get("plans")]
        rates += [("", rate, 0) for quota in quotas for rate in tenant_rates(quota)]
    for window, rate, percent in rates:
        if (name := window if window in cost else rate["unit"]) in cost:
            size = rate.get("burst") or rate["count"]
            cost[name] = min(cost[name], max(1, size - math.ceil(size * percent / 100)))
    return cost


def refunded(preset_cost: PresetCost, definition: Json) -> Amounts:
    """Includes the units that a submission did not name, which cost 1 each."""
    # A quota can accept more units than one cost may name, so those with a limit come first.
    names = [*preset_cost.units, *sorted(limited_units(definition)), *sorted(accepted_units(definition))]
    return dict.fromkeys(list(dict.fromkeys(names))[:COST_NAMES_MAX], 0)


def accepted_units(definition: Json) -> set[str]:
    """Includes the units whose last rate was removed."""
    return defined_units(definition).union((definition.get("usage") or {}).get("units", []))


def defined_units(definition: Json) -> set[str]:
    return limited_units(definition).union(*(quota.get("units", []) for quota in lineage(definition)))


def limited_units(definition: Json) -> set[str]:
    return {rate["unit"] for rate in _all_rates(definition)}


def budget_units(definition: Json) -> set[str]:
    return {rate["unit"] for rate in _all_rates(definition) if rate.get("period")}


def _all_rates(definition: Json) -> list[Json]:
    return [rate for quota in lineage(definition) for rate in _rates(quota) + tenant_rates(quota)]


def lineage(definition: Json) -> list[Json]:
    """The quota and its ancestors, all of which a start must pass."""
    return [definition, *definition.get("ancestor_definitions", [])]


def tenant_rates(quota: Json) -> list[Json]:
    plans = [quota.get("per_tenant") or {}, *quota.get("plans", {}).values()]
    return [rate for plan in plans for rate in _rates(plan)]


def _rates(limits: Json) -> list[Json]:
    return limits.get("rates") or []


def _windows(definition: Json) -> Iterator[tuple[str, Json, int]]:
    """Each shared rate, with the ID of its window and its quota's reserve."""
    for quota in lineage(definition):
        ids = iter([usage["window"] for usage in _rates(quota.get("usage") or {})])
        for rate in _rates(quota):
            yield next(ids, ""), rate, quota.get("reserve_percent", 0)
