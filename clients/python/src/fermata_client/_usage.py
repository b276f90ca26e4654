"""Feeds a response body to a meter as it passes by."""

import json
import re
from collections.abc import Callable
from typing import Any

from ._runtime import log

# A larger body or event is not parsed, and the estimate stays charged.
DOCUMENT_BYTES_MAX = 16 * 1024 * 1024

_LINE_END = re.compile(rb"\r\n|\r|\n")


class UsageReader:
    def __init__(self, read: Callable[[Any], None], is_sse: bool) -> None:
        self._read = read
        self._is_sse = is_sse
        self._document = bytearray()
        self._line = bytearray()
        self._is_after_cr = False

    def feed(self, chunk: bytes) -> None:
        if not self._is_sse:
            _append(self._document, chunk)
            return
        if not chunk:
            return
        # A CRLF may be split between chunks.
        *lines, rest = _LINE_END.split(chunk.removeprefix(b"\n") if self._is_after_cr else chunk)
        self._is_after_cr = chunk.endswith(b"\r")
        for line in lines:
            _append(self._line, line)
            if not self._line:
                self.end()
            elif self._line.startswith(b"data:"):
                _append(self._document, self._line[5:] + b"\n")
            self._line.clear()
        _append(self._line, rest)

    def end(self) -> None:
        """Ends the body or the current event."""
        document, self._document = self._document, bytearray()
        try:
            data = json.loads(document)
        except (ValueError, RecursionError):
            return
        try:
            self._read(data)
        except Exception:
            # The response is paid for, so a preset's bug must not lose it.
            log.exception("the preset cannot read the usage")


def _append(buffer: bytearray, data: bytes | bytearray) -> None:
    buffer += data[: DOCUMENT_BYTES_MAX - len(buffer)]
