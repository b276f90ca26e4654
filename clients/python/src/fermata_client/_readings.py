"""Reads a vendor's rate limit headers, for quotas with `follow_vendor`."""

import math
import re
from collections.abc import Iterator, Mapping

from ._call import Json, present
from ._costs import COST_MAX
from ._refusals import until_reset
from ._vendors import RULES

# The cluster would reject a whole completion that exceeds these.
READINGS_MAX = 8
WINDOW_S_MAX = 7 * 86400

_QUOTED = r'"(?:[^"\\]|\\.)*"'

# The text of a limit's `unit`, `limit`, `remaining`, `reset` and `window`.
_Fields = dict[str, str]


def read_limits(headers: Mapping[str, str]) -> list[Json]:
    """The tightest limit of each unit and window. Malformed values are dropped."""
    headers = {str(name).lower(): str(value).strip() for name, value in headers.items()}
    policies = list(_policies(headers))
    tightest: dict[tuple[str, int | None], Json] = {}
    for reading in filter(None, map(_parse, [*_families(headers, policies), *policies])):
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
            yield {"unit": unit, "limit": limit, "window": windows.get((unit, limit), ""), **state}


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


def _parse(fields: _Fields) -> Json | None:
    limit, window = _integer(fields["limit"], COST_MAX), _integer(fields["window"], WINDOW_S_MAX)
    # Without its window, a month's limit would pass for a minute's.
    if not limit or (fields["window"] and not window):
        return None
    remaining, reset = _integer(fields["remaining"], math.inf), until_reset(fields["reset"])
    return present(
        unit=fields["unit"],
        limit=limit,
        remaining=None if remaining is None else min(remaining, limit),
        reset_ms=None if reset is None or reset > WINDOW_S_MAX else round(reset * 1000),
        per_seconds=window,
    )


def _integer(text: str, most: float) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,15}", text) and int(text) <= most else None
