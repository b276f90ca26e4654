"""How vendors meter and refuse requests. Write a `Preset` for any other vendor."""

import email.utils
import json
import math
import re
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

from ._costs import COST_MAX

PERMANENT: Final = "permanent"
"""A refusal that waiting does not cure, such as a spend limit."""

Cost = Mapping[str, float]
Refusal = float | Literal["permanent"] | None


@dataclass(frozen=True)
class _Message:
    headers: Mapping[str, str]
    """Look names up in lower case."""
    body: bytes

    def json(self) -> Any:
        """The parsed body, or None if it is not JSON."""
        try:
            return json.loads(self.body)
        except (ValueError, RecursionError):
            return None


@dataclass(frozen=True)
class Request(_Message):
    """A request to the vendor. The body of a streamed upload is empty."""

    method: str
    url: str


@dataclass(frozen=True)
class Response(_Message):
    """A response from the vendor. Only errors have a body, of which this is the start."""

    status: int


def retry_after(response: Response) -> float | None:
    """The seconds that `retry-after-ms`, `Retry-After` or the IETF `RateLimit` field asks to wait."""
    headers = response.headers
    if (milliseconds := _number(headers.get("retry-after-ms"))) is not None:
        return milliseconds / 1000
    if (seconds := _number(headers.get("retry-after"))) is not None:
        return seconds
    if date := email.utils.parsedate_tz(headers.get("retry-after", "")):
        try:
            return max(0, email.utils.mktime_tz(date) - time.time())
        except (ValueError, OverflowError):
            pass
    # Policy names are quoted, and may contain separators.
    policies = re.sub(r'"(?:[^"\\]|\\.)*"', "", headers.get("ratelimit", "")).split(",")
    fields = [dict(re.findall(r";\s*([rt])=(\d{1,15})", policy)) for policy in policies]
    return max((int(it["t"]) for it in fields if it.get("r") == "0" and "t" in it), default=None)


def default_refusal(response: Response) -> Refusal:
    """A 429, or a 503 that names a delay."""
    if response.status == 429:
        return _delay(response, 1)
    return retry_after(response) if response.status == 503 else None


@dataclass(frozen=True)
class Preset:
    """What an HTTP client needs to know about a vendor. Each function is optional."""

    estimate: Callable[[Request], Cost] | None = None
    """Returns a request's cost. Units that the quota does not count are ignored."""
    refusal: Callable[[Response], Refusal] = default_refusal
    """Returns the seconds to back off, `PERMANENT`, or None if the response is no refusal."""
    usage: Callable[[Cost, Any], Cost | None] | None = None
    """Gets the cost so far, and the JSON body or each event of a stream. Returns the new cost, or None."""


def _number(text: str | None) -> float | None:
    try:
        number = float(text or "")
    except ValueError:
        return None
    return number if 0 <= number < math.inf else None


def _delay(response: Response, fallback: float) -> float:
    delay = retry_after(response)
    return fallback if delay is None else delay


def _get(value: Any, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _count(value: Any, *keys: str) -> int | None:
    value = _get(value, *keys)
    return min(value, COST_MAX) if type(value) is int and value >= 0 else None


def _input_tokens(body: Any) -> int:
    """A quarter of the UTF-8 bytes of all strings, except inline files."""
    size, values = 0, [body]
    while values:
        value = values.pop()
        if isinstance(value, str) and not value.startswith("data:"):
            size += len(value.encode(errors="replace"))
        elif isinstance(value, list):
            values += value
        elif isinstance(value, dict):
            values += (it for key, it in value.items() if key != "data" or value.get("type") != "base64")
    return math.ceil(size / 4)


def _openai_estimate(request: Request) -> Cost:
    body = request.json()
    output = max(_count(body, it) or 0 for it in ("max_tokens", "max_completion_tokens", "max_output_tokens"))
    return {"tokens": min(max(_input_tokens(body), output * (_count(body, "n") or 1)), COST_MAX)}


def _openai_refusal(response: Response) -> Refusal:
    if response.status == 429 and re.search(rb'insufficient_quota"|_spend_limit_exceeded"', response.body):
        return PERMANENT
    return default_refusal(response)


def _openai_usage(cost: Cost, data: Any) -> Cost:
    # OpenAI keeps its own estimate charged, so settling lower could overrun it.
    total = _count(data, "usage", "total_tokens") or _count(data, "response", "usage", "total_tokens")
    return {"tokens": max(cost.get("tokens", 0), total or 0)}


def _anthropic_cost(input_tokens: float, output_tokens: float) -> Cost:
    cost = {
        "tokens": input_tokens + output_tokens,
        "input_tokens": input_tokens,
        "output_tokens": output_tokens,
    }
    return {unit: min(amount, COST_MAX) for unit, amount in cost.items()}


def _anthropic_estimate(request: Request) -> Cost:
    body = request.json()
    return _anthropic_cost(_input_tokens(body), _count(body, "max_tokens") or 0)


def _anthropic_refusal(response: Response) -> Refusal:
    if response.status == 429 and b'enforced_spend_limit_reached"' in response.body:
        return PERMANENT
    return _delay(response, 1) if response.status == 529 else default_refusal(response)


class _AnthropicCost(dict[str, float]):
    """Remembers cache writes, which a later event may omit when it corrects the input."""

    cache_writes = 0


def _anthropic_usage(cost: Cost, data: Any) -> Cost | None:
    start = _get(data, "message", "usage")
    usage = start or _get(data, "usage")
    if not usage:
        return None
    uncached, writes = _count(usage, "input_tokens"), _count(usage, "cache_creation_input_tokens")
    if writes is None:
        writes = getattr(cost, "cache_writes", 0)
    # The output at the start of a stream says nothing, so an interrupted one keeps its estimate.
    output = None if start else _count(usage, "output_tokens")
    result = _AnthropicCost(
        _anthropic_cost(
            cost.get("input_tokens", 0) if uncached is None else uncached + writes,
            cost.get("output_tokens", 0) if output is None else output,
        )
    )
    result.cache_writes = writes
    return result


def _github_refusal(response: Response) -> Refusal:
    if response.status not in (403, 429):
        return default_refusal(response)
    if (delay := retry_after(response)) is not None:
        return delay
    if response.headers.get("x-ratelimit-remaining") == "0":
        reset = _number(response.headers.get("x-ratelimit-reset"))
        return 60 if reset is None else max(0, reset - time.time())
    # Any other 403 is a missing permission.
    return 60 if response.status == 429 or b"rate limit" in response.body.lower() else None


default: Final = Preset()
openai: Final = Preset(_openai_estimate, _openai_refusal, _openai_usage)
anthropic: Final = Preset(_anthropic_estimate, _anthropic_refusal, _anthropic_usage)
github: Final = Preset(refusal=_github_refusal)
