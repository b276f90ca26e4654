"""The limits that a job carries, with the HTTP API's fields. The cluster validates them."""

from collections.abc import Mapping, Sequence
from typing import Literal, TypedDict

from .._base.json import Json, present
from .._base.options import integer


class _Switchable(TypedDict, total=False):
    enabled: bool
    """A disabled limit is ignored."""


class _RateOptions(_Switchable, total=False):
    style: Literal["fixed", "sliding", "token_bucket"]
    burst: int
    """The capacity of a token bucket."""
    mode: Literal["wait", "skip"]
    """Whether a job over the limit waits or is aborted."""


class _JobOptions(_RateOptions, total=False):
    amount: int
    """Jobs that may run at once. The default, 0, is unlimited."""
    rate: int
    """Starts per `window`. The default, 0, is unlimited."""
    window: int
    """Seconds."""
    cap_key: str
    """All jobs with this capacity key share one pool."""
    align: Literal["local", "utc"]
    weight: int
    """How much of its worker's `max_jobs` the job takes."""


class JobLimit(_JobOptions):
    """The concurrency and start rate of the job's pool."""

    type: Literal["job"]


class QueueLimit(_Switchable):
    """Lets `amount` jobs wait in the pool."""

    type: Literal["queue"]
    amount: int


class RateLimit(_RateOptions):
    """All jobs with this `key` share `count` starts every `per_seconds`. The default mode is `skip`."""

    type: Literal["rate"]
    key: str
    count: int
    per_seconds: int


class _TimeOptions(_Switchable, total=False):
    abort: bool
    """False disables the limit, as in xyOps."""


class TimeLimit(_TimeOptions):
    """Stops an attempt after `duration` seconds."""

    type: Literal["time"]
    duration: int


class _RetryOptions(_Switchable, total=False):
    backoff: int
    """Multiplies each further delay."""


class RetryLimit(_RetryOptions):
    """Retries a failed job up to `amount` times, each after `duration` seconds."""

    type: Literal["retry"]
    amount: int
    duration: int


InlineLimit = JobLimit | QueueLimit | RateLimit | TimeLimit | RetryLimit


def encode_limits(limits: object) -> list[Json]:
    if not (isinstance(limits, Sequence) and all(isinstance(limit, Mapping) for limit in limits)):
        raise TypeError(f'limits: expected a list such as [{{"type": "job", "amount": 3}}], got {limits!r}')
    return [
        {
            name: integer(f"limits[{index}].{name}", value) if isinstance(value, float) else value
            for name, value in present(**limit).items()
        }
        for index, limit in enumerate(limits)
    ]
