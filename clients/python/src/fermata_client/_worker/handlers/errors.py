"""Describes the exception of a failed handler."""

import builtins
import traceback
from collections.abc import Callable

from .child_processes import CAUSES_MAX
from .descriptions import tail

# It must not push the handler's last lines out of the output.
TRACEBACK_BYTES_MAX = 64 * 1024
SUMMARY_LENGTH_MAX = 500
# Leaves room for the cause, by which the failure is grouped too.
WRAPPER_LENGTH_MAX = 80

# Python 3.10 has none.
_GROUP = getattr(builtins, "BaseExceptionGroup", ())


def or_empty(render: Callable[[], str]) -> str:
    """Any use of an exception can run the application's code, which can raise another."""
    try:
        return render()
    except BaseException:
        return ""


def one_line(error: BaseException) -> str:
    """Its message, in a form that any completion can hold."""
    text = or_empty(lambda: str(error)[:SUMMARY_LENGTH_MAX].encode(errors="replace").decode())
    return " ".join(text.split()) or type(error).__name__


def describe(error: BaseException) -> str:
    """The end of the traceback. The cluster groups failures by the last line, so that names the cause."""
    text = (
        or_empty(lambda: "".join(traceback.format_exception(error)))
        or or_empty(lambda: "".join(traceback.format_tb(error.__traceback__)))
    ).rstrip()
    summary = (or_empty(lambda: _summary(error)) or _line(error))[:SUMMARY_LENGTH_MAX]
    if not text.endswith(f"\n{summary}"):
        text += f"\n{summary}"
    # A failure belongs to the same group whether its job ran on a thread or in a child process.
    return tail(text.replace("__mp_main__.", ""), TRACEBACK_BYTES_MAX)


def _summary(error: BaseException) -> str:
    outer = inner = ungrouped(error)
    for _ in range(CAUSES_MAX):
        # A process pool attaches the child's traceback as a cause.
        if inner.__cause__ is None or type(inner.__cause__).__name__.endswith("RemoteTraceback"):
            break
        inner = ungrouped(inner.__cause__)
    if inner is outer:
        return _line(outer)
    return f"{_line(outer)[:WRAPPER_LENGTH_MAX]}, caused by {_line(inner)}"


def ungrouped(error: BaseException) -> BaseException:
    """A group's own message is the same for any failure."""
    while issubclass(type(error), _GROUP):
        error = error.exceptions[0]  # type: ignore[attr-defined]
    return error


def _line(error: BaseException) -> str:
    name = type(error).__name__
    text = (
        # A syntax error's own line follows some that are indented.
        or_empty(lambda: next(line for line in traceback.format_exception_only(error) if line[:1].strip()))
        or or_empty(lambda: f"{name}: {error}")
        or name
    )
    kind, _, message = text.partition(": ")
    return (f"{kind}: {message.lstrip()}" if message.strip() else kind).splitlines()[0]
