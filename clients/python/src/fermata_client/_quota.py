"""Handles of named quotas.

Methods import the meters when they need them, so that other programs start sooner and need no `requests`.
"""

from __future__ import annotations

import copy
import math
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from ._base import options as _options
from ._base.json import Json, present
from ._base.options import Options, PermitOptions, TakeOptions, Tenant, TryTakeOptions
from ._base.rates import Rates
from ._base.runtime import log
from ._base.strict import strict
from ._cluster import Cluster, declared
from ._http.call import Call, path
from ._quotas import budgets, takes, tenants
from ._quotas.permit import AsyncPermit, AsyncPermitRequest, F, Permit, PermitRequest
from ._quotas.takes import TakeResult
from ._quotas.tenants import TenantStatus
from ._vendors.options import HttpOptions

if TYPE_CHECKING:
    from collections.abc import Coroutine, Mapping, Sequence

    import httpx2
    from typing_extensions import Unpack

    from ._vendors.presets import Preset

T = TypeVar("T")


@strict
class _Quota:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._path = path("quotas", name)
        self.name = name

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.name!r})"

    def __call__(self, function: F) -> F:
        """As a decorator, runs each call of a plain, async or generator function under a permit."""
        return PermitRequest(self._cluster, Options(self.name))(function)

    def _send(self, method: str, suffix: str = "", body: Json | None = None) -> Coroutine[Any, Any, Json]:
        return self._request(Call(method, self._path + suffix, body))

    def _request(self, call: Call) -> Coroutine[Any, Any, Json]:
        # A call records its attempts, so the repeat after creating the quota gets a fresh copy.
        return declared.with_quota(
            self._cluster, self.name, lambda: self._cluster.send(copy.copy(call)), limited=False
        )

    async def _tenant(self, tenant: str) -> TenantStatus:
        return tenants.parse(await self._request(Call("GET", budgets.tenant_path(self.name, tenant))))

    async def _edit(self, call: Call) -> Json:
        result: Json = {"warnings": []} | await self._request(call)
        tenant = f", tenant {result['tenant']!r}" if result.get("tenant") else ""
        for warning in result["warnings"]:
            # Not `warn_once`, whose memory the tenants of one billing run could fill.
            log.warning("quota %r%s: %s", self.name, tenant, warning["message"])
        return result

    async def _assign(self, call: Call) -> Json:
        return {"overrides": []} | await self._edit(call)

    async def _unassign(self, tenant: str) -> None:
        url = budgets.tenant_path(self.name, tenant)
        await self._edit(Call("DELETE", url, prefer="return=representation"))

    def _backoff(self, seconds: float, tenant: str | None) -> Coroutine[Any, Any, Json]:
        if not 0 < _options.seconds("backoff", seconds) < math.inf:
            raise ValueError(f"backoff: expected more than 0 seconds, got {seconds!r}")
        return self._send("POST", "/backoff", present(for_s=math.ceil(seconds), tenant=tenant))


@strict
class Quota(_Quota):
    """A named quota. It can be shared between threads, and survives a fork."""

    def permit(self, **options: Unpack[PermitOptions]) -> PermitRequest:
        """Holds a permit for a `with` block, or for each call of a decorated function."""
        return PermitRequest(self._cluster, Options(self.name, **options))

    def acquire(self, **options: Unpack[PermitOptions]) -> Permit:
        """Waits for a permit that the caller must release."""
        return self.permit(**options)._acquire()

    def take(self, **options: Unpack[TakeOptions]) -> None:
        """Waits for the quota's rates and charges them, without a slot."""
        takes.Take(self._cluster, Options(self.name, **options)).run()

    def try_take(self, **options: Unpack[TryTakeOptions]) -> TakeResult:
        """Charges the quota's rates if they all have room now."""
        return takes.TryTake(self._cluster, Options(self.name, **options)).run()

    def charge(self, cost: Mapping[str, float] | None = None, *, tenant: Tenant = None) -> None:
        """Records usage that has already happened, even beyond the limit."""
        takes.Charge(self._cluster, Options(self.name, cost, tenant)).run()

    def get(self) -> dict[str, Any]:
        """Reads the definition and its `usage`."""
        return self._cluster.run(self._send("GET"))

    def backoff(self, seconds: float, *, tenant: str | None = None) -> None:
        """Pauses the quota, or only one tenant. A backoff that ends later stays in effect."""
        self._cluster.run(self._backoff(seconds, tenant))

    def tenant(self, tenant: str) -> TenantStatus:
        """Reads a tenant's plan, limits, what is left of them, and spending. It charges nothing."""
        return self._cluster.run(self._tenant(tenant))

    def credit(
        self,
        rate: Rates,
        *,
        tenant: str | None = None,
        note: str | None = None,
        idempotency_key: str | None = None,
    ) -> dict[str, Any]:
        """Adds to a budget for this period only, such as `"5usd/month"`. Needs a billing or admin key.

        A repeat with the same `idempotency_key` adds nothing. The result has the budgets in `rates`.
        """
        return self._cluster.run(self._edit(budgets.credit(self.name, rate, tenant, note, idempotency_key)))

    def clear_credits(self, rate: str | Sequence[str], *, tenant: str | None = None) -> dict[str, Any]:
        """Withdraws this period's credits of a budget, such as `"microusd/month"`."""
        return self._cluster.run(self._edit(budgets.clear_credits(self.name, rate, tenant)))

    def usage(self, *, month: str, by: Literal["tenant"] | None = None) -> dict[str, Any]:
        """Reads the billing month that begins in `month`, such as `"2026-11"`.

        The report has `incomplete`, a list of reasons, unless it is exact.
        """
        return self._cluster.run(self._request(budgets.usage(self.name, month, by)))

    def assign(
        self, tenant: str, plan: str | None = None, *, starts_on: int | None = None, replace: bool = False
    ) -> dict[str, Any]:
        """Sets a tenant's plan, its billing day or both. Needs a billing or admin key.

        The other keeps its value, unless `replace` removes it.
        The result's `overrides` are those that apply instead of the plan's counts.
        Its `warnings` are also logged.
        """
        call = budgets.assign(self.name, tenant, plan, starts_on, replace)
        return self._cluster.run(self._assign(call))

    def unassign(self, tenant: str) -> None:
        """Removes a tenant's plan and billing day. Needs a billing or admin key."""
        self._cluster.run(self._unassign(tenant))

    def assign_plan(self, tenant: str, plan: str) -> None:
        """Gives a tenant one of the quota's plans. Needs a billing or admin key."""
        self._cluster.run(self._assign(Call("PUT", budgets.tenant_path(self.name, tenant), {"plan": plan})))

    def unassign_plan(self, tenant: str) -> None:
        """Ends a tenant's plan, and keeps its billing day. Needs a billing or admin key."""
        self._cluster.run(self._edit(budgets.unassign_plan(self.name, tenant)))

    def transport(
        self, preset: str | Preset = "default", *, inner: Any = None, **options: Unpack[HttpOptions]
    ) -> Any:
        """A transport for a `Client` of httpx2 or httpx that takes a permit for each request.

        `inner` is the transport that sends them, from the same library as the client.
        """
        from ._vendors.limiter import Limiter
        from ._vendors.transport import Transport

        return Transport(Limiter(self._cluster, self.name, preset, options), inner)

    def http_client(
        self, preset: str | Preset = "default", *, inner: Any = None, **options: Unpack[HttpOptions]
    ) -> httpx2.Client:
        """An `httpx2.Client` that takes a permit for each request."""
        from ._vendors.sdk_clients import Client

        return Client(self.transport(preset, inner=inner, **options))

    def requests_adapter(self, preset: str | Preset = "default", **options: Unpack[HttpOptions]) -> Any:
        """An adapter for a `requests.Session` that takes a permit for each request."""
        from ._vendors.adapter import Adapter
        from ._vendors.limiter import Limiter

        return Adapter(Limiter(self._cluster, self.name, preset, options))


@strict
class AsyncQuota(_Quota):
    """A named quota for asyncio. It can be shared between event loops, and survives a fork."""

    def permit(self, **options: Unpack[PermitOptions]) -> AsyncPermitRequest:
        """Holds a permit for an `async with` block, or for each call of a decorated function."""
        return AsyncPermitRequest(self._cluster, Options(self.name, **options))

    async def acquire(self, **options: Unpack[PermitOptions]) -> AsyncPermit:
        """Waits for a permit that the caller must release."""
        return await self.permit(**options)._acquire()

    async def take(self, **options: Unpack[TakeOptions]) -> None:
        """Waits for the quota's rates and charges them, without a slot."""
        await takes.Take(self._cluster, Options(self.name, **options)).arun()

    async def try_take(self, **options: Unpack[TryTakeOptions]) -> TakeResult:
        """Charges the quota's rates if they all have room now."""
        return await takes.TryTake(self._cluster, Options(self.name, **options)).arun()

    async def charge(self, cost: Mapping[str, float] | None = None, *, tenant: Tenant = None) -> None:
        """Records usage that has already happened, even beyond the limit."""
        await takes.Charge(self._cluster, Options(self.name, cost, tenant)).arun()

    async def get(self) -> dict[str, Any]:
        """Reads the definition and its `usage`."""
        return await self._cluster.arun(self._send("GET"))

    async def backoff(self, seconds: float, *, tenant: str | None = None) -> None:
        """Pauses the quota, or only one tenant. A backoff that ends later stays in effect."""
        await self._cluster.arun(self._backoff(seconds, tenant))

    async def tenant(self, tenant: str) -> TenantStatus:
        """Reads a tenant's plan, limits, what is left of them, and spending. It charges nothing."""
        return await self._cluster.arun(self._tenant(tenant))

    async def credit(
        self,
        rate: Rates,
        *,
        tenant: str | None = None,
        note: str | None = None,
        idempotency_key: str | None = None,
    ) -> dict[str, Any]:
        """Adds to a budget for this period only, such as `"5usd/month"`. Needs a billing or admin key.

        A repeat with the same `idempotency_key` adds nothing. The result has the budgets in `rates`.
        """
        return await self._cluster.arun(
            self._edit(budgets.credit(self.name, rate, tenant, note, idempotency_key))
        )

    async def clear_credits(self, rate: str | Sequence[str], *, tenant: str | None = None) -> dict[str, Any]:
        """Withdraws this period's credits of a budget, such as `"microusd/month"`."""
        return await self._cluster.arun(self._edit(budgets.clear_credits(self.name, rate, tenant)))

    async def usage(self, *, month: str, by: Literal["tenant"] | None = None) -> dict[str, Any]:
        """Reads the billing month that begins in `month`, such as `"2026-11"`.

        The report has `incomplete`, a list of reasons, unless it is exact.
        """
        return await self._cluster.arun(self._request(budgets.usage(self.name, month, by)))

    async def assign(
        self, tenant: str, plan: str | None = None, *, starts_on: int | None = None, replace: bool = False
    ) -> dict[str, Any]:
        """Sets a tenant's plan, its billing day or both. Needs a billing or admin key.

        The other keeps its value, unless `replace` removes it.
        The result's `overrides` are those that apply instead of the plan's counts.
        Its `warnings` are also logged.
        """
        call = budgets.assign(self.name, tenant, plan, starts_on, replace)
        return await self._cluster.arun(self._assign(call))

    async def unassign(self, tenant: str) -> None:
        """Removes a tenant's plan and billing day. Needs a billing or admin key."""
        await self._cluster.arun(self._unassign(tenant))

    async def assign_plan(self, tenant: str, plan: str) -> None:
        """Gives a tenant one of the quota's plans. Needs a billing or admin key."""
        await self._cluster.arun(
            self._assign(Call("PUT", budgets.tenant_path(self.name, tenant), {"plan": plan}))
        )

    async def unassign_plan(self, tenant: str) -> None:
        """Ends a tenant's plan, and keeps its billing day. Needs a billing or admin key."""
        await self._cluster.arun(self._edit(budgets.unassign_plan(self.name, tenant)))

    def transport(
        self, preset: str | Preset = "default", *, inner: Any = None, **options: Unpack[HttpOptions]
    ) -> Any:
        """A transport for an `AsyncClient` of httpx2 or httpx that takes a permit for each request.

        `inner` is the transport that sends them, from the same library as the client.
        """
        from ._vendors.limiter import Limiter
        from ._vendors.transport import AsyncTransport

        return AsyncTransport(Limiter(self._cluster, self.name, preset, options), inner)

    def http_client(
        self, preset: str | Preset = "default", *, inner: Any = None, **options: Unpack[HttpOptions]
    ) -> httpx2.AsyncClient:
        """An `httpx2.AsyncClient` that takes a permit for each request."""
        from ._vendors.sdk_clients import AsyncClient

        return AsyncClient(self.transport(preset, inner=inner, **options))
