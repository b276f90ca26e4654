"""Quotas that the code declares: created if they are missing, and never overwritten."""

from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from ._call import Call, Json, error_of, path
from ._cluster import Cluster
from ._errors import ApiError, FermataError

T = TypeVar("T")


def with_quota(
    cluster: Cluster, quota: str, use: Callable[[], Coroutine[Any, Any, T]]
) -> Coroutine[Any, Any, T]:
    """Runs an operation, and repeats it after creating its quota."""
    return _with_quota(cluster, quota, use) if quota in cluster.declared else use()


async def _with_quota(cluster: Cluster, quota: str, use: Callable[[], Coroutine[Any, Any, T]]) -> T:
    if quota not in cluster.compared:
        cluster.compared.add(quota)
        cluster.clean_up(f"read quota {quota!r}", _compare(cluster, quota))
    try:
        return await use()
    except ApiError as error:
        if error.code != "unknown_pool":
            raise
    await _create(cluster, quota, set())
    return await use()


async def _create(cluster: Cluster, quota: str, visited: set[str]) -> None:
    visited.add(quota)
    # A declared parent may never be used directly.
    for parent in cluster.declared[quota].get("parents", []):
        if parent in cluster.declared and parent not in visited:
            await _create(cluster, parent, visited)
    # Revision 0 only matches a quota that does not exist.
    create = Call("PUT", path("quotas", quota), cluster.declared[quota] | {"revision": 0})
    status, body = await cluster.sender.request(create)
    if status >= 300 and status != 412:
        body["detail"] = f"quota {quota!r} does not exist, and cannot be created: {body.get('detail')}"
        raise error_of(status, body)
    log_warnings(cluster, quota, body)


def log_warnings(cluster: Cluster, quota: str, stored: Json) -> None:
    for warning in (stored.get("usage") or {}).get("warnings", []):
        cluster.warn_once(f"quota {quota!r}: {warning['message']}")


async def _compare(cluster: Cluster, quota: str) -> None:
    try:
        stored = await cluster.sender.send(Call("GET", path("quotas", quota), fail_open_quota=quota))
    except FermataError:
        # The operation reports it, and the next one compares.
        cluster.compared.discard(quota)
        return
    if fields := _differences(cluster.declared[quota], stored):
        cluster.warn_once(
            f"quota {quota!r} is stored with a different {' and '.join(fields)} than the code declares; the "
            "stored limits apply, and `fermata quota set` changes them"
        )


def _differences(declared: Json, stored: Json) -> list[str]:
    names = ["max", *(name for name in ("queue", "reserve_percent", "follow_vendor") if name in declared)]
    fields = [name for name in names if declared.get(name) != stored.get(name)]
    rates, stored_rates = declared.get("rates") or [], stored.get("rates") or []
    stored_rates = [{"starts_on": 1} | rate for rate in stored_rates]
    # The cluster adds defaults to each rate.
    are_stored = all(any(rate.items() <= other.items() for other in stored_rates) for rate in rates)
    if len(rates) != len(stored_rates) or not are_stored:
        fields.append("rate")
    tenants = [limits.get("per_tenant") or {} for limits in (declared, stored)]
    if any(tenants) and _differences(*tenants):
        fields.append("per_tenant")
    for name in ("parents", "units"):
        if name in declared and set(declared[name]) != set(stored.get(name, [])):
            fields.append(name)
    if "plans" in declared and not _are_same_plans(declared["plans"], stored.get("plans", {})):
        fields.append("plans")
    return fields


def _are_same_plans(declared: Json, stored: Json) -> bool:
    return declared.keys() == stored.keys() and all(
        plan.get("weight", 1) == stored[name].get("weight", 1) and not _differences(plan, stored[name])
        for name, plan in declared.items()
    )
