"""Reads the times and durations in a vendor's headers."""

import contextlib
import email.utils
import math
import re
import time
from collections.abc import Mapping

from .._http.call import unix_time
from .vendor_rules import RULES

_UNITS_S = {"ms": 0.001, "h": 3600, "m": 60, "s": 1}
_DURATION = r"([0-9]+(?:\.[0-9]+)?)(ms|h|m|s)"


def until_reset(reset: str, headers: Mapping[str, str]) -> float | None:
    """Reads seconds, a duration, a Unix time in seconds or milliseconds, or an RFC 3339 time."""
    if (number := parse_number(reset)) is not None:
        if number < 1e9:
            return number
        return max(0, (number if number < 1e12 else number / 1000) - vendor_time(headers))
    with contextlib.suppress(ValueError, OverflowError):
        return max(0, unix_time(reset) - vendor_time(headers))
    return parse_duration(reset)


def vendor_time(headers: Mapping[str, str]) -> float:
    """This machine's clock is more precise than `Date`, unless it is wrong."""
    date, own = http_date(headers.get("date", "")), time.time()
    return own if date is None or abs(date - own) < RULES["windows"]["clock_skew_s_min"] else date


def http_date(text: str) -> float | None:
    with contextlib.suppress(ValueError, OverflowError):
        if date := email.utils.parsedate_tz(text):
            return email.utils.mktime_tz(date)
    return None


def parse_duration(text: str) -> float | None:
    if not re.fullmatch(f"(?:{_DURATION})+", text):
        return None
    return sum(float(number) * _UNITS_S[unit] for number, unit in re.findall(_DURATION, text))


def parse_number(text: str | None) -> float | None:
    try:
        number = float(text or "")
    except ValueError:
        return None
    return number if 0 <= number < math.inf else None
