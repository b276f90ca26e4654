"""Logs why a wait lasts long. A deadlock or an exhausted budget must not look like a hung process."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field

from .._base import forks
from .._base.json import Json
from .._base.runtime import log, loop, now, spawn
from .._config import Config, QuotaKey
from .._errors import FermataError
from .._http.call import Call, path
from .._http.retries import FAILOVER_S

WARN_AFTER_S = 30
WARN_INTERVAL_S = 60
# One timer checks all waits, so that a short one costs no timer of its own.
CHECK_INTERVAL_S = 1

# The quota key of each permit that this process holds, through any client. Only the loop uses it.
held: dict[object, QuotaKey] = {}

forks.in_child(held.clear)


@dataclass(slots=True)
class _Waits:
    """One quota's waits, oldest first."""

    began_at: dict[object, float] = field(default_factory=dict)
    jobs: dict[str, None] = field(default_factory=dict)
    """Those in the cluster's queue. The others wait in this process."""


class LongWaits:
    def __init__(self, send: Callable[[Call], Awaitable[Json]], config: Config) -> None:
        self._config = config
        self._send = send
        self._quotas: dict[str, _Waits] = {}
        self._quiet_until: dict[str, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._warnings: set[asyncio.Task[None]] = set()

    def close(self) -> None:
        for warning in self._warnings:
            warning.cancel()

    def begin(self, quota: str, waiter: object) -> None:
        waits = self._quotas.get(quota) or self._quotas.setdefault(quota, _Waits())
        waits.began_at[waiter] = now()
        self._timer = self._timer or loop().call_later(CHECK_INTERVAL_S, self._check)

    def end(self, quota: str, waiter: object) -> None:
        began_at = self._quotas[quota].began_at
        del began_at[waiter]
        if not began_at:
            del self._quotas[quota]

    @contextlib.contextmanager
    def queued(self, quota: str, job: str) -> Iterator[None]:
        """Names a job that the cluster can explain."""
        jobs = self._quotas.get(quota, _Waits()).jobs
        jobs[job] = None
        try:
            yield
        finally:
            del jobs[job]

    def _check(self) -> None:
        self._timer = loop().call_later(CHECK_INTERVAL_S, self._check) if self._quotas else None
        self._quiet_until = {quota: end for quota, end in self._quiet_until.items() if end > now()}
        for quota, waits in self._quotas.items():
            waited = now() - next(iter(waits.began_at.values()))
            if waited >= WARN_AFTER_S and quota not in self._quiet_until:
                self._quiet_until[quota] = now() + WARN_INTERVAL_S
                warning = spawn(self._warn(quota, waits, waited))
                self._warnings.add(warning)
                warning.add_done_callback(self._warnings.discard)

    async def _warn(self, quota: str, waits: _Waits, waited: float) -> None:
        counts = f"waiting calls: {len(waits.began_at)}, in the cluster's queue: {len(waits.jobs)}"
        reason = "the cluster has not queued any of them yet"
        if job := next(iter(waits.jobs), None):
            try:
                why = await self._send(Call("GET", path("jobs", job, "why"), unavailable_timeout=FAILOVER_S))
                summary = why.get("summary") or f"it is now {why.get('state')}"
                reason = f"job {job}: {summary}{self._deadlock_hint(quota, why)}"
            except FermataError as error:
                reason = f"cannot explain job {job}: {error}"
        log.warning('still waiting for quota "%s" after %.0f s (%s); %s', quota, waited, counts, reason)

    def _deadlock_hint(self, quota: str, why: Json) -> str:
        needs_slot = any(gate.get("gate") == "slot" and not gate.get("open") for gate in why.get("gates", []))
        count = sum(map(self._config.quota_key(quota).matches, held.values()))
        if not (needs_slot and count):
            return ""
        return (
            f"; this process holds {count} of the quota's permits, so the call may be waiting for its own "
            "caller: finish the open stream or permit first, or raise `max`"
        )
