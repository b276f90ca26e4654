"""Parses rates in the CLI's syntax. The cluster checks their ranges."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from .costs import MONEY
from .strict import check_names

Rate = str | Mapping[str, Any]
Rates = Rate | Sequence[Rate]

_FIELDS = ("unit", "count", "per_seconds", "style", "burst", "period", "time_zone", "starts_on")
_NUMBER = r"\+?[0-9]+"
_GROUPED = r"[1-9][0-9]{0,2}(?:[,_][0-9]{3})+"
_DECIMALS = r"(?:\.[0-9]+)?"
_DOLLARS = rf"(?:{_GROUPED}{_DECIMALS}|[0-9]+{_DECIMALS}[kKmMBG]?)(?:usd|USD)"
_COUNT = rf"\+?(?:{_DOLLARS}|{_GROUPED}|[0-9]+(?:{_DECIMALS}[kKmMBG])?)"
_USD = ("usd", "USD")
_ZEROS = {"k": 3, "K": 3, "M": 6, "B": 9, "G": 9}
_UNITS_MS = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_DURATION = re.compile("".join(f"(?:({_NUMBER}){unit})?" for unit in _UNITS_MS))
_LENGTHS = {
    "s": 1,
    "sec": 1,
    "second": 1,
    "m": 60,
    "min": 60,
    "minute": 60,
    "h": 3600,
    "hour": 3600,
    "d": 86400,
}
_RATE = re.compile(
    rf"(?:(?P<unit>[a-z][a-z0-9_]*)=)?(?P<count>{_COUNT})(?:/| per )"
    r"(?:(?P<period>day|week|month)(?:,time_zone=(?P<time_zone>[^,]+)|,starts_on=(?P<starts_on>[0-9]+))*"
    r"|(?P<length>[^,]+)"
    rf"(?:,style=(?P<style>sliding|fixed|token[_-]bucket)|,burst=(?P<burst>{_COUNT}))*)"
)
_LIFTED = re.compile(r"(?:(?P<unit>[a-z][a-z0-9_]*)=)?none(?:/| per )(?P<length>\w+)")


def parse_duration(text: str, field: str) -> int:
    match = _DURATION.fullmatch(f"{text}s" if re.fullmatch(_NUMBER, text) else text)
    if text and match:
        total_ms = sum(int(n or 0) * ms for n, ms in zip(match.groups(), _UNITS_MS.values(), strict=True))
        if total_ms % 1000 == 0:
            return total_ms // 1000
    raise ValueError(f"{field}: expected a duration in whole seconds, such as 90s or 1h30m, got {text!r}")


def parse_rates(rates: Rates) -> list[dict[str, Any]]:
    return [_checked_rate(rate) if isinstance(rate, Mapping) else _parse_rate(rate) for rate in listed(rates)]


def lifted_rate(rate: Rate) -> str | None:
    """The cluster's name of the limit that a text such as `tokens=none/month` lifts."""
    if not (match := isinstance(rate, str) and _LIFTED.fullmatch(rate)):
        return None
    length = match["length"]
    if length not in ("day", "week", "month"):
        length = f"{_LENGTHS.get(length) or parse_duration(length, 'rate')}s"
    return f"{match['unit'] or 'requests'}/{length}"


def listed(rates: Rates) -> Sequence[Rate]:
    return [rates] if isinstance(rates, str) or not isinstance(rates, Sequence) else rates


def _checked_rate(rate: Mapping[str, Any]) -> dict[str, Any]:
    check_names("rate", rate, _FIELDS)
    return dict(rate)


def _parse_rate(text: str) -> dict[str, Any]:
    if "$" in str(text):
        raise ValueError(f"rate: write dollars without $, such as 500usd/month, got {text!r}")
    match = _RATE.fullmatch(str(text))
    if not match or any(text.count(f",{option}=") > 1 for option in _FIELDS):
        raise ValueError(
            "rate: expected [UNIT=]COUNT/DURATION[,style=…][,burst=…] or "
            "[UNIT=]COUNT/day|week|month[,time_zone=…][,starts_on=…], "
            f"such as tokens=90k/1m or 500usd/month, got {text!r}"
        )
    unit = MONEY if match["count"].endswith(_USD) else "requests"
    rate: dict[str, Any] = {"unit": unit} | {k: v for k, v in match.groupdict().items() if v}
    if unit == MONEY and match["unit"]:
        raise ValueError(f"rate: write dollars without a unit, such as 500usd/month, got {text!r}")
    if rate["unit"] != MONEY and rate.get("burst", "").endswith(_USD):
        raise ValueError(f"rate: a burst in dollars requires a rate in dollars, got {text!r}")
    rate["count"] = _parse_count(rate["count"])
    if length := rate.pop("length", None):
        rate["per_seconds"] = _LENGTHS.get(length) or parse_duration(length, "rate")
    if "starts_on" in rate:
        rate["starts_on"] = int(rate["starts_on"])
        if rate["period"] != "month" or not 1 <= rate["starts_on"] <= 31:
            raise ValueError(f"rate: starts_on requires a monthly rate and a day from 1 to 31, got {text!r}")
    if "style" in rate:
        rate["style"] = rate["style"].replace("-", "_")
    if "burst" in rate:
        rate["burst"] = _parse_count(rate["burst"])
        if rate.setdefault("style", "token_bucket") != "token_bucket":
            raise ValueError(f"rate: burst requires style=token_bucket, got {text!r}")
    return rate


def _parse_count(text: str) -> int:
    is_dollars = text.endswith(_USD)
    number = text[:-3] if is_dollars else text
    if number.endswith("m"):
        raise ValueError(f"rate: {text!r} is ambiguous, since m also means minutes; write M for millions")
    zeros = _ZEROS.get(number[-1], 0) + (6 if is_dollars else 0)
    whole, _, fraction = re.sub(r"[^0-9.]", "", text).partition(".")
    if len(fraction) > zeros:
        expected = "dollars with at most 6 decimals" if is_dollars else "a whole number"
        raise ValueError(f"rate: expected {expected}, got {text!r}")
    return int(whole + fraction.ljust(zeros, "0"))
