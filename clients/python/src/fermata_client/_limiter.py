"""The settings of a limited HTTP client, which choose the quota and the meter of each request."""

import dataclasses
import re
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import unquote, urlsplit

from . import presets
from ._cluster import Cluster
from ._costs import MONEY
from ._errors import ApiError
from ._messages import Request
from ._meters import NO_PROMPT, Meter, Prompt, TokenMeter
from ._options import DURATION_MAX_S, HttpOptions, Options, boolean, seconds
from ._prices import checked_prices, for_model
from ._refusals import OVERLOADED, model_refusal
from ._vendors import RULES, Vendor, find, route_kind
from .presets import Preset

TIMEOUT_S = 600
RETRIES = 3
MAX_HOLD_S = 600
# For how many models the recent outputs are kept.
MODELS_MAX = 100

QuotaChoice = str | Mapping[str, str] | Callable[[Request], str]
"""A quota's name, names by model with `*` for the rest, or a function of the request."""

_PRESETS = {name: getattr(presets, name) for name in ("default", "openai", "anthropic", "gemini", "github")}


class Limiter:
    def __init__(
        self, cluster: Cluster, quota: QuotaChoice, preset: str | Preset, options: HttpOptions
    ) -> None:
        if not isinstance(preset, Preset) and preset not in _PRESETS:
            raise ValueError(f"preset: expected a Preset or one of {', '.join(_PRESETS)}, got {preset!r}")
        names = list(quota.values()) if isinstance(quota, Mapping) else [quota]
        # A `Quota` is callable too, as a decorator.
        is_function = callable(quota) and not hasattr(quota, "permit")
        if not (is_function or (names and all(isinstance(name, str) and name for name in names))):
            raise TypeError(f"quota: expected a name, names by model or a function, got {quota!r}")
        self.cluster = cluster
        self.preset: Preset = preset if isinstance(preset, Preset) else _PRESETS[preset]
        rest: dict[str, Any] = {"timeout": TIMEOUT_S, **options}
        self.retries: int = rest.pop("retries", RETRIES)
        self.max_hold: float = rest.pop("max_hold", MAX_HOLD_S)
        self.tenant_accounts = boolean("tenant_accounts", rest.pop("tenant_accounts", False))
        prices, usage = rest.pop("prices", None), self.preset.usage
        self._quota = quota
        self._options = Options("", **rest)
        self._prices = None if prices is None else checked_prices(prices)
        self._vendor = usage.vendor if isinstance(usage, presets._Usage) else None
        self._outputs: dict[str | None, deque[float]] = {}
        if prices is not None and not self._vendor:
            raise ValueError("prices: expected the preset openai, anthropic or gemini, with its own usage")
        if not self.retries >= 0:
            raise ValueError(f"retries: expected at least 0, got {self.retries!r}")
        if not 0 < seconds("max_hold", self.max_hold) <= DURATION_MAX_S:
            raise ValueError(f"max_hold: expected more than 0 seconds, up to 366 days, got {self.max_hold!r}")

    def is_overload(self, status: int) -> bool:
        """Whether a refusal is about the vendor's own load, and says nothing of the account's limits."""
        return status == OVERLOADED and self.preset.refusal is model_refusal

    def plan(self, request: Request, form: Mapping[str, str]) -> tuple[Options, Callable[[], Meter]]:
        """The options of a request's permit, and what makes a meter for each of its attempts."""
        body = (request.json() or form) if self._vendor or isinstance(self._quota, Mapping) else None
        path = urlsplit(request.url).path
        model = _model(body, path)
        options = dataclasses.replace(self._options, quota=self._choose_quota(request, model))
        if self._vendor:
            return options, self._token_meters(self._vendor, request, body, path, model)
        estimate = {**(options.cost or {}), **(self.preset.estimate(request) if self.preset.estimate else {})}
        return options, lambda: Meter(estimate, self.preset.usage)

    def _choose_quota(self, request: Request, model: str | None) -> str:
        choice = self._quota
        if isinstance(choice, str):
            return choice
        name = for_model(choice, model) if isinstance(choice, Mapping) else choice(request)
        if isinstance(name, str) and name:
            return name
        detail = f"quota: the function returned {name!r}, expected a name"
        if isinstance(choice, Mapping):
            detail = f"quota has no entry for the model {model!r}; add one, or '*' for all others"
        raise ApiError(400, {"code": "no_quota", "detail": detail, "field": "quota"})

    def _token_meters(
        self, vendor: Vendor, request: Request, body: Any, path: str, model: str | None
    ) -> Callable[[], Meter]:
        kind = route_kind(vendor, path) if request.method == "POST" else "free"
        # A gateway may have routes of its own.
        kind = kind or ("generates" if find(body, ["model"]) else "free")
        runs_model = kind in ("generates", "input_only")
        prompt = Prompt.of(vendor, body, kind == "generates") if runs_model else NO_PROMPT
        estimate = self.preset.estimate
        user_estimate = estimate(request) if estimate and not isinstance(estimate, presets._Estimate) else {}
        price = for_model(self._prices or {}, model)
        is_unpriced = self._prices is not None and price is None
        recent = self._recent_outputs(model)

        def new_meter() -> Meter:
            base_cost = {**(self._options.cost or {}), **({MONEY: 0} if is_unpriced else {})}
            meter = TokenMeter(vendor, prompt, price, recent, base_cost, user_estimate)
            if is_unpriced and runs_model:
                meter.estimate.unpriced = f"prices has no entry for the model {model!r}"
            if kind == "unmetered":
                name = path.rpartition("/")[2].rpartition(":")[2]
                meter.estimate.unmetered = f"the vendor reports no tokens for POST …/{name}; use charge()"
            return meter

        return new_meter

    def _recent_outputs(self, model: str | None) -> deque[float]:
        if model not in self._outputs and len(self._outputs) >= MODELS_MAX:
            self._outputs.clear()
        return self._outputs.setdefault(model, deque(maxlen=RULES["outputs"]["recent"]))


def _model(body: Any, path: str) -> str | None:
    in_path = [unquote(name) for name in re.findall(RULES["model_in_path"], path)]
    return next((name for name in find(body, ["model"]) + in_path if isinstance(name, str) and name), None)
