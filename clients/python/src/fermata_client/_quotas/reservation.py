"""Chooses a submission's `cost_max`: the worst case for budgets, and 0 for what the call cannot spend."""

from .._base import costs
from .._base.costs import Amounts, PresetCost
from .._base.wording import format_amount
from .._cluster import Cluster
from .._errors import ApiError

ADVICE = "lower the request's maximum output, or pass reserve_max=False"


class Reservation:
    def __init__(self, cluster: Cluster, quota: str, estimate: PresetCost) -> None:
        self._cluster, self._quota = cluster, quota
        self._worst, self._stated = dict(estimate.worst), estimate.stated_worst
        self.cost_max: Amounts = {}
        """That of the last submission."""
        self.held: Amounts = {}
        """The worst case that the last submission holds, in budgets or in other rates of money."""

    def choose(self, cost: Amounts) -> Amounts:
        self.cost_max = {}
        _, definition = self._cluster.definitions.get(self._quota, (0, {}))
        budgets, limited = costs.budget_units(definition), costs.limited_units(definition)
        for unit, amount in self._worst.items():
            is_free = unit in limited and amount == cost.get(unit) == 0
            if is_free or (unit in budgets and amount > cost.get(unit, 0)):
                self.cost_max[unit] = amount
        self.held = {unit: amount for unit, amount in cost.items() if unit == costs.MONEY} | self.cost_max
        return self.cost_max

    def lower(self, error: ApiError) -> bool:
        """Returns whether to submit again. Only the cluster knows a budget's plan, credits and override."""
        field, _, unit = (error.field or "").partition(".")
        if field != "cost_max" or unit not in self._worst:
            return False
        rejected, stated = self._worst.pop(unit), self._stated.get(unit)
        if stated is None:
            return True
        if stated < rejected:
            self._worst[unit] = stated
        elif unit == costs.MONEY:
            worst = format_amount(stated, unit)
            detail = f"the call's worst case of {worst} exceeds a whole budget ({error.detail})"
            raise ApiError(429, {"code": "over_budget", "detail": f"{detail}; {ADVICE}"})
        else:
            self._cluster.warn_once(
                f"quota {self._quota!r}: a call's worst case exceeds a whole budget of {unit}, "
                f"so only its estimate is reserved; {ADVICE}"
            )
        return True
