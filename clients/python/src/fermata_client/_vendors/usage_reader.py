"""Feeds a response body to a meter as it passes by."""

import json
import re
from collections.abc import Callable
from typing import Any, Literal

from .._base.runtime import log
from .skimmer import Skimmer

# A larger body, event or line is skimmed. A user's preset may need any field, so it does not get one.
DOCUMENT_BYTES_MAX = 16 * 1024 * 1024

Framing = Literal["document", "events", "lines"]

_LINE_END = re.compile(rb"\r\n|\r|\n")
_DATA = b"data:"


class UsageReader:
    def __init__(self, read: Callable[[Any], None], framing: Framing, skims: bool = False) -> None:
        self._read = read
        self._framing = framing
        self._skims = skims
        self._document = bytearray()
        self._skimmer: Skimmer | None = None
        self._line_start = b""
        self._is_after_cr = False

    def feed(self, chunk: bytes) -> None:
        if self._framing == "document" or not chunk:
            self._append(chunk)
            return
        # A CRLF may be split between chunks.
        *lines, rest = _LINE_END.split(chunk.removeprefix(b"\n") if self._is_after_cr else chunk)
        self._is_after_cr = chunk.endswith(b"\r")
        for line in lines:
            self._continue_line(line)
            if self._framing == "lines" or not self._line_start:
                self.end()
            self._line_start = b""
        self._continue_line(rest)

    def _continue_line(self, data: bytes) -> None:
        if self._framing == "lines":
            self._append(data)
            return
        missing = len(_DATA) - len(self._line_start)
        self._line_start += data[:missing]
        if self._line_start == _DATA:
            self._append(data[missing:])

    def _append(self, data: bytes) -> None:
        room = DOCUMENT_BYTES_MAX - len(self._document)
        if self._skims and not self._skimmer and len(data) > room:
            self._skimmer = Skimmer()
            self._skimmer.feed(self._document)
            self._document.clear()
        if self._skimmer:
            self._skimmer.feed(data)
        else:
            self._document += data[:room]

    def end(self) -> None:
        """Ends the body, or the current event or line."""
        document = self._skimmer.kept if self._skimmer else self._document
        self._document, self._skimmer = bytearray(), None
        try:
            data = json.loads(document)
        except (ValueError, RecursionError):
            return
        try:
            self._read(data)
        except Exception:
            # The response is paid for, so a preset's bug must not lose it.
            log.exception("the preset cannot read the usage")
