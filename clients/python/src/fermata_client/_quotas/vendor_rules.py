"""The vendors' rules in vendors.json, which the TypeScript package shares. See clients/tests/README.md."""

import json
import re
from collections.abc import Iterable
from importlib import resources
from typing import Any

RULES: dict[str, Any] = json.loads(resources.files("fermata_client").joinpath("vendors.json").read_bytes())

Vendor = dict[str, Any]

# Above any real count, and low enough that sums stay a valid cost.
_COUNT_MAX = 10**9


def find(value: Any, paths: Iterable[str]) -> list[Any]:
    """The values at dotted paths, in which `*` is each item of a list, and `a=b` filters objects."""
    found = []
    for path in paths:
        values = [value]
        for key in path.split("."):
            if key == "*":
                values = [item for parent in values if isinstance(parent, list) for item in parent]
            elif "=" in key:
                name, wanted = key.split("=")
                values = [item for item in values if isinstance(item, dict) and item.get(name) == wanted]
            else:
                values = [parent[key] for parent in values if isinstance(parent, dict) and key in parent]
            if not values:
                break
        found += values
    return found


def count(value: Any, paths: Iterable[str]) -> int | None:
    """The first of these fields that is a count."""
    counts = (min(found, _COUNT_MAX) for found in find(value, paths) if type(found) is int and found >= 0)
    return next(counts, None)


def total(value: Any, paths: Iterable[str]) -> float:
    return min(sum(it for it in find(value, paths) if type(it) in (int, float) and it > 0), _COUNT_MAX)


def text(value: Any, paths: Iterable[str]) -> str | None:
    """The first of these fields that is a string, and not empty."""
    return next((found for found in find(value, paths) if isinstance(found, str) and found), None)


def route_kind(vendor: Vendor, path: str) -> str | None:
    """How a POST to this path is counted, or None if the vendor's rules do not know it."""
    for kind, patterns in vendor["routes"].items():
        if any(re.search(pattern, path) for pattern in patterns):
            return str(kind)
    return None
