"""Refuses params and values that JSON would change, and says where the fault is."""

import math
from typing import Any

# The cluster's limit.
DEPTH_MAX = 64

_SCALARS = frozenset({str, int, bool, type(None)})


class Mismatch(Exception):
    """Its message omits the value, which may be secret."""

    def __init__(self, problem: str, *path: object, is_unknown: bool = False) -> None:
        super().__init__(problem)
        self.problem, self.path = problem, path
        self.is_unknown = is_unknown
        """Whether the path ends in a name that this code does not know, as newer code may."""

    def within(self, key: object) -> "Mismatch":
        return Mismatch(self.problem, key, *self.path, is_unknown=self.is_unknown)

    def __str__(self) -> str:
        # A validator's message may repeat its input.
        problem = self.problem if self.problem.isprintable() else repr(self.problem)
        return f"{'.'.join(map(quoted, self.path))}: {problem}" if self.path else problem


def quoted(name: object) -> str:
    """A name comes from the submitter, and must not forge a line or an escape sequence in a log."""
    return name if isinstance(name, str) and name.isidentifier() and name.isprintable() else repr(name)


def check_params(params: object) -> None:
    try:
        check_json(params, list)
    except Mismatch as mismatch:
        raise TypeError(str(mismatch.within("params"))) from None


def check_json(value: Any, arrays: type | tuple[type, ...], depth: int = 1) -> None:
    """`arrays` are the types that may arrive as a list. The encoder refuses a lone surrogate."""
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise Mismatch(f"expected keys of type str, got {type(key).__name__}")
        items: Any = value.items()
    elif isinstance(value, arrays):
        items = enumerate(value)  # type: ignore[arg-type]
    elif isinstance(value, float) and not math.isfinite(value):
        raise Mismatch("expected a finite number")
    elif value is None or isinstance(value, str | int | float):
        return
    elif isinstance(value, tuple):
        raise Mismatch("a tuple would arrive as a list, so pass a list")
    else:
        raise Mismatch(f"{type(value).__name__} is not JSON")
    if depth > DEPTH_MAX:
        raise Mismatch(f"nested more than {DEPTH_MAX} levels deep")
    for key, item in items:
        if type(item) not in _SCALARS:
            try:
                check_json(item, arrays, depth + 1)
            except Mismatch as mismatch:
                raise mismatch.within(key) from None
