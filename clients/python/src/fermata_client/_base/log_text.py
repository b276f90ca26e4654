"""Keeps text from jobs and responses from forging a line of the log, or from controlling a terminal."""

import contextlib
import logging
import traceback


def escaped(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def escape_record(record: logging.LogRecord) -> bool:
    """A filter. It keeps the template and `exc_info`, by which error trackers group their events."""
    if isinstance(record.args, tuple):
        record.args = tuple(map(_escaped_argument, record.args))
    if record.exc_info:
        # Any use of an exception can run the application's code, which can raise another.
        with contextlib.suppress(BaseException):
            record.exc_text = "\n".join(_lines(traceback.format_exception(*record.exc_info)))
    return True


def _escaped_argument(argument: object) -> object:
    is_text = isinstance(argument, str | BaseException)
    return escaped(str(argument)) if is_text and not str(argument).isprintable() else argument


def _lines(parts: list[str]) -> list[str]:
    lines: list[str] = []
    follows_message = False
    for part in (part.removesuffix("\n") for part in parts):
        is_link_to_cause = part.startswith("\n")
        if is_link_to_cause or part.startswith((" ", "Traceback (")):
            lines += map(escaped, part.split("\n"))
            follows_message &= not is_link_to_cause
        else:
            # The lines of an exception's notes come one by one.
            lines.append(("  " if follows_message else "") + escaped(part))
            follows_message = True
    return lines
