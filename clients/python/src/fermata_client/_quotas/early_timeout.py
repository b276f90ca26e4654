"""Ends a wait early if a rate or backoff will outlast its timeout."""

import asyncio
import contextlib

from .._base.costs import Amounts
from .._base.json import Json
from .._base.runtime import now
from .._base.wording import format_amount, rate_name
from .._cluster import Cluster
from .._errors import FermataError, QuotaTimeout
from .._http.call import Call, path, unix_time
from .._http.watch import Report
from .reservation import ADVICE

# Most waits end before the first check, and thus need no request.
FIRST_CHECK_S = 0.25
CHECK_PAUSE_MAX_S = 30
# Running work may settle at any moment, and leave too little.
SETTLEMENT_PAUSE_S = 2


class EarlyTimeout:
    def __init__(self, cluster: Cluster, deadline: float) -> None:
        self._cluster, self._deadline = cluster, deadline
        self._awaited_gate: str | None = None

    async def watch(self, job: str, cost_max: Amounts, report: Report) -> None:
        """Runs until it is cancelled, or fails the report."""
        pause = FIRST_CHECK_S
        while not report.done():
            await asyncio.sleep(pause)
            # The watch reports an outage.
            with contextlib.suppress(FermataError):
                why = await self._cluster.sender.send(Call("GET", path("jobs", job, "why")))
                if (error := self._check(why, cost_max)) and not report.done():
                    report.set_exception(error)
            pause = min(pause * 4, SETTLEMENT_PAUSE_S if self._awaited_gate else CHECK_PAUSE_MAX_S)

    def explained(self, error: QuotaTimeout) -> QuotaTimeout:
        """The cluster's delay is the end of the period, although running work may make room far sooner."""
        if not self._awaited_gate:
            return error
        message = f"running calls have reserved the rest of {self._awaited_gate}, and did not end in time"
        return type(error)(message, SETTLEMENT_PAUSE_S)

    def _check(self, why: Json, cost_max: Amounts) -> QuotaTimeout | None:
        if not why.get("times_out_at"):
            return None
        closed = [gate for gate in why.get("gates", []) if not gate["open"]]
        self._awaited_gate = next((rate_name(gate) for gate in closed if gate.get("awaits_settlement")), None)
        if not (
            gates := [gate for gate in closed if gate.get("opens_at") and not gate.get("awaits_settlement")]
        ):
            return None
        gate = max(gates, key=lambda gate: unix_time(gate["opens_at"]))
        # Both times are the cluster's, so this machine's clock does not matter.
        if (late := unix_time(gate["opens_at"]) - unix_time(why["times_out_at"])) <= 0:
            return None
        self._awaited_gate = None
        message = f"{_obstacle(why, gate)} until {gate['opens_at']}, which is after the timeout"
        has_rest = gate.get("period") and gate.get("window", {}).get("count", 0) < gate.get("max", 0)
        if has_rest and not gate.get("backoff_until") and (worst := cost_max.get(gate.get("unit"))):
            amount = format_amount(worst, gate["unit"])
            message += f"; the call's worst case of {amount} exceeds what is left; {ADVICE}"
        return QuotaTimeout(message, max(0, self._deadline - now()) + late)


def _obstacle(why: Json, gate: Json) -> str:
    # With several closed rates, the cause may be about one that opens in time.
    closed_rates = [each for each in why["gates"] if each.get("gate") == "rate" and not each["open"]]
    if (cause := why.get("cause")) and len(closed_rates) == 1:
        return f"{cause['message']}; the call cannot start"
    backs_off = gate.get("backoff_until") == gate["opens_at"]
    return f"{rate_name(gate)} {'backs off' if backs_off else 'has no room'}"
