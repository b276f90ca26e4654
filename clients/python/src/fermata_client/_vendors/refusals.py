"""Recognizes a vendor's refusal, and finds out how long to back off."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from .._quotas.reset_times import http_date, parse_duration, parse_number, until_reset, vendor_time
from .._quotas.vendor_rules import RULES, find
from .messages import PERMANENT, Refusal, Response

OVERLOADED = 529
# The cluster's longest backoff.
LONGEST_S = 32 * 86400
# What GitHub's manual asks for if a response names no delay.
GITHUB_DELAY_S = 60

_RULES = RULES["refusals"]


def retry_after(response: Response) -> float | None:
    """The seconds that `retry-after-ms`, `Retry-After` or the IETF `RateLimit` field asks to wait."""
    headers = response.headers
    if (milliseconds := parse_number(headers.get("retry-after-ms"))) is not None:
        return milliseconds / 1000
    if (seconds := parse_number(headers.get("retry-after"))) is not None:
        return seconds
    if (date := http_date(headers.get("retry-after", ""))) is not None:
        return max(0, date - vendor_time(headers))
    # Policy names are quoted, and may contain separators.
    policies = re.sub(r'"(?:[^"\\]|\\.)*"', "", headers.get("ratelimit", "")).split(",")
    fields = [dict(re.findall(r";\s*([rt])=(\d{1,15})", policy)) for policy in policies]
    return max((int(it["t"]) for it in fields if it.get("r") == "0" and "t" in it), default=None)


@dataclass(frozen=True)
class Verdict:
    """What a refusal is about.

    - `limit`: a limit of the account
    - `own`: only this call, its model or its tier
    - `overload`, `unavailable`: the vendor's 529, and its 503 without a delay
    - `permanent`: nothing that waiting cures
    - `pause`: a user's preset asks everyone to wait
    """

    kind: Literal["limit", "own", "overload", "unavailable", "permanent", "pause"]
    delay: float | None = None
    names_model: bool = False
    """Whether the limit is one model's, which may not be the quota's only model."""

    @property
    def is_long(self) -> bool:
        return self.kind != "pause" and (self.delay or 0) > _RULES["delay_s_max"]

    @property
    def needs_confirmation(self) -> bool:
        """One wrong header, or one model's daily limit, must not stop everyone for long."""
        return self.is_long or (self.names_model and (self.delay or 0) > _RULES["model_delay_s_max"])


def classify(refusal: Callable[[Response], Refusal], response: Response) -> Verdict | None:
    """Applies a preset's `refusal`. The built-in ones know more than they return."""
    for public, verdict in ((default_refusal, _default), (model_refusal, _model), (github_refusal, _github)):
        if refusal is public:
            return verdict(response)
    return _of_refusal(refusal(response))


def _of_refusal(refusal: Refusal) -> Verdict | None:
    if refusal is None:
        return None
    return (
        Verdict("permanent")
        if refusal == PERMANENT
        else Verdict("pause", float(min(max(0, refusal), LONGEST_S)))
    )


def _as_refusal(verdict: Verdict | None) -> Refusal:
    if verdict is None or verdict.kind == "unavailable":
        return None
    if verdict.kind == "permanent" or verdict.is_long:
        return PERMANENT
    return 1 if verdict.delay is None else verdict.delay


def default_refusal(response: Response) -> Refusal:
    """A 429, or a 503 that names a delay."""
    return _as_refusal(_default(response))


def model_refusal(response: Response) -> Refusal:
    """Also an overload. A spend limit, or a request above the whole limit, is permanent."""
    return _as_refusal(_model(response))


def github_refusal(response: Response) -> Refusal:
    return _as_refusal(_github(response))


def _default(response: Response) -> Verdict | None:
    if response.status not in (429, 503):
        return None
    if response.status == 503 and retry_after(response) is None:
        return Verdict("unavailable")
    patterns = _RULES["own_headers"].items()
    is_own = any(re.search(pattern, response.headers.get(name, "")) for name, pattern in patterns)
    return Verdict("own" if is_own else "limit", _delay(response))


def _model(response: Response) -> Verdict | None:
    if response.status not in (429, OVERLOADED):
        return _default(response)
    text = _text(response)
    if response.status == OVERLOADED:
        return Verdict("overload", _delay(response, text))
    return _of_error(text, _delay(response, text))


def _of_error(text: str, delay: float | None) -> Verdict:
    if re.search(_RULES["permanent"], text):
        return Verdict("permanent")
    names_model = bool(re.search(_RULES["model_body"], text))
    return Verdict("own" if re.search(_RULES["own_body"], text) else "limit", delay, names_model)


def _github(response: Response) -> Verdict | None:
    if response.status == 200:
        body = response.json()
        # A response with data has had its effect, so it must not be sent again.
        is_limited = "RATE_LIMITED" in find(body, ["errors.*.type"]) and not body.get("data")
    elif response.status == 403:
        # Any other 403 is a missing permission.
        is_limited = (
            response.headers.get("x-ratelimit-remaining") == "0"
            or retry_after(response) is not None
            or "rate limit" in _text(response).lower()
        )
    elif response.status == 429:
        is_limited = True
    else:
        return _default(response)
    delay = _delay(response)
    return Verdict("limit", GITHUB_DELAY_S if delay is None else delay) if is_limited else None


def stream_verdict(event: Any) -> Verdict | None:
    """A refusal that arrives as an event of a successful response."""
    errors = [error for error in find(event, ["error", "response.error"]) if error]
    if not errors and find(event, ["type"]) == ["error"]:
        errors = [event]
    if not errors:
        return None
    text = json.dumps(errors)
    if not re.search(_RULES["in_stream"], text) or re.search(_RULES["permanent"], text):
        return None
    return _of_error(text, _delay_in(text))


def _delay(response: Response, message: str = "") -> float | None:
    if (delay := retry_after(response)) is not None:
        return delay
    if (delay := _delay_in(message)) is not None:
        return delay
    delays = [reset for reset, _ in _exhausted(response.headers, _RULES["window_headers"])]
    # A bucket's reset is when it is full. Waiting for one unit, or a tenth of a minute's, is enough.
    for reset, limit in _exhausted(response.headers, _RULES["bucket_headers"]):
        delays.append(max(1, min(reset, 60) / 10, reset / limit if limit else 0))
    return max(delays, default=None)


def _exhausted(headers: Mapping[str, str], names: list[str]) -> Iterator[tuple[float, float | None]]:
    """The seconds until the reset, and the size, of each limit that has nothing left."""
    for name in names:
        remaining, reset, limit = (
            headers.get(name.replace("*", part)) for part in ("remaining", "reset", "limit")
        )
        if remaining == "0" and (seconds := until_reset(reset or "", headers)) is not None:
            yield seconds, parse_number(limit)


def _delay_in(text: str) -> float | None:
    match = re.search(_RULES["delay_in_body"], text)
    return parse_duration(match[1]) if match else None


def _text(response: Response) -> str:
    return response.body.decode(errors="replace")
