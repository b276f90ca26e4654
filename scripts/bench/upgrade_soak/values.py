"""What the handlers in `callers` must return for their params."""

from typing import Any


def expected_value(key: str, number: int) -> dict[str, Any]:
    # The sizes lie on both sides of 256 bytes, above which a parent's record accounts for a value.
    return {"square": number * number, "text": f"{key} é " * (number % 12)}
