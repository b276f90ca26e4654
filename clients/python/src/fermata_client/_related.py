"""Decides whether a permit may borrow the slot of another quota's permit."""

import asyncio
import contextlib

from . import _costs, _declared, _definitions
from ._call import Json
from ._cluster import Cluster
from ._errors import FermataError
from ._retries import FAILOVER_S
from ._runtime import now, spawn

# Even a permit that may not wait gets this long to read the definitions.
LOOKUP_MIN_S = 0.5


async def lending_quotas(cluster: Cluster, quota: str, outer: set[str], deadline: float) -> set[str]:
    """Those of the `outer` quotas whose permits count against every concurrency limit of `quota`."""
    lookup = spawn(_look_up(cluster, quota, outer))
    try:
        await asyncio.wait([lookup], timeout=max(LOOKUP_MIN_S, deadline - now()))
        return lookup.result() if lookup.done() else set()
    finally:
        lookup.cancel()


async def _look_up(cluster: Cluster, quota: str, outer: set[str]) -> set[str]:
    definition = await _definitions.current(cluster, quota)
    if definition is None and quota in cluster.declared:
        # The launch reports any failure.
        with contextlib.suppress(FermataError):
            definition = await _declared.with_quota(
                cluster, quota, lambda: _definitions.load(cluster, quota, FAILOVER_S)
            )
    needed, lending = _limited(definition), set()
    for name in outer if needed else ():
        missing = needed - _limited(await _definitions.current(cluster, name))
        if not missing:
            lending.add(name)
        elif missing != needed:
            cluster.warn_once(
                f'a permit of quota "{quota}" inside one of "{name}" can deadlock: both need a slot of '
                f'"{min(needed - missing)}", and the `max` of "{min(missing)}" prevents borrowing; take '
                f'the outer permit from "{quota}", release it first, or remove that `max`'
            )
    return lending


def _limited(definition: Json | None) -> set[str]:
    """The quotas of a lineage that have a concurrency limit."""
    return {
        quota["name"]
        for quota in _costs.lineage(definition or {})
        for limits in (quota, quota.get("per_tenant") or {}, *quota.get("plans", {}).values())
        if limits.get("max") is not None
    }
