"""Settings that the user gives for each model."""

import math
import re
from collections.abc import Mapping
from typing import TypeVar

from ._costs import is_number
from ._vendors import RULES

T = TypeVar("T")

Price = Mapping[str, float]
"""Dollars per million tokens, which equals microusd per token."""

_KINDS = ("input", "cached_input", "cache_write", "output")


def for_model(values: Mapping[str, T], model: str | None) -> T | None:
    """Looks up the model, then its name without a date, then `*`."""
    names = [model, re.sub(RULES["model_version"], "", model)] if model else []
    return next((values[name] for name in [*names, "*"] if name in values), None)


def checked_prices(prices: Mapping[str, Price]) -> dict[str, Price]:
    if not isinstance(prices, Mapping):
        raise TypeError(f'prices: expected a mapping such as {{"big": {{"input": 2.5}}}}, got {prices!r}')
    for model, price in prices.items():
        if not (isinstance(price, Mapping) and "input" in price and price.keys() <= set(_KINDS)):
            allowed = ", ".join(_KINDS[1:])
            raise ValueError(f"prices[{model!r}]: expected input, and optionally {allowed}, got {price!r}")
        for kind, dollars in price.items():
            if not (is_number(dollars) and 0 <= dollars < math.inf):
                raise ValueError(
                    f"prices[{model!r}][{kind!r}]: expected dollars per million tokens, got {dollars!r}"
                )
    # A kind that is left out costs as much as input, so that it is never free by accident.
    return {model: dict.fromkeys(_KINDS, price["input"]) | dict(price) for model, price in prices.items()}
