"""Keeps an attempt that the vendor's SDK retries from counting as failed work.

The official SDKs number their attempts, but do not say which is the last, and a completion cannot be
changed. A failed attempt therefore keeps its permit until the retry arrives or is overdue.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from .._base.runtime import loop
from .._quotas.vendor_rules import RULES
from .messages import Request

_RULES = RULES["sdk_retries"]

# Releases a permit. The argument says whether its attempt was retried.
Release = Callable[[bool], asyncio.Future[None]]


class SdkAttempt(NamedTuple):
    url: str
    body: bytes
    retry_count: int


def sdk_attempt(request: Request) -> SdkAttempt | None:
    count = request.headers.get(RULES["refusals"]["retry_header"], "")
    return SdkAttempt(request.url, request.body, int(count)) if count.isdecimal() else None


class SdkRetries:
    def __init__(self) -> None:
        # The SDKs' default, until this application's requests show another limit.
        self._retries_max: int = _RULES["default_count"]
        self._held: dict[SdkAttempt, dict[Release, asyncio.TimerHandle]] = {}

    def retry_wait(self, attempt: SdkAttempt, retry_after: float) -> float | None:
        """How long to wait for a retry, or None if none is expected soon."""
        if attempt.retry_count >= self._retries_max or retry_after > _RULES["backoff_s_max"]:
            return None
        backoff = min(_RULES["backoff_s_first"] * 2 ** min(attempt.retry_count, 16), _RULES["backoff_s_max"])
        return float(max(backoff, retry_after) + _RULES["margin_s"])

    def hold(self, attempt: SdkAttempt, seconds: float, release: Release) -> None:
        timer = loop().call_later(seconds, self._give_up, attempt, release)
        self._held.setdefault(attempt, {})[release] = timer

    def release_previous(self, attempt: SdkAttempt) -> asyncio.Future[None] | None:
        """Releases the attempt that this one retries, or the oldest of several identical ones."""
        if attempt.retry_count == 0:
            return None
        self._retries_max = max(self._retries_max, attempt.retry_count)
        previous = attempt._replace(retry_count=attempt.retry_count - 1)
        held = self._held.get(previous)
        return self._release(previous, next(iter(held)), True) if held else None

    def _give_up(self, attempt: SdkAttempt, release: Release) -> None:
        self._retries_max = attempt.retry_count
        self._release(attempt, release, False)

    def _release(self, attempt: SdkAttempt, release: Release, is_retried: bool) -> asyncio.Future[None]:
        self._held[attempt].pop(release).cancel()
        if not self._held[attempt]:
            del self._held[attempt]
        return release(is_retried)
