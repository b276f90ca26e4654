"""Turns a call's usage into money, with a table, a function or the package genai-prices."""

import contextlib
import math
import re
import uuid
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import TypeVar

from .._base.costs import COST_MAX, MONEY, is_number, rounded
from .._quotas.vendor_rules import RULES
from . import aliases, auto_prices
from .metered_cost import Charge
from .options import ModelUsage, Price, Prices
from .tally import KINDS, UNMEASURED_IMAGES

T = TypeVar("T")


def for_model(values: Mapping[str, T], model: str | None) -> T | None:
    """Looks up the model, then its name without a date, then `*`."""
    names = [model, re.sub(RULES["model_version"], "", model)] if model else []
    return next((values[name] for name in [*names, "*"] if name in values), None)


def _checked_table(prices: object) -> dict[str, Price]:
    if not isinstance(prices, Mapping):
        expected = 'a mapping such as {"big": {"input": 2.5}}, "auto" or a function'
        raise TypeError(f"prices: expected {expected}, got {prices!r}")
    for model, price in prices.items():
        if not (isinstance(price, Mapping) and "input" in price and price.keys() <= set(KINDS)):
            allowed = ", ".join(KINDS[1:])
            raise ValueError(f"prices[{model!r}]: expected input, and optionally {allowed}, got {price!r}")
        for kind, dollars in price.items():
            if not (is_number(dollars) and 0 <= dollars < math.inf):
                raise ValueError(
                    f"prices[{model!r}][{kind!r}]: expected dollars per million tokens, got {dollars!r}"
                )
    # A kind that is left out costs as much as input, so that it is never free by accident.
    return {model: dict.fromkeys(KINDS, price["input"]) | dict(price) for model, price in prices.items()}


class Pricer:
    def __init__(self, prices: Prices, provider: str, warn_once: Callable[[str], None]) -> None:
        self.is_auto = prices == "auto"
        self._warn_once = warn_once
        self._function = prices if callable(prices) else None
        if self.is_auto:
            self._function = auto_prices.load(provider)
        self._table = {} if self._function else _checked_table(prices)

    def is_untried(self, call: ModelUsage) -> bool:
        """Whether a trial call is due, which could reveal a price. A table is complete as it is."""
        return self._function is not None and aliases.trial_wait(aliases.key_of(call)) == 0

    def learn(
        self,
        call: ModelUsage,
        model: str | None = None,
        stated_microusd: float | None = None,
        *,
        is_final: bool,
    ) -> None:
        if self._function:
            aliases.learn(call, model, stated_microusd, is_final=is_final)

    def no_price_message(self, call: ModelUsage) -> str:
        model = call.model
        if not self._function:
            return f"prices has no entry for the model {model or None!r}"
        cause = "its first call revealed none"
        if (wait := aliases.trial_wait(aliases.key_of(call))) < math.inf:
            cause = f"its trial call got no complete response, so it is refused for {math.ceil(wait)} s more"
        return (
            f"the model {model or None!r} has no price, and {cause}; set prices to "
            f"dollars per million tokens, such as {{{model or '*'!r}: {{'input': 2.5, 'output': 10}}}}, "
            "or to a function that knows the model"
        )

    def expected(self, usage: ModelUsage) -> float | None:
        """Prices a name as the most expensive model that has served it, or else by its stated costs."""
        own, alias = self.microusd(usage), aliases.lookup(usage)
        # The user's own price for a name stands.
        if not (alias and self._function) or (own is not None and not self.is_auto):
            return own
        prices = [own, *(self.microusd(replace(usage, model=model)) for model in alias.models)]
        stated = alias.stated_microusd if self.is_auto else None
        return max((price for price in prices if price is not None), default=stated)

    def highest(self, cases: list[ModelUsage]) -> int | None:
        prices = [price for price in map(self.expected, cases) if price is not None]
        return rounded(max(prices)) if prices else None

    def postpone(self, call: ModelUsage, cases: list[ModelUsage]) -> Charge:
        """Keeps a trial until it has a price. The charge ties its ID to its own quota and tenant."""
        id = uuid.uuid4().hex
        if alias := aliases.lookup(call):
            alias.unpaid.append((id, cases))
        self._warn_once(
            f"a call of the model {call.model!r} got no complete response and has no price yet, "
            "so it counts no microusd until a later call of this process reveals one"
        )
        return Charge(id, {MONEY: 0}, if_known=False)

    def charge_postponed(self, call: ModelUsage) -> list[Charge]:
        """The charges of the trials that have a price now. One that two threads send counts once."""
        alias, charges = aliases.lookup(call), []
        for trial in list(alias.unpaid) if alias else ():
            if alias and (microusd := self.highest(trial[1])) is not None:
                charges.append(Charge(trial[0], {MONEY: microusd}, if_known=True))
                with contextlib.suppress(ValueError):
                    alias.unpaid.remove(trial)
        return charges

    def is_free(self, call: ModelUsage) -> bool:
        # Some models are billed only by time.
        details = {"audio_seconds": 60, "input_audio_seconds": 60}
        return self.microusd(replace(call, input=10**6, output=10**6, details=details)) == 0

    def microusd(self, usage: ModelUsage) -> float | None:
        if not self._function:
            price = for_model(self._table, usage.model)
            return min(sum(getattr(usage, kind) * price[kind] for kind in KINDS), COST_MAX) if price else None
        try:
            if (dollars := self._function(usage)) is None:
                return None
            if not 0 <= dollars < math.inf:
                raise ValueError("expected dollars")
            return min(float(dollars) * 10**6, COST_MAX)
        except Exception as error:
            # The response may be paid for already. The error's text could differ for every call.
            self._warn_once(f"prices gave no dollars for the model {usage.model!r}: {type(error).__name__}")
            return self.microusd(replace(usage, details={})) if usage.details else None

    def billed(self, usage: ModelUsage, other_name: str | None = None) -> float:
        """Prices actual usage, and warns of what has no price. A request and its result each name a model."""
        names = dict.fromkeys([usage.model, other_name or usage.model])
        for model in names:
            named = replace(usage, model=model)
            if (microusd := self.microusd(named)) is None:
                continue
            for feature, without in self._surcharges(named):
                if microusd and self.microusd(without) == microusd:
                    self._warn_once(f"no price for {feature} of the model {model!r}; using its token prices")
            return microusd
        for model in names:
            if (microusd := self.expected(replace(usage, model=model))) is not None:
                return microusd
        self._warn_once(f"no price for the model {usage.model!r}, so its calls count no microusd")
        return 0

    def _surcharges(self, usage: ModelUsage) -> Iterator[tuple[str, ModelUsage]]:
        """Each feature that should change the price, and the usage without it."""
        if usage.details.get(UNMEASURED_IMAGES):
            yield UNMEASURED_IMAGES, replace(usage, details={**usage.details, UNMEASURED_IMAGES: 0})
        if self._function and not self.is_auto:
            return
        if usage.is_batch and self.is_auto:
            yield "batches", replace(usage, is_batch=False)
        elif usage.service_tier:
            yield f"the tier {usage.service_tier}", replace(usage, service_tier=None)
        for name in RULES["prices"]["surcharges"] + (
            [] if self.is_auto else RULES["prices"]["not_in_tables"]
        ):
            if usage.details.get(name):
                yield name, replace(usage, details={**usage.details, name: 0})
