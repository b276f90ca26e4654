"""Turns the end of a handler into its attempt's completion."""

from ..._base.json import Json
from ..._context.attempt import LEASE_ENDING
from ..._http.call import encode
from ..handlers import descriptions, values
from ..handlers.execution import CODE_INTERRUPTED, Execution
from .events import Ending
from .ledger import RESULTS_BYTES_MAX

# Holds a job's error, in a last poll that has no room for whole descriptions.
SHORT_DESCRIPTION_BYTES_MAX = 2048


def ending_of(execution: Execution) -> Ending:
    job, attempt, result = execution.job, execution.attempt, execution.result
    is_uncalled = result.pop("is_uncalled", False)
    if attempt.is_interrupted and result["code"] == 0:
        result = {"code": CODE_INTERRUPTED, "description": f"stopped: {attempt.stop_reason or LEASE_ENDING}"}
    elif "throttled" in job.reported and result["code"] == 0:
        # It is the job's error if the cluster cannot requeue it.
        result = {"code": 0, "description": "refused by the vendor"}
    is_permanent = result.pop("retry", None) is False
    completion = {**job.reported, "job": job.id, "attempt": job.attempt, **result}
    if "children" in result:
        completion["children"] = len(result["children"])
    if attempt.buffer.end() or "description" in completion:
        descriptions.finish_output(completion, attempt.buffer)
    return Ending(
        completion, size_of(completion), attempt.is_interrupted, is_permanent, is_uncalled=is_uncalled
    )


def size_of(completion: Json) -> int:
    """The bytes of JSON in its value and description."""
    description = completion.get("description")
    return len(completion.get("value", b"")) + (len(encode(description)) if description else 0)


def fit_last_poll(completions: list[Json]) -> None:
    """Shortens the completions of a poll that no other can follow."""
    if sum(map(size_of, completions)) > RESULTS_BYTES_MAX:
        for completion in completions:
            if text := completion.get("description"):
                completion["description"] = descriptions.tail(text, SHORT_DESCRIPTION_BYTES_MAX)
    room = RESULTS_BYTES_MAX
    for completion in completions:
        if (size := size_of(completion)) <= room:
            room -= size
        else:
            values.drop_value(completion, "its worker had to exit before it could send it")
