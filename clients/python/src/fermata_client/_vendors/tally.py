"""Collects the usage that one response of a model states."""

import re
from dataclasses import replace
from typing import Any

from .._quotas.vendor_rules import RULES, Vendor, count, find, text, total
from .options import ModelUsage

KINDS = ("input", "cached_input", "cache_write", "output")

_INPUT_FIELDS = ("input", "tool_input", "cache_reads", "cache_writes")
_FIELDS = (*_INPUT_FIELDS, "output", "total")
_COST, _IMAGE_TOOL = RULES["result"]["cost"], RULES["result"]["image_tool"]

UNMEASURED_IMAGES = "image_generations"
"""The detail that counts a tool's images if the response does not state their tokens."""


def units_of(*parts: ModelUsage) -> dict[str, int]:
    inputs = round(sum(part.input + part.cached_input + part.cache_write for part in parts))
    outputs = round(sum(part.output for part in parts))
    return {"tokens": inputs + outputs, "input_tokens": inputs, "output_tokens": outputs}


def special_tier(names: list[Any]) -> str | None:
    prefix = RULES["prices"]["tier_prefix"]
    tiers = (re.sub(prefix, "", name.lower()) for name in names if isinstance(name, str))
    return next((tier for tier in tiers if tier not in RULES["prices"]["standard_tiers"]), None)


class Tally:
    def __init__(self, vendor: Vendor) -> None:
        self.counts: dict[str, int] = {}
        self.model: str | None = None
        self.stated_microusd: float | None = None
        self._vendor = vendor
        self._image_usage: Any = None
        self._image_model: str | None = None
        self._details: dict[str, float] = {}
        self._tiers: list[Any] = []
        self._iterations: list[Any] = []

    def read(self, event: Any) -> None:
        """Gets the body or each event. Counts are cumulative, and a later event may leave some out."""
        vendor = self._vendor
        # A stream names its model long before its usage.
        self.model = self.model or text(event, RULES["result"]["model"])
        for key, fields in (("partial_usage", _INPUT_FIELDS), ("usage", _FIELDS)):
            for usage in filter(None, find(event, vendor[key])):
                self._note(usage, fields)
                self.model = text(event, RULES["result"]["model"]) or self.model
                self._tiers = [
                    it for it in find([usage, event], RULES["result"]["tier"]) if it
                ] or self._tiers
                for name, paths in vendor["tool_calls"].items():
                    if calls := find(event, paths):
                        self._details[name] = len(calls)
                self._note_cost(usage)
                self._note_images(event)

    def _note_cost(self, usage: Any) -> None:
        if any(type(it) in (int, float) and it >= 0 for it in find(usage, _COST["dollars"])):
            # With the caller's own vendor key, OpenRouter's cost is only its fee.
            upstream = _COST["own_key_dollars"] if True in find(usage, _COST["has_own_key"]) else []
            self.stated_microusd = total(usage, _COST["dollars"] + upstream) * 10**6

    def _note_images(self, event: Any) -> None:
        usages = [it for it in find(event, _IMAGE_TOOL["usage"]) if count(it, self._vendor["output"])]
        if usages:
            self._image_usage, self._image_model = usages[0], text(event, _IMAGE_TOOL["model"])
        elif calls := find(event, _IMAGE_TOOL["calls"]):
            self._details[UNMEASURED_IMAGES] = len(calls)

    def _note(self, usage: Any, fields: tuple[str, ...]) -> None:
        for name in fields:
            if (found := count(usage, self._vendor[name])) is not None:
                self.counts[name] = found
        for name, paths in self._vendor["details"].items():
            if amount := total(usage, paths):
                self._details[name] = amount
        self._iterations = find(usage, ["iterations.*"]) or self._iterations

    def parts(self, assumed: ModelUsage) -> list[ModelUsage]:
        """The usage of each run of a model. `assumed` fills in what the response has not stated."""
        rest = self._top_level(assumed)
        parts = []
        for iteration in self._iterations:
            tally = Tally(self._vendor)
            tally._note(iteration, _FIELDS)
            model = text(iteration, ["model"])
            name = model if model and model != self.model else rest.model
            parts.append(tally._top_level(replace(rest, model=name, input=0, cached_input=0, output=0)))
            if text(iteration, ["type"]) in RULES["result"]["iterations_in_total"]:
                rest = _without(rest, parts[-1])
        return [*parts, rest]

    def tool_parts(self, call: ModelUsage, requested_model: str | None = None) -> list[ModelUsage]:
        """The usage of the image tool, which runs another model and is not part of the response's total."""
        if not self._image_usage:
            return []
        tally = Tally(self._vendor)
        tally._note(self._image_usage, _FIELDS)
        tally._details.setdefault("output_image_tokens", tally.counts["output"])
        model = self._image_model or requested_model or _IMAGE_TOOL["default_model"]
        return [tally._top_level(ModelUsage(model=model, host=call.host, is_batch=call.is_batch))]

    def _top_level(self, assumed: ModelUsage) -> ModelUsage:
        counts = self.counts
        reads: float = counts.get("cache_reads", 0)
        writes = counts.get("cache_writes", 0)
        inputs: float
        if "input" in counts:
            cached = reads + writes if self._vendor["input_includes_cache"] else 0
            inputs = max(0, counts["input"] - cached) + counts.get("tool_input", 0)
        elif "total" in counts:
            inputs = max(0, min(assumed.input + assumed.cached_input, counts["total"]) - reads - writes)
        else:
            inputs, reads = assumed.input, reads or assumed.cached_input
        output = counts.get("output", assumed.output)
        if "total" in counts:
            # It includes reasoning, which some vendors leave out of the output.
            output = max(counts["total"] - inputs - reads - writes, counts.get("output", 0))
        return replace(
            assumed,
            input=inputs,
            cached_input=reads,
            cache_write=writes,
            output=output,
            details=dict(self._details),
            service_tier=special_tier(self._tiers) if self._tiers else assumed.service_tier,
        )


def _without(whole: ModelUsage, part: ModelUsage) -> ModelUsage:
    tokens: dict[str, Any] = {kind: max(0, getattr(whole, kind) - getattr(part, kind)) for kind in KINDS}
    details = {name: max(0, amount - part.details.get(name, 0)) for name, amount in whole.details.items()}
    return replace(whole, details=details, **tokens)
