"""Reads a vendor's rate limit headers, for quotas with `follow_vendor`."""

import math
import re
from collections.abc import Iterator, Mapping

from .._base.costs import COST_MAX
from .._base.json import Json, present
from .reset_times import until_reset
from .vendor_rules import RULES

# The cluster would reject a whole completion that exceeds these.
READINGS_MAX = 8
WINDOW_S_MAX = 7 * 86400

# The cluster then infers the window from the resets.
WINDOW_UNKNOWN = 0

_WINDOWS = RULES["windows"]
_QUOTED = r'"(?:[^"\\]|\\.)*"'

# The text of a limit's `family`, `unit`, `limit`, `remaining`, `reset` and `window`.
_Fields = dict[str, str]


def read_limits(headers: Mapping[str, str], *, is_github: bool = False) -> list[Json]:
    """The tightest limit of each unit and window. Malformed values are dropped."""
    headers = {str(name).lower(): str(value).strip() for name, value in headers.items()}
    if is_github:
        headers = {"x-ratelimit-resource": "core", **headers}
    policies = list(_policies(headers))
    tightest: dict[tuple[str, int | None], Json] = {}
    limits = [*_families(headers, policies), *policies]
    for reading in filter(None, (_parse(fields, headers) for fields in limits)):
        key = reading["unit"], reading.get("per_seconds")
        tightest[key] = min(tightest.get(key, reading), reading, key=_room)
    return list(tightest.values())[:READINGS_MAX]


def _room(reading: Json) -> int:
    return int(reading["remaining" if "remaining" in reading else "limit"])


def _families(headers: Mapping[str, str], policies: list[_Fields]) -> Iterator[_Fields]:
    """The limits that have a header for each field."""
    windows = {(policy["unit"], policy["limit"]): policy["window"] for policy in policies}
    for name, unit in RULES["readings"].items():
        if limit := headers.get(name.replace("*", "limit")):
            state = {part: headers.get(name.replace("*", part), "") for part in ("remaining", "reset")}
            window = windows.get((unit, limit)) or _stated_window(headers, name)
            yield {"family": name, "unit": unit, "limit": limit, "window": window, **state}


def _stated_window(headers: Mapping[str, str], family: str) -> str:
    stated = [headers.get(family.replace("*", part)) for part in _WINDOWS["parts"]]
    of_github = _WINDOWS["github_resources"].get(headers.get("x-ratelimit-resource"))
    texts = map(str, [*stated, _WINDOWS["by_family"].get(family), of_github])
    return next(filter(str.isdecimal, texts), "")


def _is_minute_bucket(fields: _Fields, limit: int, remaining: int | None, reset: float | None) -> bool:
    """OpenAI and Anthropic refill in a minute. Others use the same headers, but their resets do not fit."""
    if fields.get("family") not in RULES["refusals"]["bucket_headers"]:
        return False
    if remaining is None or reset is None:
        return True
    refill = _WINDOWS["bucket_s"] * max(0, limit - remaining) / limit
    # A timestamp has whole seconds.
    rounding = 1 if ":" in fields["reset"] else 0.01
    return bool(abs(reset - refill) <= refill * _WINDOWS["bucket_tolerance"] + rounding)


def _policies(headers: Mapping[str, str]) -> Iterator[_Fields]:
    """Joins the IETF fields `RateLimit-Policy` and `RateLimit` by the policy's name."""
    states = dict(_items(headers.get("ratelimit", "")))
    for name, policy in _items(headers.get("ratelimit-policy", "")):
        if policy.get("qu", "requests").strip('"') == "requests":
            state = states.get(name, {})
            yield {
                "unit": "requests",
                # Early drafts have the limit in place of a name.
                "limit": policy.get("q", name),
                "remaining": state.get("r", ""),
                "reset": state.get("t", ""),
                "window": policy.get("w", ""),
            }


def _items(field: str) -> Iterator[tuple[str, dict[str, str]]]:
    """The name and parameters of each item of a structured list."""
    for item in _split(field, ","):
        name, *parameters = _split(item, ";") or [""]
        yield name, {key: value for key, _, value in (text.partition("=") for text in parameters)}


def _split(text: str, separator: str) -> list[str]:
    return [part.strip() for part in re.findall(f'(?:{_QUOTED}|[^"{separator}])+', text)]


def _parse(fields: _Fields, headers: Mapping[str, str]) -> Json | None:
    limit, window = _integer(fields["limit"], COST_MAX), _integer(fields["window"], WINDOW_S_MAX)
    if not limit or (fields["window"] and not window):
        return None
    remaining, reset = _integer(fields["remaining"], math.inf), until_reset(fields["reset"], headers)
    if not window and _is_minute_bucket(fields, limit, remaining, reset):
        window = _WINDOWS["bucket_s"]
    if not window and (reset is None or reset > WINDOW_S_MAX):
        return None
    return present(
        unit=fields["unit"],
        limit=limit,
        remaining=None if remaining is None else min(remaining, limit),
        reset_ms=None if reset is None or reset > WINDOW_S_MAX else round(reset * 1000),
        per_seconds=window or WINDOW_UNKNOWN,
    )


def _integer(text: str, most: float) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,15}", text) and int(text) <= most else None
