"""What this process has learned about model names, such as the model behind an Azure deployment.

A name without a price gets one trial call. Where money is limited, its other calls wait for the result.
A trial without a complete response is repeated after a backoff, because each one may be billed.
It is charged once a later call reveals the price.
"""

import asyncio
import math
from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass, field

from .._base import forks
from .._base.runtime import loop, now, resolve
from .._errors import QuotaTimeout
from .options import ModelUsage

NAMES_MAX = 10_000
# A router serves one name with several models.
MODELS_PER_NAME_MAX = 8
UNPAID_PER_NAME_MAX = 64
BACKOFF_S_FIRST = 10
BACKOFF_S_MAX = 3600


class TrialEnded(Exception):
    """The request has waited for a trial call, and needs a new estimate."""


@dataclass(frozen=True)
class Alias:
    models: tuple[str, ...] = ()
    """The other names that its responses gave."""
    stated_microusd: float | None = None
    """The highest cost that one of them stated."""
    next_trial_at: float = -math.inf
    """Infinite once another trial could reveal nothing new."""
    next_backoff_s: float = BACKOFF_S_FIRST
    unpaid: deque[tuple[str, list[ModelUsage]]] = field(
        default_factory=lambda: deque(maxlen=UNPAID_PER_NAME_MAX)
    )
    """The usage ID and the worst cases of each trial that ended without a price."""


_aliases: OrderedDict[str, Alias] = OrderedDict()
# Only the background loop changes it.
_trials: dict[str, asyncio.Future[None]] = {}


def key_of(call: ModelUsage) -> str:
    return f"{call.host} {call.model}"


def lookup(call: ModelUsage) -> Alias | None:
    """None until a call with this name may have been billed."""
    return _aliases.get(key_of(call))


def trial_wait(key: str) -> float:
    """The seconds until the name may get a trial call, which are infinite if it gets no more."""
    return max(0, _aliases.get(key, Alias()).next_trial_at - now())


def learn(call: ModelUsage, model: str | None, stated_microusd: float | None, *, is_final: bool) -> None:
    """Records a call that may have been billed, even if it revealed nothing."""
    key, old = key_of(call), lookup(call) or Alias()
    added = (model,) if model and model not in (call.model, *old.models) else ()
    costs = [cost for cost in (old.stated_microusd, stated_microusd) if cost is not None]
    trial_at, backoff = old.next_trial_at, old.next_backoff_s
    if is_final:
        trial_at = math.inf
    elif now() >= trial_at:
        # Calls that fail during a backoff were not its trial, and do not extend it.
        trial_at, backoff = now() + backoff, min(2 * backoff, BACKOFF_S_MAX)
    models = (old.models + added)[-MODELS_PER_NAME_MAX:]
    _aliases[key] = Alias(models, max(costs, default=None), trial_at, backoff, old.unpaid)
    if len(_aliases) > NAMES_MAX:
        _aliases.popitem(last=False)
    if key in _trials:
        loop().post(end_trial, key)


def start_trial(key: str) -> Callable[[], None] | None:
    """If the caller makes the trial call, returns the function with which it must end it."""
    if trial_wait(key) > 0 or key in _trials:
        return None
    trial = _trials[key] = loop().create_future()

    def end() -> None:
        # A release that waited for an SDK's retry may come after the next trial has begun.
        if _trials.get(key) is trial:
            end_trial(key)

    return end


def end_trial(key: str) -> None:
    if trial := _trials.pop(key, None):
        resolve(trial)


async def await_trial(key: str, deadline: float) -> None:
    if trial := _trials.get(key):
        await asyncio.wait([trial], timeout=None if deadline == math.inf else max(0, deadline - now()))
        if not trial.done():
            raise QuotaTimeout("the model has no price until its first call responds, which took too long")


forks.in_child(_trials.clear)
