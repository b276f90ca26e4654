"""The options of a limited HTTP client. Signatures need them, so they load without the meters."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from .._base.options import PermitOptions
from .._base.strict import strict


@strict
@dataclass(frozen=True, kw_only=True)
class ModelUsage:
    """What one call of a model has used, or may use. A function in `prices` returns its dollars."""

    model: str = ""
    host: str = ""
    """The vendor's host and port."""
    input: float = 0
    """Tokens, without the cache's reads and writes."""
    cached_input: float = 0
    cache_write: float = 0
    output: float = 0
    """Tokens, including reasoning."""
    details: Mapping[str, float] = field(default_factory=dict)
    """Counts such as `web_searches`, and parts of the tokens above such as `input_audio_tokens`."""
    service_tier: str | None = None
    """None for the standard tier."""
    is_batch: bool = False


Price = Mapping[str, float]
"""Dollars per million tokens, which equals microusd per token."""

Prices = Mapping[str, Price] | Callable[[ModelUsage], float | None] | Literal["auto"]


class HttpOptions(PermitOptions, total=False):
    retries: int | None
    """How often a refused request is sent again. By default, a 429 is until the timeout."""
    max_hold: float
    """Seconds from its headers after which a response that is left open loses its permit."""
    prices: Prices
    """Dollars per million tokens by model, `"auto"`, or a function that returns a call's dollars."""
    reserve_max: bool
    """Whether a call needs room in every budget for its worst case. The default is True."""
    tenant_accounts: bool
    """Each tenant has its own vendor account: a refusal pauses only it, and no limits are reported."""
