"""Collects the usage that one response of a model states."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from ._strict import strict
from ._vendors import RULES, Vendor, count, find, text, total

KINDS = ("input", "cached_input", "cache_write", "output")

_INPUT_FIELDS = ("input", "tool_input", "cache_reads", "cache_writes")
_FIELDS = (*_INPUT_FIELDS, "output", "total")


@strict
@dataclass(frozen=True, kw_only=True)
class ModelUsage:
    """What one call of a model has used, or may use. A function in `prices` returns its dollars."""

    model: str = ""
    host: str = ""
    """The vendor's host and port."""
    input: float = 0
    """Tokens, without the cache's reads and writes."""
    cached_input: float = 0
    cache_write: float = 0
    output: float = 0
    """Tokens, including reasoning."""
    details: Mapping[str, float] = field(default_factory=dict)
    """Counts such as `web_searches`, and parts of the tokens above such as `input_audio_tokens`."""
    service_tier: str | None = None
    """None for the standard tier."""
    is_batch: bool = False


def units_of(*parts: ModelUsage) -> dict[str, int]:
    inputs = round(sum(part.input + part.cached_input + part.cache_write for part in parts))
    outputs = round(sum(part.output for part in parts))
    return {"tokens": inputs + outputs, "input_tokens": inputs, "output_tokens": outputs}


def special_tier(names: list[Any]) -> str | None:
    tiers = (name.lower() for name in names if isinstance(name, str))
    return next((tier for tier in tiers if tier not in RULES["prices"]["standard_tiers"]), None)


class Tally:
    def __init__(self, vendor: Vendor) -> None:
        self.counts: dict[str, int] = {}
        self.model: str | None = None
        self._vendor = vendor
        self._details: dict[str, float] = {}
        self._tiers: list[Any] = []
        self._iterations: list[Any] = []

    def read(self, event: Any) -> None:
        """Gets the body or each event. Counts are cumulative, and a later event may leave some out."""
        vendor = self._vendor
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
