"""The settings of a limited HTTP client, which choose the quota and the meter of each request."""

import dataclasses
import re
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import unquote, urlsplit

from .._base.costs import MONEY
from .._base.options import DURATION_MAX_S, Options, boolean, seconds
from .._cluster import Cluster
from .._errors import ApiError
from .._quotas.vendor_rules import RULES, Vendor, find, route_kind, text
from . import deferred, presets
from . import usage_option as _usage_option
from .estimates import NO_PROMPT, History, Prompt
from .messages import Request
from .meters import Billing, Meter, TokenMeter
from .options import HttpOptions, ModelUsage
from .presets import Preset
from .prices import Pricer, for_model
from .retry_state import Model, ServedModels
from .sdk_retries import SdkRetries
from .tally import units_of
from .usage_option import UsageOption

TIMEOUT_S = 600
MAX_HOLD_S = 600
# For how many models the recent calls are kept.
MODELS_MAX = 100

QuotaChoice = str | Mapping[str, str] | Callable[[Request], str]
"""A quota's name, names by model with `*` for the rest, or a function of the request."""

_PRESETS = {name: getattr(presets, name) for name in ("default", "openai", "anthropic", "gemini", "github")}


@dataclasses.dataclass
class Plan:
    options: Options
    """Those of the request's permit."""
    new_meter: Callable[[], Meter]
    """Called for each attempt."""
    usage_option: UsageOption | None = None
    model: Model | None = None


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
        self.retries: int | None = rest.pop("retries", None)
        self.max_hold: float = rest.pop("max_hold", MAX_HOLD_S)
        self.tenant_accounts = boolean("tenant_accounts", rest.pop("tenant_accounts", False))
        prices, usage = rest.pop("prices", None), self.preset.usage
        self._reserves_max = boolean("reserve_max", rest.pop("reserve_max", True))
        self._quota = quota
        self._options = Options("", **rest)
        self._vendor = usage.vendor if isinstance(usage, presets._Usage) else None
        self.is_for_models = self._vendor is not None
        self._histories: dict[str | None, History] = {}
        self._accepts_usage_option: dict[str, bool] = {}
        self.served_models = ServedModels()
        self.sdk_retries = SdkRetries()
        self._pricer = None
        if prices is not None and self._vendor:
            self._pricer = Pricer(prices, self._vendor["price_provider"], cluster.warn_once)
        elif prices is not None:
            raise ValueError("prices: expected the preset openai, anthropic or gemini, with its own usage")
        if self.retries is not None and not self.retries >= 0:
            raise ValueError(f"retries: expected at least 0, got {self.retries!r}")
        if not 0 < seconds("max_hold", self.max_hold) <= DURATION_MAX_S:
            raise ValueError(f"max_hold: expected more than 0 seconds, up to 366 days, got {self.max_hold!r}")

    def plan(self, request: Request, form: Mapping[str, str]) -> Plan:
        body = (request.json() or form) if self._vendor or isinstance(self._quota, Mapping) else None
        path = urlsplit(request.url).path
        model = _model(body, path)
        options = dataclasses.replace(self._options, quota=self._choose_quota(request, model))
        if self._vendor:
            new_meter = self._token_meters(self._vendor, request, body, path, model)
            tier = text(body, RULES["estimates"]["tier_request"])
            key = Model(options.quota, model, tier) if model else None
            return Plan(options, new_meter, self._usage_option(request, body, path), key)
        estimate = {**(options.cost or {}), **(self.preset.estimate(request) if self.preset.estimate else {})}
        return Plan(options, lambda: Meter(estimate, self.preset.usage))

    def _usage_option(self, request: Request, body: Any, path: str) -> UsageOption | None:
        host, accepts = _host(request.url), self._accepts_usage_option
        is_wanted = accepts.get(host, True) and _usage_option.can_add(request, path, body)
        return UsageOption(body, host, accepts) if is_wanted else None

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
        kind = kind or ("generates" if find(body, ["model"]) else "unknown")
        runs_model = kind in ("generates", "input_only")
        header_tier = request.headers.get(RULES["estimates"]["tier_header"])
        prompt = Prompt.of(vendor, body, kind == "generates", header_tier) if runs_model else NO_PROMPT
        estimate = self.preset.estimate
        user_estimate = estimate(request) if estimate and not isinstance(estimate, presets._Estimate) else {}
        call = ModelUsage(
            model=model or text(body, ["agent"]) or "",
            host=_host(request.url),
            service_tier=prompt.service_tier,
            is_batch=kind == "batch",
        )
        billing, history = Billing(vendor, self._pricer, call), self._history(model)
        has_background_mode = re.search(RULES["deferred"]["background_route"], path)
        is_background = has_background_mode and find(body, ["background"]) == [True]

        # A read costs no money, even without prices.
        base_cost = {**({MONEY: 0} if kind == "free" else {}), **(self._options.cost or {})}

        def new_meter() -> Meter:
            meter = TokenMeter(billing, prompt, history, base_cost, user_estimate)
            if kind == "free":
                meter.estimate.worst = units_of() | {MONEY: 0}
                return deferred.reader(meter, billing, request.method, path)
            if runs_model:
                self._bound(meter, call)
            elif call.is_batch:
                meter.estimate.is_batch = True
            elif kind != "unknown":
                name = path.rpartition("/")[2].rpartition(":")[2]
                meter.estimate.unmetered = f"the vendor reports no tokens for POST …/{name}; use charge()"
            return deferred.StartMeter(meter, billing) if is_background or call.is_batch else meter

        return new_meter

    def _bound(self, meter: TokenMeter, call: ModelUsage) -> None:
        """Adds to the estimate what budgets need to know."""
        if self._reserves_max:
            meter.reserve_worst_case()
        if self._pricer and not meter.estimate.units[MONEY] and self._pricer.is_free(call):
            meter.estimate.worst[MONEY] = 0

    def _history(self, model: str | None) -> History:
        if model not in self._histories and len(self._histories) >= MODELS_MAX:
            self._histories.clear()
        return self._histories.setdefault(model, History())


def _host(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.hostname}:{parts.port or (443 if parts.scheme == 'https' else 80)}"


def _model(body: Any, path: str) -> str | None:
    in_path = [unquote(name) for name in re.findall(RULES["model_in_path"], path)]
    return next((name for name in find(body, ["model"]) + in_path if isinstance(name, str) and name), None)
