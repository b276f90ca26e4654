"""Turns what a handler returns into the value of its completion. No value may fail the job or a poll."""

import json

from ..._base.json import Json
from ..._base.params import check_json
from ..._http.call import encode_with
from ..._jobs.job_task import JobTask
from .errors import one_line

VALUE_BYTES_MAX = 64 * 1024

_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def value_fields(returned: object, task: JobTask | None = None) -> Json:
    """The `value` is encoded, so that no code of the application runs outside its handler."""
    try:
        return {"value": _encode(task.signature.dump_value(returned) if task else returned)}
    except BaseException as error:
        return {"value_error": one_line(error)}


def _encode(value: object) -> bytes:
    encoded = bytearray()
    # In pieces, because `encode` would hold the GIL for the whole of a huge value, and endanger the lease.
    for piece in _encoder.iterencode(value):
        encoded += piece.encode()
        if len(encoded) > VALUE_BYTES_MAX:
            raise ValueError(f"it has more than {VALUE_BYTES_MAX} bytes of JSON, which is the limit")
    # Checked last, when its size is known to be small.
    check_json(value, (list, tuple))
    return bytes(encoded)


def drop_value(completion: Json, why: str) -> bool:
    """Returns false if it has none."""
    if completion.pop("value", None) is None:
        return False
    completion["value_error"] = why
    return True


def encode_poll(poll: Json) -> Json | bytes:
    completed = poll.get("completed", ())
    if not any("value" in completion for completion in completed):
        return poll
    items = (encode_with(completion, "value", completion.get("value")) for completion in completed)
    return encode_with(poll, "completed", b"[%b]" % b",".join(items))
