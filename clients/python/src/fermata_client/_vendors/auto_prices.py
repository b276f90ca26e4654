"""Prices from the data that is bundled with the optional package genai-prices."""

import contextlib
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from .._quotas.vendor_rules import RULES
from .options import ModelUsage
from .tally import UNMEASURED_IMAGES


def load(provider: str) -> Callable[[ModelUsage], float | None]:
    """Returns a function that gives a call's dollars."""
    try:
        import genai_prices
    except ImportError as error:
        raise ImportError('prices="auto" needs another package: pip install genai-prices') from error
    version, minimum = getattr(genai_prices, "__version__", "0"), RULES["prices"]["package_version_min"]
    if _release(version) < _release(minimum):
        raise ImportError(
            f'prices="auto" needs genai-prices {minimum} or later, found {version}: '
            "pip install --upgrade genai-prices"
        )

    tier_factors: dict[str | None, float] = RULES["prices"]["tier_factors"].get(provider, {})

    def dollars(usage: ModelUsage) -> float | None:
        price, factor = listed(usage), tier_factors.get(usage.service_tier)
        # The package has the tiers of only a few of Google's models.
        if price and factor and not usage.is_batch and price == listed(replace(usage, service_tier=None)):
            return price * factor
        return price

    def listed(usage: ModelUsage) -> float | None:
        counts = genai_prices.Usage(**_counts(usage))
        # Other vendors serve the same API, and a gateway's host says nothing.
        sources: list[Any] = [{"provider_api_url": f"https://{usage.host}"}, {"provider_id": provider}, {}]
        for source in sources:
            with contextlib.suppress(LookupError):
                price = genai_prices.calc_price(counts, usage.model, price_context=_context(usage), **source)
                return float(price.total_price)
        return None

    # The package loads its data on first use, which would stall the caller's event loop.
    dollars(ModelUsage())
    return dollars


def _release(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]


def _counts(usage: ModelUsage) -> dict[str, float]:
    counts = {
        # The package rejects cached tokens beside other media, unless their overlap is given.
        "cache_audio_read_tokens": 0,
        "cache_image_read_tokens": 0,
        "cache_video_read_tokens": 0,
        **{name: amount for name, amount in usage.details.items() if name != UNMEASURED_IMAGES},
        "input_tokens": usage.input + usage.cached_input + usage.cache_write,
        "cache_read_tokens": usage.cached_input,
        "cache_write_tokens": usage.cache_write,
        "output_tokens": usage.output,
    }
    if counts.get("web_searches") and re.search(RULES["prices"]["one_search_per_call"], usage.model):
        counts["web_searches"] = 1
    return counts


def _context(usage: ModelUsage) -> dict[str, str]:
    if usage.is_batch:
        return {"processing": "batch"}
    return {"service_tier": usage.service_tier, "speed": usage.service_tier} if usage.service_tier else {}
