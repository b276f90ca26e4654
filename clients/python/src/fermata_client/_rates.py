"""Parses rates in the CLI's syntax. The cluster checks their ranges."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

Rate = str | Mapping[str, Any]
Rates = Rate | Sequence[Rate]

_DURATION = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s?)?")
_RATE = re.compile(r"(?:(\w+)=)?(\d+)/(\w+)((?:,(?:style=\w+|burst=\d+|time_zone=[^,]+))*)")


def parse_duration(text: str, field: str) -> int:
    match = _DURATION.fullmatch(text)
    if not match:
        raise ValueError(f"{field}: expected a duration such as 90s or 1h30m, got {text!r}")
    return sum(
        int(count or 0) * unit for count, unit in zip(match.groups(), (86400, 3600, 60, 1), strict=True)
    )


def parse_rates(rates: Rates) -> list[dict[str, Any]]:
    if isinstance(rates, str | Mapping):
        rates = [rates]
    return [_parse_rate(rate) if isinstance(rate, str) else dict(rate) for rate in rates]


def _parse_rate(text: str) -> dict[str, Any]:
    match = _RATE.fullmatch(text)
    if not match:
        raise ValueError(
            "rate: expected [UNIT=]COUNT/LENGTH[,style=…][,burst=…][,time_zone=…], "
            f"such as 500/1m or tokens=50000000/month, got {text!r}"
        )
    unit, count, length, options = match.groups()
    rate: dict[str, Any] = {"unit": unit or "requests", "count": int(count)}
    if length in ("day", "week", "month"):
        rate["period"] = length
    else:
        rate["per_seconds"] = parse_duration(length, "rate")
    rate.update(re.findall(r",(\w+)=([^,]+)", options))
    if "burst" in rate:
        rate["burst"] = int(rate["burst"])
        rate.setdefault("style", "token_bucket")
    return rate
