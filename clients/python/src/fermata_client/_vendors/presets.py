"""How vendors meter and refuse requests. `fermata_client.presets` exports these."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from .._base.strict import strict
from .._quotas.vendor_rules import RULES, Vendor, count, find
from .estimates import History, Prompt
from .messages import Cost, Refusal, Request, Response
from .options import ModelUsage
from .refusals import default_refusal, github_refusal, model_refusal
from .tally import units_of


@strict
@dataclass(frozen=True)
class Preset:
    """What an HTTP client needs to know about a vendor. Each function is optional."""

    estimate: Callable[[Request], Cost] | None = None
    """Returns a request's cost. Units that the quota does not count are ignored."""
    refusal: Callable[[Response], Refusal] = default_refusal
    """Returns the seconds to back off, `PERMANENT`, or None if the response is no refusal."""
    usage: Callable[[Cost, Any], Cost | None] | None = None
    """Gets the cost so far, and the JSON body or each event of a stream. Returns the new cost, or None."""


# Users' presets may call these functions, which return what the vendor's limiter counts. `Limiter` does not
# call them: it recognizes them and uses a `TokenMeter`, which also counts the bill.


@dataclass(frozen=True, eq=False)
class _Estimate:
    vendor: Vendor

    def __call__(self, request: Request) -> Cost:
        prompt = Prompt.of(self.vendor, request.json(), generates=True)
        if self.vendor["limiter"] == "reserves_output":
            return {"tokens": prompt.reserved()}
        likely = History().likely(prompt, ModelUsage())
        return units_of(likely if prompt.output_limit else ModelUsage(input=prompt.input))


class _CostSoFar(dict[str, float]):
    """Remembers cache writes, which a later event may omit when it corrects the input."""

    cache_writes = 0


@dataclass(frozen=True, eq=False)
class _Usage:
    vendor: Vendor

    def __call__(self, cost: Cost, data: Any) -> Cost | None:
        vendor = self.vendor
        final = next(filter(None, find(data, vendor["usage"])), None)
        if vendor["limiter"] == "reserves_output":
            return {"tokens": max(cost.get("tokens", 0), count(final, vendor["total"]) or 0)}
        if not (usage := final or next(iter(find(data, vendor["partial_usage"])), None)):
            return None
        uncached, writes = count(usage, vendor["input"]), count(usage, vendor["cache_writes"])
        writes = getattr(cost, "cache_writes", 0) if writes is None else writes
        inputs = cost.get("input_tokens", 0) if uncached is None else uncached + writes
        output = count(final, vendor["output"])
        outputs = cost.get("output_tokens", 0) if output is None else output
        result = _CostSoFar(tokens=inputs + outputs, input_tokens=inputs, output_tokens=outputs)
        result.cache_writes = writes
        return result


def _model_preset(name: str) -> Preset:
    return Preset(_Estimate(RULES["vendors"][name]), model_refusal, _Usage(RULES["vendors"][name]))


default: Final = Preset()
openai: Final = _model_preset("openai")
anthropic: Final = _model_preset("anthropic")
gemini: Final = _model_preset("gemini")
github: Final = Preset(refusal=github_refusal)
