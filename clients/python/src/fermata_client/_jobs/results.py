"""What a job or a step has produced."""

from dataclasses import dataclass

from .._base.json import Json
from .._base.strict import strict
from .._errors import FermataError


@strict
@dataclass(frozen=True, kw_only=True)
class ChildCounts:
    """How many children a job has, and how many of them have ended."""

    total: int
    succeeded: int
    failed: int
    """Those that failed for good, were cancelled or were aborted."""


def child_counts_of(data: Json) -> ChildCounts | None:
    if not (counts := data.get("child_counts")):
        return None
    return ChildCounts(total=counts["total"], succeeded=counts["succeeded"], failed=counts["failed"])


@strict
@dataclass(frozen=True, kw_only=True)
class JobProgress:
    """What a running job has last reported. `done` may exceed `total`, and `total` may be 0."""

    done: int
    total: int


def progress_of(data: Json) -> JobProgress | None:
    if not (progress := data.get("progress")):
        return None
    return JobProgress(done=progress["done"], total=progress["total"])


def error_of(data: Json) -> str | None:
    """A job's summary has it as `error_line`."""
    return data.get("error") or data.get("error_line")


def value_of(data: Json, name: str) -> object:
    """Raises unless the value is known, because None would pass for what the handler returned."""
    result = data.get("result")
    if result is None:
        raise FermataError(f"{name} has no value, because it has not ended")
    if result != "succeeded":
        outcome = "failed" if result == "failed" else f"was {result}"
        error = error_of(data)
        raise FermataError(f"{name} {outcome}: {error}" if error else f"{name} {outcome}")
    if "value_error" in data:
        raise FermataError(f"the value of {name} was not stored: {data['value_error']}")
    return data.get("value")
