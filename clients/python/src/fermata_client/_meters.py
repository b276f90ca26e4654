"""Meters follow one attempt of a request, and know at each moment what it has cost."""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import _refusals
from ._costs import COST_MAX, MONEY, PresetCost, checked
from ._inputs import input_tokens
from ._messages import Cost
from ._prices import Price
from ._vendors import RULES, Vendor, count, find

Usage = Callable[[Cost, Any], Cost | None]


class Meter:
    """Counts with the functions of a user's preset. The estimate stands unless `usage` replaces it."""

    def __init__(self, estimate: Cost, usage: Usage | None) -> None:
        self.estimate = PresetCost(checked(estimate))
        self.reads_body = usage is not None
        self.refusal_delay: float | None = None
        """Set if a successful response turned out to be a refusal."""
        self._usage = usage
        self._cost: Cost = dict(estimate)

    def read(self, message: Any) -> None:
        """Gets the JSON body, or each event of a stream."""
        if self._usage:
            self._cost = self._usage(self._cost, message) or self._cost

    def result(self, status: int, is_stream: bool, is_complete: bool) -> PresetCost:
        return PresetCost(self.estimate.units | checked(self._cost))

    def refund(self, was_sent: bool) -> PresetCost:
        """The cost of a request that did no work. If sent, it still counts as a request."""
        return PresetCost(dict.fromkeys(self.estimate.units, 0) | {"requests": int(was_sent)})


@dataclass
class Tokens:
    input: int = 0
    """Without the cache's reads and writes."""
    cached_input: int = 0
    cache_write: int = 0
    output: int = 0

    def units(self) -> dict[str, int]:
        inputs = self.input + self.cached_input + self.cache_write
        return {"tokens": inputs + self.output, "input_tokens": inputs, "output_tokens": self.output}


@dataclass(frozen=True)
class Prompt:
    """What a request that runs a model tells about its cost."""

    input: int
    output_limit: int | None
    """The most that each choice may generate."""
    choices: int

    @classmethod
    def of(cls, vendor: Vendor, body: Any, generates: bool) -> "Prompt":
        limit = count(body, vendor["output_limit"]) if generates else 0
        return cls(input_tokens(body), limit, count(body, vendor["choices"]) or 1)

    def reserved(self) -> int:
        """What a limiter that reserves the output takes in advance."""
        return min(max(self.input, (self.output_limit or 0) * self.choices), COST_MAX)

    def likely(self, recent: deque[float] | None = None) -> Tokens:
        # A copy, because another thread may append.
        outputs = list(recent or [RULES["outputs"]["default_tokens"]])
        output = sum(outputs) / len(outputs)
        limit = math.inf if self.output_limit is None else self.output_limit
        return Tokens(self.input, output=min(math.ceil(min(output, limit) * self.choices), COST_MAX // 2))


NO_PROMPT = Prompt(0, 0, 1)


class TokenMeter(Meter):
    """Counts as a model's vendor does: one amount for its bill, and another for its limiter."""

    def __init__(
        self,
        vendor: Vendor,
        prompt: Prompt,
        price: Price | None,
        recent: deque[float],
        base_cost: Cost,
        user_estimate: Cost,
    ) -> None:
        """`base_cost` has the units that are not tokens, and `user_estimate` replaces the estimate."""
        super().__init__(base_cost, None)
        self.reads_body = prompt is not NO_PROMPT
        self._vendor, self._prompt, self._price, self._recent = vendor, prompt, price, recent
        self._base_cost, user_estimate = checked(base_cost), checked(user_estimate)
        self._reserved = user_estimate.get("tokens", prompt.reserved())
        self._reported: dict[str, int] = {}
        self._streamed_deltas = self._streamed_bytes = 0
        self._likely = prompt.likely(recent)
        self._base_cost |= {
            unit: amount for unit, amount in user_estimate.items() if unit not in self._likely.units()
        }
        self.estimate = PresetCost(self._cost_of(self._likely).units | user_estimate)
        if vendor["limiter"] == "reserves_output":
            self.estimate.short_term["tokens"] = self._reserved

    def read(self, message: Any) -> None:
        vendor = self._vendor
        for event in message if isinstance(message, list) else [message]:
            self.refusal_delay = _refusals.stream_delay(event) or self.refusal_delay
            for text in find(event, vendor["streamed"]):
                if isinstance(text, str) and text:
                    self._streamed_deltas += 1
                    self._streamed_bytes += len(text.encode(errors="replace"))
            # Counts are cumulative, and a later event may leave some out.
            inputs = ("input", "cache_reads", "cache_writes")
            for key, names in (("partial_usage", inputs), ("usage", (*inputs, "output", "total"))):
                for usage in find(event, vendor[key]):
                    counts = {name: count(usage, vendor[name]) for name in names}
                    self._reported |= {name: found for name, found in counts.items() if found is not None}

    def result(self, status: int, is_stream: bool, is_complete: bool) -> PresetCost:
        was_refused = self.refusal_delay is not None and not (self._streamed_deltas or self._reported)
        if status >= 300 or was_refused:
            return self._cost_of(Tokens())
        tokens = self._used(is_stream)
        # A stream that was stopped says nothing about the length of outputs.
        if self._prompt.output_limit != 0 and (is_complete or "output" in self._reported):
            self._recent.append(tokens.output / self._prompt.choices)
        return self._cost_of(tokens)

    def _used(self, is_stream: bool) -> Tokens:
        reported = self._reported
        reads, writes = reported.get("cache_reads", 0), reported.get("cache_writes", 0)
        inputs = reported.get("input", min(self._prompt.input, reported.get("total", COST_MAX)))
        if "total" in reported:
            # It includes reasoning, which some vendors leave out of the output.
            output = max(reported["total"] - inputs, reported.get("output", 0))
        elif "output" in reported:
            output = reported["output"]
        elif is_stream:
            by_size = math.ceil(self._streamed_bytes / RULES["inputs"]["bytes_per_token"])
            output = max(self._streamed_deltas, by_size)
        else:
            output = self._likely.output
        if self._vendor["input_includes_cache"]:
            inputs = max(0, inputs - reads - writes)
        return Tokens(inputs, reads, writes, output)

    def _cost_of(self, tokens: Tokens) -> PresetCost:
        preset_cost = PresetCost(self._base_cost | tokens.units())
        if self._price is not None:
            money = sum(amount * self._price[kind] for kind, amount in vars(tokens).items())
            preset_cost.units[MONEY] = math.floor(min(money + 0.5, COST_MAX))
        if self._vendor["limiter"] == "reserves_output":
            # The limiter keeps its reservation, even for a request that fails.
            preset_cost.short_term["tokens"] = max(self._reserved, preset_cost.units["tokens"])
        elif self._vendor["limiter"] == "exempts_cache_reads":
            for unit in ("tokens", "input_tokens"):
                preset_cost.short_term[unit] = preset_cost.units[unit] - tokens.cached_input
        return preset_cost
