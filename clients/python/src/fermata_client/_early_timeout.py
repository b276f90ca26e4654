"""Ends a wait early if a rate or backoff will outlast its timeout."""

import asyncio
import contextlib

from ._call import Call, Json, path, unix_time
from ._cluster import Cluster
from ._errors import FermataError, QuotaTimeout
from ._runtime import now
from ._watch import Report

# Most waits end before the first check, and thus need no request.
FIRST_CHECK_S = 0.25
CHECK_PAUSE_MAX_S = 30


async def fail_if_too_late(cluster: Cluster, job: str, deadline: float, report: Report) -> None:
    """Runs until it is cancelled, or fails the report."""
    pause = FIRST_CHECK_S
    while not report.done():
        await asyncio.sleep(pause)
        pause = min(pause * 4, CHECK_PAUSE_MAX_S)
        # The watch reports an outage.
        with contextlib.suppress(FermataError):
            why = await cluster.sender.send(Call("GET", path("jobs", job, "why")))
            if (error := _timeout(why, deadline - now())) and not report.done():
                report.set_exception(error)


def _timeout(why: Json, left: float) -> QuotaTimeout | None:
    gates = [gate for gate in why.get("gates", []) if not gate["open"] and gate.get("opens_at")]
    if not (gates and why.get("times_out_at")):
        return None
    gate = max(gates, key=lambda gate: unix_time(gate["opens_at"]))
    # Both times are the cluster's, so this machine's clock does not matter.
    late = unix_time(gate["opens_at"]) - unix_time(why["times_out_at"])
    message = f"{gate.get('id')} has no room until {gate['opens_at']}, which is after the timeout"
    return QuotaTimeout(message, max(0, left) + late) if late > 0 else None
