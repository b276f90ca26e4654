"""JSON objects, as requests and responses have them."""

from typing import Any

Json = dict[str, Any]


def present(**fields: Any) -> Json:
    return {name: value for name, value in fields.items() if value is not None}
