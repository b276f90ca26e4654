"""Asks for the usage of a chat stream, and hides the additional event from the caller."""

import json
import re
from typing import Any

from .._quotas.vendor_rules import RULES, find
from .messages import Request

_RULES = RULES["usage_option"]
HOSTS_MAX = 100
# A longer event is not the one with the usage, and is not held back.
EVENT_BYTES_MAX = 64 * 1024

_EVENT_END = re.compile(rb"\r\n\r\n|\n\n|\r\r")
_IS_FINISHED = re.compile(rb'"finish_reason"\s*:\s*"')
_HAS_USAGE = re.compile(rb'"usage"\s*:\s*\{')


def can_add(request: Request, path: str, body: Any) -> bool:
    if not (re.search(_RULES["route"], path) and find(body, ["stream"]) == [True]):
        return False
    options = body.get("stream_options") or {}
    is_signed = any(name in request.headers for name in _RULES["signature_headers"])
    return isinstance(options, dict) and "include_usage" not in options and not is_signed


class UsageOption:
    """`stream_options.include_usage` for one request."""

    def __init__(self, body: dict[str, Any], host: str, is_accepted_by: dict[str, bool]) -> None:
        options = {**(body.get("stream_options") or {}), "include_usage": True}
        text = json.dumps({**body, "stream_options": options}, ensure_ascii=False, separators=(",", ":"))
        self.body: bytes | None = text.encode(errors="backslashreplace")
        """What to send instead of the caller's body, until the server rejects it."""
        self._host, self._is_accepted_by = host, is_accepted_by

    def should_resend(self, status: int, content: bytes) -> bool:
        """Only a success without the option proves that it caused the error."""
        if status < 300:
            if len(self._is_accepted_by) >= HOSTS_MAX:
                self._is_accepted_by.clear()
            self._is_accepted_by[self._host] = self.body is not None
        if self.body is None or status not in _RULES["rejection_statuses"]:
            return False
        if self._is_accepted_by.get(self._host) and not re.search(_RULES["rejection"].encode(), content):
            return False
        self.body = None
        return True


class UsageEventFilter:
    """Drops the event without choices, on which `chunk.choices[0]` would fail."""

    def __init__(self) -> None:
        self._held = b""

    def feed(self, chunk: bytes) -> bytes:
        data, start, events = self._held + chunk, 0, []
        for match in _EVENT_END.finditer(data):
            events.append(data[start : match.end()])
            start = match.end()
        self._held = data[start:]
        # A caller may stop reading at the finish reason, so that waits for the usage that follows it.
        if events and _IS_FINISHED.search(events[-1]) and not _HAS_USAGE.search(events[-1]):
            self._held = events.pop() + self._held
        if len(self._held) > EVENT_BYTES_MAX:
            # The last bytes may be a part of the blank line.
            events.append(self._held[:-3])
            self._held = self._held[-3:]
        return b"".join(event for event in events if not _is_only_usage(event))

    def end(self) -> bytes:
        rest, self._held = self._held, b""
        start = match.end() if (match := _EVENT_END.search(rest)) else 0
        return rest[:start] if _is_only_usage(rest[start:]) else rest


def _is_only_usage(event: bytes) -> bool:
    if not _HAS_USAGE.search(event):
        return False
    try:
        data = json.loads(b"".join(line[5:] for line in event.splitlines() if line.startswith(b"data:")))
    except (ValueError, RecursionError):
        return False
    return bool(find(data, ["usage"])) and not any(find(data, ["choices", "error"]))
