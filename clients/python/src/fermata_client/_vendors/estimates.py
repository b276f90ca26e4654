"""Predicts a call's likely and worst usage from its request and from the model's recent calls."""

import math
from collections import deque
from dataclasses import dataclass, replace
from typing import Any

from .._base.costs import COST_MAX
from .._quotas.vendor_rules import RULES, Vendor, count, find, text
from .inputs import input_tokens
from .options import ModelUsage
from .tally import special_tier, units_of

_RULES = RULES["estimates"]


@dataclass(frozen=True)
class Prompt:
    """What a request that runs a model tells about its cost."""

    input: int
    output_limit: int | None
    """The most that each choice may generate."""
    choices: int
    may_write_cache: bool = False
    service_tier: str | None = None
    details: tuple[str, ...] = ()
    """The kinds of tokens with a price of their own that it asks for."""
    image_model: str | None = None
    """The model that it names for the image tool."""

    @classmethod
    def of(cls, vendor: Vendor, body: Any, generates: bool, header_tier: str | None = None) -> "Prompt":
        return cls(
            input_tokens(body),
            count(body, vendor["output_limit"]) if generates else 0,
            count(body, vendor["choices"]) or 1,
            vendor["always_writes_cache"] or any(find(body, _RULES["cache_request"])),
            special_tier([*find(body, _RULES["tier_request"]), header_tier]),
            tuple(name for name, paths in _RULES["detail_requests"].items() if any(find(body, paths))),
            text(body, RULES["result"]["image_tool"]["model"]),
        )

    def reserved(self) -> int:
        """What a limiter that reserves the output takes in advance."""
        return min(max(self.input, (self.output_limit or 0) * self.choices), COST_MAX)

    def output(self, each_choice: float) -> int:
        limit = math.inf if self.output_limit is None else self.output_limit
        return min(math.ceil(min(each_choice, limit) * self.choices), COST_MAX // 2)


NO_PROMPT = Prompt(0, 0, 1)


@dataclass(frozen=True)
class _Sample:
    prompt: Prompt
    input: int
    cached_share: float

    def resembles(self, prompt: Prompt) -> bool:
        smaller, larger = sorted((prompt.input, self.prompt.input))
        is_near = larger <= smaller * float(_RULES["similar_size_ratio"])
        return is_near and prompt.may_write_cache == self.prompt.may_write_cache

    def corrected(self, estimate: int) -> float:
        """Applies this call's error to another estimate."""
        own = self.prompt.input
        # Dense text grows with the prompt. Overhead and stored context, which explain other errors, do not.
        is_proportional = own >= _RULES["ratio_tokens_min"] and self.input <= own * _RULES["ratio_max"]
        return estimate * self.input / own if is_proportional else estimate + self.input - own


class History:
    """One model's recent calls. Readers copy the deques, because another thread may append."""

    def __init__(self) -> None:
        self._outputs: deque[float] = deque(maxlen=RULES["outputs"]["recent"])
        self._inputs: deque[_Sample] = deque(maxlen=RULES["outputs"]["recent"])

    def add_output(self, prompt: Prompt, parts: list[ModelUsage]) -> None:
        self._outputs.append(units_of(*parts)["output_tokens"] / prompt.choices)

    def add_input(self, prompt: Prompt, parts: list[ModelUsage]) -> None:
        if tokens := units_of(*parts)["input_tokens"]:
            self._inputs.append(_Sample(prompt, tokens, sum(part.cached_input for part in parts) / tokens))

    def likely(self, prompt: Prompt, call: ModelUsage) -> ModelUsage:
        outputs = self._recent_outputs()
        similar = [sample for sample in list(self._inputs) if sample.resembles(prompt)]
        shares = [sample.cached_share for sample in similar[-_RULES["cached_share_calls"] :]] or [0]
        cached = math.floor(prompt.input * sum(shares) / len(shares))
        output = prompt.output(sum(outputs) / len(outputs))
        return replace(call, input=prompt.input - cached, cached_input=cached, output=output)

    def worst(self, prompt: Prompt, call: ModelUsage) -> list[ModelUsage]:
        """The ways in which the most tokens may be billed. Only the prices tell which costs most."""
        largest = max([prompt.input, *(sample.corrected(prompt.input) for sample in list(self._inputs))])
        inputs = math.ceil(largest * (100 + _RULES["margin_percent"]) / 100) + _RULES["margin_tokens"]
        output = prompt.output(prompt.output_limit or max(self._recent_outputs()))

        def case(kind: str) -> ModelUsage:
            amounts = {kind: inputs, "output": output}
            details = {name: amounts[it] for name in prompt.details for it in amounts if name.startswith(it)}
            return replace(call, details=details, **amounts)

        return [case("input"), case("cache_write")] if prompt.may_write_cache else [case("input")]

    def _recent_outputs(self) -> list[float]:
        return list(self._outputs) or [RULES["outputs"]["default_tokens"]]
