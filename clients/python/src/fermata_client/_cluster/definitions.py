"""Caches the definitions of quotas, and reports where a preset does not match one."""

import asyncio
import contextlib
import functools
from collections.abc import Callable

from .._base import costs
from .._base.costs import Amounts, PresetCost
from .._base.json import Json
from .._base.options import Options
from .._base.runtime import now, spawn
from .._errors import ApiError, FermataError
from .._http.call import Call, path
from .._http.retries import FAILOVER_S
from . import Cluster

# A definition that changes a preset's cost is read again after this long.
FRESH_S = 2
# Any other is read again after this long.
KEEP_S = 60


async def load(cluster: Cluster, quota: str, unavailable_timeout: float | None = None) -> Json:
    async def read(url: str) -> Json:
        return await cluster.sender.send(
            Call("GET", url, unavailable_timeout=unavailable_timeout, fail_open_quota=quota)
        )

    definition = await read(path("quotas", quota))
    ancestors = definition["ancestor_definitions"] = []
    for name in (definition.get("usage") or {}).get("ancestors", []):
        try:
            ancestors.append(await read(path("quotas", name)))
        except ApiError as error:
            # It may have been detached, and then deleted or hidden from this key.
            if error.status not in (403, 404):
                raise
    if any(map(costs.tenant_rates, costs.lineage(definition))):
        # A key that lists tenants gives the first to work without one.
        definition["has_default_tenant"] = bool((await read("/v1/session")).get("tenants"))
    for name in [name for name, (read_at, _) in cluster.definitions.items() if now() > read_at + KEEP_S]:
        del cluster.definitions[name]
    cluster.definitions[quota] = (now(), definition)
    return definition


async def adjusted(
    cluster: Cluster, quota: str, preset_cost: PresetCost, adjust: Callable[[PresetCost, Json], Amounts]
) -> Amounts:
    """Applies the quota's definition, which must be recent if it changes the cost."""
    definition = await current(cluster, quota, lambda old: adjust(preset_cost, old) != preset_cost.units)
    return preset_cost.units if definition is None else adjust(preset_cost, definition)


async def submission_cost(
    cluster: Cluster, options: Options, estimate: PresetCost, is_refit: bool
) -> Amounts:
    has_tenant, priority = options.tenant_name is not None, options.priority or 0
    fit = functools.partial(costs.fitted, has_tenant=has_tenant, priority=priority, is_refit=is_refit)
    cost = await adjusted(cluster, options.quota, estimate, fit)
    _check_units(cluster, options.quota, estimate)
    return cost


async def follows_vendor(cluster: Cluster, quota: str) -> bool:
    definition = await current(cluster, quota)
    return any(member.get("follow_vendor") for member in costs.lineage(definition or {}))


async def current(
    cluster: Cluster, quota: str, must_be_fresh: Callable[[Json], bool] = lambda _: False
) -> Json | None:
    read_at, definition = cluster.definitions.get(quota, (0, None))
    age = now() - read_at
    if definition is None or age >= KEEP_S or (age >= FRESH_S and must_be_fresh(definition)):
        if quota not in cluster.refreshes:
            cluster.refreshes[quota] = spawn(_refresh(cluster, quota))
        await asyncio.wait([cluster.refreshes[quota]])
        _, definition = cluster.definitions.get(quota, (0, definition))
    return definition


async def _refresh(cluster: Cluster, quota: str) -> None:
    try:
        # The request that follows reports any failure.
        with contextlib.suppress(FermataError):
            await load(cluster, quota, min(FAILOVER_S, cluster.config.unavailable_timeout))
    finally:
        del cluster.refreshes[quota]


def _check_units(cluster: Cluster, quota: str, estimate: PresetCost) -> None:
    """A limit that the preset cannot count must not look enforced."""
    _, definition = cluster.definitions.get(quota, (0, {}))
    # No edit removes a unit that has lost its last rate, so a warning about it would never end.
    units = costs.defined_units(definition) - {"requests"}
    if estimate.unpriced and costs.MONEY in costs.limited_units(definition):
        detail = f"quota {quota!r} counts {costs.MONEY}, but {estimate.unpriced}"
        raise ApiError(400, {"code": "no_price", "detail": detail, "field": "prices"})
    if estimate.unmetered and not units.isdisjoint(estimate.units):
        cluster.warn_once(f"quota {quota!r}: {estimate.unmetered}")
    if estimate.is_batch and not (costs.budget_units(definition) - {"requests"}).isdisjoint(estimate.units):
        cluster.warn_once(
            f"quota {quota!r}: a batch is charged only when its result is read, so it can overspend a budget"
        )
    if unfilled := sorted(units - estimate.units.keys()):
        cluster.warn_once(
            f"quota {quota!r} counts {unfilled}, but the preset estimates {sorted(estimate.units)}, so each "
            f"request costs only 1 there; give {'prices' if costs.MONEY in unfilled else 'a cost'}"
        )
