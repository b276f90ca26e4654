"""The options of a task and of its submissions, and their form in the HTTP API."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, TypedDict

from .._base.json import Json, present
from .._base.options import Duration, integer, whole_seconds
from .._base.rates import parse_rates
from .._jobs.inline_limits import InlineLimit, encode_limits
from .._jobs.submission import JobOptions

if TYPE_CHECKING:
    from .._quota import AsyncQuota, Quota
    from .task import AsyncTask, Task


class TaskOptions(TypedDict, total=False):
    name: str | None
    """The ID of its event. The default is the function's name."""
    max: int | None
    """Its jobs that may run at once."""
    rate: str | None
    """Starts in a sliding window, such as `"10/1m"`. Jobs over it wait."""
    key: str | None
    """Tasks with the same key share their `rate`."""
    quota: str | Quota | AsyncQuota | None
    limits: Sequence[InlineLimit] | None
    retries: int
    retry_delay: Duration | None
    """The default is 10 seconds."""
    retry_backoff: int | None
    """Multiplies each further delay, by 1 to 10."""
    retry_on: type[BaseException] | Sequence[type[BaseException]] | None
    """Any other exception ends the job without a retry."""
    time_limit: Duration | None
    schedule: str | Sequence[str] | None
    """One cron expression or several."""
    time_zone: str | None
    notify: str | Task[..., Any, Any] | AsyncTask[..., Any, Any] | None
    """The event that gets a job when one of this task fails."""
    priority: int | None
    queue: str | None
    """A name by which a worker can select its tasks. The default is `"default"`."""


class TaskSubmitOptions(JobOptions, total=False):
    rate: str | None
    """Replaces the task's rate of the same key."""
    key: str | None
    """The key of `rate`. The default is the task's."""


def event_fields(options: Json) -> Json:
    """Omits what the code omits, so that an admin's value for it stays. The cluster checks the ranges."""
    if options.get("retries", 0) is None:
        raise TypeError(
            "retries: expected an integer, got None, which is for ever in Celery; "
            "fermata has no unlimited retries, so give a number or omit it"
        )
    fields = present(**options)
    if "key" in fields and "rate" not in fields:
        raise ValueError("key: it names a shared rate, so it needs rate")
    for name in ("retry_delay", "retry_backoff", "retry_on"):
        if name in fields and not fields.get("retries"):
            raise ValueError(f"{name}: it has no effect without retries")
    for name in ("retry_on", "queue"):
        fields.pop(name, None)
    for name, value in list(fields.items()):
        if name in ("max", "retries", "retry_backoff", "priority"):
            fields[name] = integer(name, value)
        elif name in ("retry_delay", "time_limit"):
            fields[f"{name}_s"] = whole_seconds(name, fields.pop(name))
        elif name == "rate":
            fields[name] = _rate(value)
        elif name == "limits":
            fields[name] = encode_limits(value)
        elif name == "schedule" and isinstance(value, list | tuple):
            fields[name] = [_text(name, each) for each in value]
        else:
            _text(name, value)
    return fields


def queue_name(queue: object) -> str:
    return "default" if queue is None else _text("queue", queue)


def retry_classes(retry_on: Any) -> tuple[type[BaseException], ...] | None:
    if retry_on is None:
        return None
    classes = tuple(retry_on) if isinstance(retry_on, list | tuple) else (retry_on,)
    if not all(isinstance(it, type) and issubclass(it, BaseException) for it in classes):
        raise TypeError(f"retry_on: expected exception classes, got {retry_on!r}")
    return classes


def submit_options(options: Json, task_key: str) -> Json:
    """Turns `rate` and `key` into an inline limit."""
    options = present(**options)
    rate, key = options.pop("rate", None), options.pop("key", None)
    if rate is not None:
        key = task_key if key is None else _text("key", key)
        limit = {"type": "rate", "key": key, **_rate(rate), "style": "sliding", "mode": "wait"}
        options["limits"] = [*encode_limits(options.get("limits", [])), limit]
    elif key is not None:
        raise ValueError("key: it names a shared rate, so it needs rate")
    return options


def _rate(text: object) -> Json:
    (rate,) = parse_rates(_text("rate", text))
    if rate.pop("unit") != "requests" or rate.keys() != {"count", "per_seconds"}:
        raise ValueError(f"rate: expected COUNT/DURATION, such as 10/1m or 500/1d; {text!r} needs a quota")
    return rate


def _text(field: str, value: object) -> str:
    if not (isinstance(value, str) and value):
        raise TypeError(f"{field}: expected a string, got {value!r}")
    return value
