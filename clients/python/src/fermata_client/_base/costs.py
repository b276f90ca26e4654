"""Checks costs."""

import math
import numbers
from collections.abc import Mapping

COST_MAX = 10**12
# The most units and windows that one cost may name.
COST_NAMES_MAX = 16
MONEY = "microusd"

Amounts = dict[str, int]


def rounded(amount: float) -> int:
    return math.floor(min(amount + 0.5, COST_MAX))


def checked(cost: Mapping[str, float] | None) -> Amounts:
    """Rounds fractions up."""
    if cost is None:
        return {}
    if not isinstance(cost, Mapping):
        raise TypeError(f'cost: expected a mapping such as {{"tokens": 1200}}, got {cost!r}')
    amounts = {}
    for unit, amount in cost.items():
        if not (is_number(amount) and 0 <= amount <= COST_MAX):
            raise ValueError(f"cost of {unit}: expected a number from 0 to 10^12, got {amount!r}")
        amounts[unit] = math.ceil(amount)
    return amounts


def is_number(value: object) -> bool:
    return type(value) is int or (isinstance(value, numbers.Real) and not isinstance(value, bool))
