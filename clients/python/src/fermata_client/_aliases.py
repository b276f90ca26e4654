"""What this process has learned about model names, such as the model behind an Azure deployment.

A name without a price gets one trial call. Where money is limited, its other calls wait for the result.
"""

import asyncio
import math
import os
from collections import OrderedDict
from dataclasses import dataclass

from ._errors import QuotaTimeout
from ._runtime import loop, now, resolve
from ._tally import ModelUsage

NAMES_MAX = 10_000
# A router serves one name with several models.
MODELS_PER_NAME_MAX = 8


class TrialEnded(Exception):
    """The request has waited for a trial call, and needs a new estimate."""


@dataclass(frozen=True)
class Alias:
    models: tuple[str, ...] = ()
    """The other names that its responses gave."""
    stated_microusd: float | None = None
    """The highest cost that one of them stated."""


_aliases: OrderedDict[str, Alias] = OrderedDict()
# Only the background loop changes it.
_trials: dict[str, asyncio.Future[None]] = {}


def key_of(call: ModelUsage) -> str:
    return f"{call.host} {call.model}"


def lookup(call: ModelUsage) -> Alias | None:
    """None until a call with this name may have been billed."""
    return _aliases.get(key_of(call))


def learn(call: ModelUsage, model: str | None = None, stated_microusd: float | None = None) -> None:
    """Records a call that may have been billed, even if it revealed nothing."""
    key, old = key_of(call), lookup(call) or Alias()
    added = (model,) if model and model not in (call.model, *old.models) else ()
    costs = [cost for cost in (old.stated_microusd, stated_microusd) if cost is not None]
    _aliases[key] = Alias((old.models + added)[-MODELS_PER_NAME_MAX:], max(costs, default=None))
    if len(_aliases) > NAMES_MAX:
        _aliases.popitem(last=False)
    if key in _trials:
        loop().post(end_trial, key)


def start_trial(key: str) -> bool:
    """Returns whether the caller makes the trial call. It must then call `end_trial`."""
    if key in _aliases or key in _trials:
        return False
    _trials[key] = loop().create_future()
    return True


def end_trial(key: str) -> None:
    if trial := _trials.pop(key, None):
        resolve(trial)


async def await_trial(key: str, deadline: float) -> None:
    if trial := _trials.get(key):
        await asyncio.wait([trial], timeout=None if deadline == math.inf else max(0, deadline - now()))
        if not trial.done():
            raise QuotaTimeout("the model has no price until its first call responds, which took too long")


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_trials.clear)
