"""Reads `FERMATA_ENCLOSING`, in which `fermata exec` and `fermata worker` name what a command runs under."""

import json
from typing import NamedTuple

ATTEMPT_MAX = 2**32 - 1


class Level(NamedTuple):
    quota: str
    """Empty if it has none."""
    tenant: str | None
    lender: str | None
    """The ID of the permit or job, if it may lend."""
    attempt: int | None
    """Set for a worker's job."""


def parse_levels(text: str | None) -> list[Level]:
    """Returns the levels, innermost first. A malformed value has none."""
    try:
        items = json.loads(text or "[]")
        return [_level(item) for item in items] if isinstance(items, list) else []
    except ValueError:
        return []


def _level(item: object) -> Level:
    if not isinstance(item, dict):
        raise ValueError("expected an object")
    quota, tenant, lender, attempt = (item.get(name) for name in Level._fields)
    is_attempt = attempt is None or (type(attempt) is int and 0 <= attempt <= ATTEMPT_MAX)
    if (
        isinstance(quota, str)
        and isinstance(tenant, str | None)
        and isinstance(lender, str | None)
        and is_attempt
    ):
        return Level(quota, tenant or None, lender or None, attempt)
    raise ValueError("a field has the wrong type")
