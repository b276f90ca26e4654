"""Recognizes a vendor's refusal, and finds out how long to back off."""

import contextlib
import email.utils
import json
import math
import re
import time
from collections.abc import Iterator, Mapping
from typing import Any

from ._call import unix_time
from ._messages import PERMANENT, Refusal, Response
from ._vendors import RULES, find

OVERLOADED = 529

_RULES = RULES["refusals"]
_UNITS_S = {"ms": 0.001, "h": 3600, "m": 60, "s": 1}
_DURATION = r"([0-9]+(?:\.[0-9]+)?)(ms|h|m|s)"


def retry_after(response: Response) -> float | None:
    """The seconds that `retry-after-ms`, `Retry-After` or the IETF `RateLimit` field asks to wait."""
    headers = response.headers
    if (milliseconds := _number(headers.get("retry-after-ms"))) is not None:
        return milliseconds / 1000
    if (seconds := _number(headers.get("retry-after"))) is not None:
        return seconds
    if date := email.utils.parsedate_tz(headers.get("retry-after", "")):
        with contextlib.suppress(ValueError, OverflowError):
            return max(0, email.utils.mktime_tz(date) - time.time())
    # Policy names are quoted, and may contain separators.
    policies = re.sub(r'"(?:[^"\\]|\\.)*"', "", headers.get("ratelimit", "")).split(",")
    fields = [dict(re.findall(r";\s*([rt])=(\d{1,15})", policy)) for policy in policies]
    return max((int(it["t"]) for it in fields if it.get("r") == "0" and "t" in it), default=None)


def default_refusal(response: Response) -> Refusal:
    """A 429, or a 503 that names a delay."""
    is_refusal = response.status == 429 or (response.status == 503 and retry_after(response) is not None)
    return _backoff(_delay(response), 1) if is_refusal else None


def model_refusal(response: Response) -> Refusal:
    """Also an overload. A spend limit, or a request above the whole limit, is permanent."""
    if response.status not in (429, OVERLOADED):
        return default_refusal(response)
    text = _text(response)
    if response.status == 429 and re.search(_RULES["permanent"], text):
        return PERMANENT
    return _backoff(_delay(response, text), 1)


def github_refusal(response: Response) -> Refusal:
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
        return default_refusal(response)
    return _backoff(_delay(response), 60) if is_limited else None


def stream_delay(event: Any) -> float | None:
    """The backoff for a refusal that arrives as an event of a successful response."""
    errors = [error for error in find(event, ["error", "response.error"]) if error]
    if not errors and find(event, ["type"]) == ["error"]:
        errors = [event]
    if not errors:
        return None
    text = json.dumps(errors)
    if not re.search(_RULES["in_stream"], text) or re.search(_RULES["permanent"], text):
        return None
    delay = _delay_in(text) or 1
    return delay if delay <= _RULES["delay_s_max"] else None


def _backoff(delay: float | None, fallback: float) -> Refusal:
    if delay is None:
        return fallback
    # One request, or one wrong header, must not stop everyone for a day.
    return delay if delay <= _RULES["delay_s_max"] else PERMANENT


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
        if remaining == "0" and (seconds := until_reset(reset or "")) is not None:
            yield seconds, _number(limit)


def until_reset(reset: str) -> float | None:
    """Reads seconds, a duration, a Unix time in seconds or milliseconds, or an RFC 3339 time."""
    if (number := _number(reset)) is not None:
        if number < 1e9:
            return number
        return max(0, (number if number < 1e12 else number / 1000) - time.time())
    with contextlib.suppress(ValueError, OverflowError):
        return max(0, unix_time(reset) - time.time())
    return _duration(reset)


def _delay_in(text: str) -> float | None:
    match = re.search(_RULES["delay_in_body"], text)
    return _duration(match[1]) if match else None


def _duration(text: str) -> float | None:
    if not re.fullmatch(f"(?:{_DURATION})+", text):
        return None
    return sum(float(number) * _UNITS_S[unit] for number, unit in re.findall(_DURATION, text))


def _number(text: str | None) -> float | None:
    try:
        number = float(text or "")
    except ValueError:
        return None
    return number if 0 <= number < math.inf else None


def _text(response: Response) -> str:
    return response.body.decode(errors="replace")
