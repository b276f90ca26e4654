"""Checks costs, and fits a preset's cost to the units and capacity of a quota."""

import math
import operator
from collections.abc import Mapping

from ._cluster import Cluster
from ._errors import ApiError
from ._http import Call, Json, path
from ._runtime import now

COST_MAX = 10**12
# An edit of the quota takes this long to reach a preset that had to be fitted.
DEFINITION_TTL_S = 60


def checked(cost: Mapping[str, int] | None) -> dict[str, int]:
    if not isinstance(cost, Mapping | None):
        raise TypeError(f'cost: expected a mapping such as {{"tokens": 1200}}, got {cost!r}')
    for unit, amount in (cost or {}).items():
        if not hasattr(amount, "__index__") or not 0 <= amount <= COST_MAX:
            raise ValueError(f"cost of {unit}: expected an integer from 0 to 10^12, got {amount!r}")
    return {unit: operator.index(amount) for unit, amount in (cost or {}).items()}


def is_rejection(error: ApiError) -> bool:
    return error.status == 400 and (error.field or "").startswith("cost")


async def load_definition(cluster: Cluster, quota: str) -> None:
    """Reads a quota after it rejected a cost. Costs that it accepts need no such request."""
    definition = await cluster.http.send(Call("GET", path("quotas", quota)))
    cluster.definitions[quota] = (now() + DEFINITION_TTL_S, definition)


def known_definition(cluster: Cluster, quota: str) -> Json | None:
    expires_at, definition = cluster.definitions.get(quota, (0, None))
    return definition if now() < expires_at else None


def counted(cost: dict[str, int], definition: Json | None) -> dict[str, int]:
    """Drops the units that no rate counts. A window ID has a colon, and stays."""
    if definition is None:
        return cost
    units = {"requests"} | {rate["unit"] for rate in _rates(definition) + _tenant_rates(definition)}
    return {unit: amount for unit, amount in cost.items() if unit in units or ":" in unit}


def fitted(cost: dict[str, int], definition: Json | None, has_tenant: bool, priority: int) -> dict[str, int]:
    """Also lowers each amount to the most that one start may take. Settlement charges the rest."""
    if definition is None:
        return cost
    cost = counted(cost, definition)
    reserve_percent = definition.get("reserve_percent", 0) if priority < 0 else 0
    tenant_rates = _tenant_rates(definition) if has_tenant else []
    for rates, percent in ((_rates(definition), reserve_percent), (tenant_rates, 0)):
        for rate in rates:
            if rate["unit"] in cost:
                size = rate.get("burst") or rate["count"]
                capacity = max(1, size - math.ceil(size * percent / 100))
                cost[rate["unit"]] = min(cost[rate["unit"]], capacity)
    return cost


def _rates(limits: Json) -> list[Json]:
    return limits.get("rates") or []


def _tenant_rates(definition: Json) -> list[Json]:
    return _rates(definition.get("per_tenant") or {})
