"""Reduces a JSON document of any size to the fields that vendors.json names, as it passes by."""

import json
import re

from .._quotas.vendor_rules import RULES

# A longer string becomes empty.
STRING_BYTES_MAX = 1024
# A list loses its further items, so that the fields after it still fit.
LIST_BYTES_MAX = 16 * 1024 * 1024
KEPT_BYTES_MAX = 4 * LIST_BYTES_MAX
DEPTH_MAX = 500
# The regular expression for strings needs memory for each escape.
_SLICE_BYTES = 64 * 1024

_WORDS = re.findall(r"\w+", json.dumps([RULES["vendors"], RULES["result"], RULES["deferred"]]))
_KEYS = {f'"{word}"'.encode() for word in [*_WORDS, "iterations", "error", "code"]}
_STRING = re.compile(rb'[^"\\]*(?:\\.[^"\\]*)*', re.DOTALL)
_PUNCTUATION = re.compile(rb'["{}\[\],:]')
_NESTING = re.compile(rb'["{}\[\]]')


class Skimmer:
    def __init__(self) -> None:
        self.kept = bytearray()
        self._token = b""
        self._backslash = b""
        self._is_in_string = False
        # Where each open object or list begins in `kept`.
        self._starts: list[int] = []
        # The depth inside the value that is being skipped, if any.
        self._skipped: int | None = None

    def feed(self, chunk: bytes | bytearray) -> None:
        for start in range(0, len(chunk), _SLICE_BYTES):
            data, self._backslash, at = self._backslash + chunk[start : start + _SLICE_BYTES], b"", 0
            while at < len(data) and len(self.kept) < KEPT_BYTES_MAX and len(self._starts) < DEPTH_MAX:
                at = self._read_string(data, at) if self._is_in_string else self._read_structure(data, at)

    def _read_string(self, data: bytes, at: int) -> int:
        match = _STRING.match(data, at)
        assert match
        stop = data[match.end() : match.end() + 1]
        self._extend(match[0])
        if stop == b'"':
            self._is_in_string = False
            self._extend(stop)
        else:
            self._backslash = stop
        return match.end() + 1

    def _read_structure(self, data: bytes, at: int) -> int:
        match = (_NESTING if self._skipped else _PUNCTUATION).search(data, at)
        self._extend(data[at : match.start() if match else None].strip())
        if not match:
            return len(data)
        mark = match[0]
        if mark == b'"':
            self._is_in_string = True
            self._extend(mark)
        elif self._skipped is not None and mark in b"{[":
            self._skipped += 1
        elif self._skipped:
            self._skipped -= 1
        else:
            self._skipped = None
            self._end_token(mark)
        return match.end()

    def _extend(self, data: bytes) -> None:
        if self._skipped is None:
            self._token += data[: STRING_BYTES_MAX - len(self._token)]

    def _end_token(self, mark: bytes) -> None:
        token, self._token = self._token, b""
        if mark == b":":
            if token in _KEYS:
                self._keep(token + mark)
            else:
                self._skipped = 0
            return
        if token:
            self._keep(token if len(token) < STRING_BYTES_MAX else b'""')
        if mark in b"{[":
            self._keep(mark)
            self._starts.append(len(self.kept) - 1)
        elif mark in b"}]":
            self.kept += mark
            del self._starts[-1:]
        elif self._is_in_full_list():
            self._skipped = 0

    def _is_in_full_list(self) -> bool:
        start = self._starts[-1] if self._starts else len(self.kept)
        return len(self.kept) - start > LIST_BYTES_MAX and self.kept[start] == ord("[")

    def _keep(self, token: bytes) -> None:
        is_first = not self.kept or self.kept[-1] in b"{[:"
        self.kept += token if is_first else b"," + token
