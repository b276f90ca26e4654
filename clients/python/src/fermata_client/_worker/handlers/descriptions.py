"""Turns the end of an attempt's output into the description that its completion stores."""

from ..._base.json import Json
from ..._context.output import OutputBuffer

SUCCESS_BYTES_MAX = 4 * 1024
FAILURE_BYTES_MAX = 16 * 1024
CUT_MARK = b"[earlier output was cut]\n"


def tail(text: str, bytes_max: int, is_cut: bool = False) -> str:
    """The end of a text. With `is_cut`, its beginning is missing already."""
    encoded = text.encode(errors="replace")
    if is_cut or len(encoded) > bytes_max:
        encoded = CUT_MARK + encoded[len(CUT_MARK) - bytes_max :]
    return encoded.decode(errors="ignore")


def finish_output(completion: Json, buffer: OutputBuffer) -> None:
    """Appends the completion's description to the output, and replaces it with the end of that output."""
    if cause := completion.get("description"):
        buffer.add_cause(cause)
    bytes_max = FAILURE_BYTES_MAX if completion["code"] else SUCCESS_BYTES_MAX
    # The trailing newline does not count.
    offset, text = buffer.read(0, bytes_max + 1)
    if description := tail(text.removesuffix("\n"), bytes_max, is_cut=offset > 0):
        completion["description"] = description
