"""Meters of batches and background calls, whose usage arrives in a later request, in any process.

The cluster keeps a total for each usage ID, so reading a result twice or in part is safe.
"""

import contextlib
import hashlib
import re
import time
from collections import Counter, OrderedDict
from dataclasses import dataclass, replace
from typing import Any

from .._base.costs import MONEY, rounded
from .._http.call import unix_time
from .._quotas.vendor_rules import RULES, count, find, text
from .metered_cost import Charge, PresetCost
from .meters import Billing, Meter, TokenMeter
from .options import ModelUsage
from .tally import KINDS, Tally, units_of

_RULES = RULES["deferred"]
# How many batches' output files are remembered, and how many items of a list are charged.
FILES_MAX = 10_000
LIST_ITEMS_MAX = 1000


def usage_id(host: str, vendor_id: str) -> str:
    # Gemini has "batches/ID" in bodies.
    return hashlib.sha256(f"{host} {vendor_id.rpartition('/')[2]}".encode(errors="replace")).hexdigest()[:32]


@dataclass(frozen=True)
class _Batch:
    usage_id: str
    if_known: bool
    model: str = ""


# The lines of an output file do not name their batch.
_batches_by_file: OrderedDict[str, _Batch] = OrderedDict()


class _Total:
    def __init__(self, billing: Billing, call: ModelUsage) -> None:
        self._billing, self._call = billing, call
        self._tokens = Counter(units_of())
        self._microusd = 0.0

    def add_results(self, results: list[Any]) -> None:
        for result in results:
            tally = Tally(self._billing.vendor)
            tally.read(result)
            self.add(tally)

    def add(self, tally: Tally, calls: int = 1) -> None:
        if not any(tally.counts.values()):
            return
        for part in tally.parts(replace(self._call, model=tally.model or self._call.model)):
            self._tokens.update(units_of(part))
            if pricer := self._billing.pricer:
                # The sum of many calls would get the price of a long context.
                details = {name: amount / calls for name, amount in part.details.items()}
                mean = replace(part, details=details, **{kind: getattr(part, kind) / calls for kind in KINDS})
                self._microusd += calls * pricer.billed(mean, self._call.model)
        for part in tally.tool_parts(self._call):
            self._tokens.update(units_of(part))
            if pricer := self._billing.pricer:
                self._microusd += pricer.billed(part)

    def charges(self, id: str, if_known: bool) -> list[Charge]:
        # Only a background call has an estimate to return.
        if self._call.is_batch and not self._tokens["tokens"]:
            return []
        cost = {**self._tokens, **({MONEY: self._microusd} if self._billing.pricer else {})}
        return [Charge(id, {unit: rounded(amount) for unit, amount in cost.items()}, if_known)]


class _Work:
    """One batch or background call, as its object or its events describe it."""

    def __init__(self, billing: Billing, id: str | None = None) -> None:
        self.id = id
        self._billing = billing
        self._tally = Tally(billing.vendor)
        self._final: Any = None

    def read(self, message: Any) -> None:
        self.id = self.id or text(message, _RULES["id"])
        self._tally.read(message)
        if re.search(_RULES["final_status"], text(message, _RULES["status"]) or ""):
            self._final = message

    def has_ended(self) -> bool:
        return self._final is not None

    def ran_in_foreground(self) -> bool:
        return False in find(self._final, _RULES["background"])

    def charges(self, if_known: bool) -> list[Charge]:
        """Nothing until the work has ended, because a charge also ends the reservation."""
        final, call = self._final, self._billing.call
        age = _age(final)
        # The cluster may have forgotten that it has charged older work.
        if not (final and self.id) or self.ran_in_foreground() or (age or 0) > _RULES["age_s_max"]:
            return []
        is_deferred = call.is_batch or True in find(final, _RULES["background"])
        if_known = if_known or not is_deferred or age is None
        id = usage_id(call.host, self.id)
        model = call.model or (text(final, RULES["result"]["model"]) or "").removeprefix("models/")
        if file := text(final, _RULES["output_file"]):
            _batches_by_file[usage_id(call.host, file)] = _Batch(id, age is None, model)
            if len(_batches_by_file) > FILES_MAX:
                _batches_by_file.popitem(last=False)
        total = _Total(self._billing, replace(call, model=model))
        total.add(self._tally, count(final, _RULES["calls"]) or 1)
        total.add_results(find(final, _RULES["inline_results"]))
        return total.charges(id, if_known)


def _age(work: Any) -> float | None:
    for created in find(work, _RULES["created"]):
        with contextlib.suppress(ValueError, TypeError, OverflowError):
            # Python 3.10 cannot parse nanoseconds.
            at = unix_time(re.sub(r"\.\d+", "", created)) if isinstance(created, str) else float(created)
            return time.time() - at
    return None


class _DeferredMeter(Meter):
    """Adds to the meter of the request itself."""

    skims = True
    is_deferred = True

    def __init__(self, own: TokenMeter) -> None:
        super().__init__({}, None)
        self.estimate, self.reads_body = own.estimate, True
        self._own = own

    def note_break(self) -> None:
        self._own.note_break()

    def unanswered(self, waited: float) -> PresetCost:
        return self._own.unanswered(waited)

    def result(self, status: int, is_stream: bool, is_complete: bool) -> PresetCost:
        cost = self._own.result(status, is_stream, is_complete)
        return self._extended(cost) if status < 300 else cost

    def _extended(self, cost: PresetCost) -> PresetCost:
        raise NotImplementedError


class StartMeter(_DeferredMeter):
    """Starts work, and leaves its estimate with the cluster under the vendor's ID."""

    def __init__(self, own: TokenMeter, billing: Billing) -> None:
        super().__init__(own)
        self._work, self._host = _Work(billing), billing.call.host

    def read(self, message: Any) -> None:
        if self._own.reads_body:
            self._own.read(message)
            self.refusal = self._own.refusal
        self._work.read(message)

    def _extended(self, cost: PresetCost) -> PresetCost:
        if not self._work.id or self._work.ran_in_foreground():
            return cost
        id = usage_id(self._host, self._work.id)
        # Its own result is charged under that ID, even if it is a trial.
        charges = [it for it in cost.charges if it.if_known] + self._work.charges(if_known=True)
        # Stopping the stream does not stop the work.
        return replace(cost if self._work.has_ended() else self.estimate, usage_id=id, charges=charges)


class _ObjectMeter(_DeferredMeter):
    def __init__(self, own: TokenMeter, work: _Work) -> None:
        super().__init__(own)
        self._work = work

    def read(self, message: Any) -> None:
        self._work.read(message)

    def _extended(self, cost: PresetCost) -> PresetCost:
        return replace(cost, charges=self._work.charges(if_known=False))


class _DeletionMeter(_DeferredMeter):
    """Ends the reservation of a result that nobody can read any more. Its estimate stays charged."""

    def __init__(self, own: TokenMeter, id: str) -> None:
        super().__init__(own)
        self._charge = Charge(id, {}, if_known=True)

    def _extended(self, cost: PresetCost) -> PresetCost:
        return replace(cost, charges=[self._charge])


class _ListMeter(_DeferredMeter):
    def __init__(self, own: TokenMeter, billing: Billing) -> None:
        super().__init__(own)
        self._billing = billing
        self._charges: list[Charge] = []

    def read(self, message: Any) -> None:
        for item in find(message, _RULES["list_items"])[: LIST_ITEMS_MAX - len(self._charges)]:
            work = _Work(self._billing)
            work.read(item)
            # A list also has the batches of the account's other applications.
            self._charges += work.charges(if_known=True)

    def _extended(self, cost: PresetCost) -> PresetCost:
        return replace(cost, charges=self._charges)


class _LinesMeter(_DeferredMeter):
    reads_lines = True

    def __init__(self, own: TokenMeter, billing: Billing, batch: _Batch) -> None:
        super().__init__(own)
        self._batch = batch
        self._total = _Total(billing, replace(billing.call, model=batch.model))
        self._paths = billing.vendor["result_in_line"]

    def read(self, message: Any) -> None:
        self._total.add_results(find(message, self._paths))

    def _extended(self, cost: PresetCost) -> PresetCost:
        return replace(cost, charges=self._total.charges(self._batch.usage_id, self._batch.if_known))


def reader(own: TokenMeter, billing: Billing, method: str, path: str) -> Meter:
    """The meter of a request that runs no model, but whose response may state the usage of earlier work."""
    for kind, pattern in billing.vendor["reads"].items():
        if not (match := re.search(pattern, path)):
            continue
        billing = replace(billing, call=replace(billing.call, is_batch=kind != "background"))
        if kind == "list":
            return _ListMeter(own, billing)
        if kind == "background" and method == "DELETE":
            return _DeletionMeter(own, usage_id(billing.call.host, match[1]))
        if kind in ("background", "batch"):
            return _ObjectMeter(own, _Work(billing, match[1]))
        id = usage_id(billing.call.host, match[1])
        if batch := _Batch(id, if_known=False) if kind == "results" else _batches_by_file.get(id):
            return _LinesMeter(own, billing, batch)
    return own
