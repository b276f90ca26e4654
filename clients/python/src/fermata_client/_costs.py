"""Checks costs, and fits a preset's cost to the units and capacity of a quota."""

import asyncio
import contextlib
import math
import numbers
from collections.abc import Callable, Mapping

from ._call import Call, Json, path
from ._cluster import Cluster
from ._errors import ApiError, FermataError
from ._retries import FAILOVER_S
from ._runtime import log, now, spawn

COST_MAX = 10**12
# An edit of the quota takes this long to reach a preset that had to be fitted.
DEFINITION_TTL_S = 2

Amounts = dict[str, int]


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


async def load_definition(cluster: Cluster, quota: str, patience: float | None = None) -> Json:
    """Reads a quota after it rejected a cost. Costs that it accepts need no such request."""

    async def read(url: str) -> Json:
        return await cluster.sender.send(Call("GET", url, unavailable_timeout=patience, may_fail_open=True))

    definition = await read(path("quotas", quota))
    if _tenant_rates(definition):
        # A key that lists tenants gives the first to work without one.
        definition["has_default_tenant"] = bool((await read("/v1/session")).get("tenants"))
    cluster.definitions[quota] = (now() + DEFINITION_TTL_S, definition)
    return definition


async def adjusted(
    cluster: Cluster, quota: str, cost: Amounts, adjust: Callable[[Amounts, Json], Amounts]
) -> Amounts:
    """Applies the known definition, which must be recent if it drops or caps a unit."""
    if quota not in cluster.definitions:
        return cost
    expires_at, definition = cluster.definitions[quota]
    if now() >= expires_at and adjust(cost, definition) != cost:
        if quota not in cluster.refreshes:
            cluster.refreshes[quota] = spawn(_refresh(cluster, quota))
        await asyncio.wait([cluster.refreshes[quota]])
        _, definition = cluster.definitions[quota]
    units = _units(definition) - {"requests"}
    if units and cost.keys() - {"requests"} and units.isdisjoint(cost) and quota not in cluster.mismatched:
        cluster.mismatched.add(quota)
        message = "quota %r counts %s, but the preset estimates %s, so those rates miss the real cost"
        log.warning(message, quota, sorted(units), sorted(cost))
    return adjust(cost, definition)


async def _refresh(cluster: Cluster, quota: str) -> None:
    try:
        # The request that follows reports any failure.
        with contextlib.suppress(FermataError):
            await load_definition(cluster, quota, min(FAILOVER_S, cluster.config.unavailable_timeout))
    finally:
        del cluster.refreshes[quota]


def counted(cost: Amounts, definition: Json) -> Amounts:
    """Drops the units that no rate counts. A window ID has a colon, and stays."""
    units = _units(definition) | {"requests"}
    return {unit: amount for unit, amount in cost.items() if unit in units or ":" in unit}


def fitted(cost: Amounts, definition: Json, has_tenant: bool, priority: int) -> Amounts:
    """Also lowers each amount to the most that one start may take. Settlement charges the rest."""
    cost = counted(cost, definition)
    reserve_percent = definition.get("reserve_percent", 0) if priority < 0 else 0
    tenant_rates = _tenant_rates(definition) if has_tenant or definition.get("has_default_tenant") else []
    for rates, percent in ((_rates(definition), reserve_percent), (tenant_rates, 0)):
        for rate in rates:
            if rate["unit"] in cost:
                size = rate.get("burst") or rate["count"]
                capacity = max(1, size - math.ceil(size * percent / 100))
                cost[rate["unit"]] = min(cost[rate["unit"]], capacity)
    return cost


def _units(definition: Json) -> set[str]:
    return {rate["unit"] for rate in _rates(definition) + _tenant_rates(definition)}


def _rates(limits: Json) -> list[Json]:
    return limits.get("rates") or []


def _tenant_rates(definition: Json) -> list[Json]:
    return _rates(definition.get("per_tenant") or {})
