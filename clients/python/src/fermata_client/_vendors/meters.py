"""Meters follow one attempt of a request, and know at each moment what it has cost."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from .._base.costs import MONEY, Amounts, checked, rounded
from .._quotas.vendor_rules import RULES, Vendor, find
from . import aliases, refusals
from .estimates import NO_PROMPT, History, Prompt
from .messages import Cost
from .metered_cost import Charge, PresetCost
from .options import ModelUsage
from .prices import Pricer
from .tally import Tally, units_of

Usage = Callable[[Cost, Any], Cost | None]


class Meter:
    """Counts with the functions of a user's preset. The estimate stands unless `usage` replaces it."""

    skims = False
    """Whether it needs only the fields that vendors.json names."""
    reads_lines = False
    """Whether the body is JSON Lines, whatever its content type."""
    is_deferred = False
    """Whether its result has usage IDs, which must be reported even if the body is left open."""

    def __init__(self, estimate: Cost, usage: Usage | None) -> None:
        self.estimate = PresetCost(checked(estimate))
        self.reads_body = usage is not None
        self.refusal: refusals.Verdict | None = None
        """Set if a successful response turned out to be a refusal."""
        self._usage = usage
        self._cost: Cost = dict(estimate)
        self._is_broken = False

    def read(self, message: Any) -> None:
        """Gets the JSON body, or each event of a stream."""
        if self._usage:
            self._cost = self._usage(self._cost, message) or self._cost

    def note_break(self) -> None:
        """The body timed out or failed. Unlike a caller's stop, that may not have ended the work."""
        self._is_broken = True

    def result(self, status: int, is_stream: bool, is_complete: bool) -> PresetCost:
        return PresetCost(self.estimate.units | checked(self._cost))

    def unanswered(self, waited: float) -> PresetCost:
        """The cost of a request that got no response in this many seconds, but may have done its work."""
        return self.estimate

    def refund(self, was_sent: bool) -> PresetCost:
        """The cost of a request that did no work. If sent, it still counts as a request."""
        return PresetCost(dict.fromkeys(self.estimate.units, 0) | {"requests": int(was_sent)})


@dataclass(frozen=True)
class Billing:
    """How one request's usage is read and priced."""

    vendor: Vendor
    pricer: Pricer | None
    call: ModelUsage
    """The request's model, host and tier, without tokens."""


class TokenMeter(Meter):
    """Counts as a model's vendor does: one amount for its bill, and another for its limiter."""

    skims = True

    def __init__(
        self, billing: Billing, prompt: Prompt, history: History, base_cost: Cost, user_estimate: Cost
    ) -> None:
        """`base_cost` has the units that are not tokens, and `user_estimate` replaces the estimate."""
        super().__init__(base_cost, None)
        self.reads_body = prompt is not NO_PROMPT
        self._vendor, self._pricer, self._call = billing.vendor, billing.pricer, billing.call
        self._prompt, self._history = prompt, history
        own = self._user_estimate = checked(user_estimate)
        self._base_cost = checked(base_cost) | own
        self._reserved = own.get("tokens", prompt.reserved())
        self._tally = Tally(billing.vendor)
        self._charges: list[Charge] = []
        self._streamed_deltas = self._streamed_bytes = 0
        self._likely = history.likely(prompt, billing.call)
        # Read before the price, because another thread's trial call may end in between.
        is_untried = self._pricer is not None and self._pricer.is_untried(billing.call)
        microusd = self._pricer.expected(self._likely) if self._pricer and self.reads_body else 0
        likely = self._cost_of([self._likely], microusd)
        self.estimate = PresetCost(likely.units | own, likely.short_term | own)
        if self._vendor["limiter"] == "reserves_output":
            self.estimate.short_term["tokens"] = self._reserved
        if self._pricer and microusd is None:
            self.estimate.unpriced = self._pricer.no_price_message(billing.call)
            self.estimate.untried = aliases.key_of(billing.call) if is_untried else None

    def reserve_worst_case(self) -> None:
        self.estimate.worst = self._worst(self._history)
        if self._prompt.output_limit:
            self.estimate.stated_worst = self._worst(History())

    def _worst(self, history: History) -> Amounts:
        cases = history.worst(self._prompt, self._call)
        worst = units_of(cases[0])
        if pricer := self._pricer:
            worst[MONEY] = pricer.highest(cases) or 0
        # 0 would let the call pass a spent budget.
        return {unit: amount for unit, amount in worst.items() if amount and unit not in self._user_estimate}

    def read(self, message: Any) -> None:
        vendor = self._vendor
        for event in message if isinstance(message, list) else [message]:
            self.refusal = refusals.stream_verdict(event) or self.refusal
            for text in find(event, vendor["streamed"]):
                if isinstance(text, str) and text:
                    self._streamed_deltas += 1
                    self._streamed_bytes += len(text.encode(errors="replace"))
            had_model = self._tally.model is not None
            self._tally.read(event)
            if self.estimate.untried and not had_model:
                self._learn_early()

    def _learn_early(self) -> None:
        """Other calls need not wait for the end of a stream whose model has a price."""
        pricer, model = self._pricer, self._tally.model
        if pricer and model and pricer.microusd(replace(self._likely, model=model)) is not None:
            pricer.learn(self._call, model, is_final=True)

    def result(self, status: int, is_stream: bool, is_complete: bool) -> PresetCost:
        if 300 <= status < 400:
            # The request that follows a redirect pays for the tokens.
            return PresetCost(self._cost_of([], 0).units)
        counts = self._tally.counts
        was_refused = self.refusal is not None and not (self._streamed_deltas or counts)
        if status >= 400 or was_refused or not self.reads_body:
            return self._cost_of([], 0)
        model, other_name = self._call.model, self._tally.model
        if other_name and self._pricer and self._pricer.is_auto:
            # The request may name an alias or a deployment, which only the user's own prices know.
            model, other_name = other_name, model
        by_size = math.ceil(self._streamed_bytes / RULES["inputs"]["bytes_per_token"])
        output = max(self._streamed_deltas, by_size) if is_stream else self._likely.output
        parts = self._tally.parts(replace(self._likely, model=model, output=output))
        states_output = bool(counts.keys() & {"output", "total"})
        # A stream that was stopped says nothing about the length of outputs.
        if self._prompt.output_limit != 0 and ((is_stream and is_complete) or states_output):
            self._history.add_output(self._prompt, parts)
        if "input" in counts:
            self._history.add_input(self._prompt, parts)
        tools = self._tally.tool_parts(self._call, self._prompt.image_model)
        if self._pricer:
            # An SDK may close a stream after its usage, without reading to the end.
            is_final = is_complete or (states_output and not self._is_broken)
            self._pricer.learn(self._call, self._tally.model, self._tally.stated_microusd, is_final=is_final)
        cost = self._cost_of(parts, self._billed(parts, tools, other_name))
        # A tool's model has its own limiter.
        if tools:
            cost.short_term = units_of(*parts) | cost.short_term
            cost.units |= units_of(*parts, *tools)
        # Until its first output, a model may reason for any time without a sign.
        was_stopped = self._streamed_deltas > 0 and not self._is_broken
        cost.is_unknown = not (is_complete or states_output or was_stopped)
        return self._with_trials(cost)

    def _with_trials(self, cost: PresetCost) -> PresetCost:
        """A trial reserves no money, so one with unknown usage pays its worst case once it has a price."""
        if not (pricer := self._pricer):
            return cost
        is_open_trial = self.estimate.untried and not self._charges and MONEY not in self._user_estimate
        if cost.is_unknown and is_open_trial:
            cases = self._history.worst(self._prompt, self._call) if self.estimate.worst else [self._likely]
            if (microusd := pricer.highest(cases)) is None:
                self._charges.append(pricer.postpone(self._call, cases))
            else:
                cost = replace(cost, units=cost.units | {MONEY: max(microusd, cost.units.get(MONEY, 0))})
        self._charges += pricer.charge_postponed(self._call)
        return replace(cost, charges=self._charges)

    def _billed(self, parts: list[ModelUsage], tools: list[ModelUsage], other_name: str | None) -> float:
        if not (pricer := self._pricer):
            return 0
        stated = self._tally.stated_microusd
        if pricer.is_auto and stated is not None:
            return stated
        return sum(pricer.billed(part, other_name) for part in parts) + sum(map(pricer.billed, tools))

    def unanswered(self, waited: float) -> PresetCost:
        if self._pricer and self.reads_body:
            self._pricer.learn(self._call, is_final=False)
        # The calls that time out are the long ones, so the mean output is too little.
        output = self._prompt.output(math.floor(waited) * RULES["outputs"]["tokens_per_s"])
        cost = self.estimate
        if self._prompt.output_limit and output > self._likely.output and not self._user_estimate:
            usage = replace(self._likely, output=output)
            cost = self._cost_of([usage], self._pricer.expected(usage) if self._pricer else 0)
        return self._with_trials(replace(cost, is_unknown=True))

    def _cost_of(self, parts: list[ModelUsage], microusd: float | None) -> PresetCost:
        preset_cost = PresetCost(self._base_cost | units_of(*parts))
        if self._pricer:
            preset_cost.units[MONEY] = rounded(microusd or 0)
        if self._vendor["limiter"] == "reserves_output":
            # The limiter keeps its reservation, even for a request that fails.
            preset_cost.short_term["tokens"] = max(self._reserved, preset_cost.units["tokens"])
        elif self._vendor["limiter"] == "exempts_cache_reads":
            preset_cost.short_term = units_of(*(replace(part, cached_input=0) for part in parts))
        return preset_cost
