"""Sends the limits that the code declares to the cluster, before their quota is used."""

import asyncio
import copy
import math
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

from .._base.json import Json
from .._base.runtime import now, spawn
from .._errors import ApiError, FermataError, Unavailable
from .._http.call import RESPONSE_TIMEOUT_S, Call, path
from .._http.retries import FAILOVER_S
from .._http.sender import Sender

T = TypeVar("T")
Use = Callable[[], Coroutine[Any, Any, T]]

# How long uses fail with a rejection before the declaration is sent again.
REJECTION_S = 2
# How many of a quota's declarations are remembered. Sending one again changes nothing.
KNOWN_MAX = 100


@dataclass(slots=True)
class _Quota:
    latest: Json
    known: set[str] = field(default_factory=set)
    """The `repr` of each declaration."""
    unsent: dict[str, Json] = field(default_factory=dict)
    epoch: int | None = None
    """That of the cluster that has accepted the latest declaration."""
    stored_at: float = -math.inf
    sending: asyncio.Task[FermataError | None] | None = None
    rejected: str | None = None
    retry_at: float = -math.inf

    def is_stored(self, epoch: int) -> bool:
        return self.epoch == epoch and not self.unsent


class Declarations:
    """Callers' threads add declarations, and the loop sends them."""

    def __init__(self) -> None:
        self._quotas: dict[str, _Quota] = {}

    def __contains__(self, quota: str) -> bool:
        return quota in self._quotas

    def latest(self) -> dict[str, Json]:
        return {name: quota.latest for name, quota in list(self._quotas.items())}

    def add(self, name: str, limits: Json) -> None:
        quota, key = self._quotas.setdefault(name, _Quota(limits)), repr(limits)
        quota.latest = limits
        if key in quota.known:
            return
        if rejected := quota.rejected:
            # The code has replaced it, so it must not fail the uses for ever.
            quota.unsent.pop(rejected, None)
            quota.known.discard(rejected)
        if len(quota.known) >= KNOWN_MAX:
            quota.known.clear()
        quota.unsent[key], quota.retry_at = limits, -math.inf
        quota.known.add(key)

    def supersede(self, name: str, epoch: int) -> None:
        """After a definition, an earlier declaration must not lower what that has raised."""
        if quota := self._quotas.get(name):
            quota.unsent.clear()
            quota.epoch, quota.stored_at, quota.retry_at = epoch, now(), -math.inf

    def reset(self) -> None:
        """For another cluster or process, which gets the latest declarations again."""
        for name, quota in list(self._quotas.items()):
            self._quotas[name] = _Quota(quota.latest, {repr(quota.latest), *quota.unsent}, dict(quota.unsent))

    def tasks(self) -> list[asyncio.Task[Any]]:
        return [quota.sending for quota in list(self._quotas.values()) if quota.sending]

    def is_stored(self, name: str, epoch: int) -> bool:
        return name not in self._quotas or all(it.is_stored(epoch) for _, it in self.lineage(name, set()))

    def lineage(self, name: str, visited: set[str]) -> Iterator[tuple[str, _Quota]]:
        """The declared parents first, because they may never be used directly."""
        if name not in visited and (quota := self._quotas.get(name)):
            visited.add(name)
            for parent in quota.latest.get("parents", ()):
                yield from self.lineage(parent, visited)
            yield name, quota


class Client(Protocol):
    """What sending declarations needs of the `Cluster` that keeps them."""

    declared: Declarations
    sender: Sender

    def warn_once(self, message: str) -> None: ...


def with_quota(
    cluster: Client, quota: str, use: Use[T], deadline: float = math.inf, limited: bool = True
) -> Coroutine[Any, Any, T]:
    """Runs an operation once the declarations of its quota are stored.

    One that is not `limited` also works with a key that may not declare. A billing key spends nothing,
    and a charge must count usage that has already happened.
    """
    return _with_quota(cluster, quota, use, deadline, limited) if quota in cluster.declared else use()


async def _with_quota(cluster: Client, quota: str, use: Use[T], deadline: float, limited: bool) -> T:
    try:
        await store(cluster, quota, deadline)
    except ApiError as error:
        if limited or error.status != 403:
            raise
    began = now()
    try:
        return await use()
    except ApiError as error:
        if error.code != "unknown_pool":
            raise
    for _, each in cluster.declared.lineage(quota, set()):
        # A concurrent caller may have created it again already.
        if each.stored_at <= began:
            each.epoch = None
    await store(cluster, quota, deadline)
    return await use()


async def store(cluster: Client, name: str, deadline: float = math.inf) -> None:
    for each, quota in cluster.declared.lineage(name, set()):
        while not quota.is_stored(cluster.sender.epoch):
            if not quota.sending or (quota.sending.done() and now() >= quota.retry_at):
                quota.sending = spawn(_send(cluster, each, quota))
            sending = quota.sending
            # As for any call, even a short timeout leaves time to give up on one node and ask another.
            left = max(deadline - now(), RESPONSE_TIMEOUT_S + FAILOVER_S)
            # Unlike awaiting the task, this lets one caller leave without cancelling it for the others.
            await asyncio.wait([sending], timeout=left if left < math.inf else None)
            if not sending.done():
                raise Unavailable(f"the call's timeout ended before the cluster had stored quota {each!r}")
            if error := sending.result():
                raise copy.copy(error)


async def _send(cluster: Client, name: str, quota: _Quota) -> FermataError | None:
    for key, limits in list(quota.unsent.items()) or [(repr(quota.latest), quota.latest)]:
        call = Call("POST", path("quotas", name, "declare"), limits, fail_open_quota=name)
        try:
            log_warnings(cluster, name, await cluster.sender.send(call))
        except ApiError as error:
            if (error.status, error.field) != (403, "quota"):
                quota.rejected, quota.retry_at = key, now() + REJECTION_S
                return error
            # The key is bound to other quotas, such as a child of this one, whose uses must go on.
            cluster.warn_once(f"quota {name!r}: its declared limits are not checked: {error.detail}")
        except FermataError as error:
            return error
        quota.unsent.pop(key, None)
    quota.epoch, quota.stored_at, quota.rejected = cluster.sender.epoch, now(), None
    return None


def log_warnings(cluster: Client, quota: str, stored: Json) -> None:
    for warning in (stored.get("usage") or {}).get("warnings", []):
        cluster.warn_once(f"quota {quota!r}: {warning['message']}")
