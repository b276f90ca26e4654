"""HTTP/1.1 requests and responses as bytes, for every connection to a node or its proxy (RFC 9112).

h11 takes ten times as long for a response. httptools is compiled, and has no wheels for some platforms.
"""

import functools
import json
import re
from decimal import Decimal
from typing import Any, NamedTuple

from .endpoint import endpoint_of

# It includes interim responses. It also limits the size line of a chunk, and the trailers.
HEAD_BYTES_MAX = 64 * 1024
# Several times the report of a full watch, which is a node's largest response.
BODY_BYTES_MAX = 256 * 1024 * 1024

_STATUS_LINE = re.compile(rb"HTTP/1\.(\d) ([1-9]\d\d)(?: |\r?$)")
_HEAD_END = re.compile(rb"\n\r?\n")
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,16})[ \t]*(?:;.*)?")
# A proxy may join repeated headers into a list.
_LENGTH = re.compile(r"([0-9]{1,19})(?: *, *\1)*")


class Request(NamedTuple):
    method: str
    node: str
    path: str
    headers: dict[str, str]
    content: bytes

    def head(self) -> bytes:
        """The request line and the headers, which `with_content` completes."""
        endpoint = endpoint_of(self.node)
        lines = [f"{self.method} {endpoint.prefix}{self.path} HTTP/1.1", f"host: {endpoint.authority}"]
        lines += map(": ".join, self.headers.items())
        if not all(map(str.isprintable, lines)):
            # It does not show the line, which may have the API key.
            raise ValueError("a request's path or header has a control character")
        return "\r\n".join(lines).encode()

    def encode(self) -> bytes:
        return self.head() + b"\r\n\r\n" if self.method == "GET" else with_content(self.head(), self.content)


def with_content(head: bytes, content: bytes) -> bytes:
    return b"%b\r\ncontent-length: %d\r\n\r\n%b" % (head, len(content), content)


class RawResponse(NamedTuple):
    status: int
    headers: dict[str, str]
    content: bytes
    keeps_connection: bool = True

    def json(self) -> dict[str, Any] | None:
        try:
            try:
                # Decoding it first spares the detection of the encoding.
                body = json.loads(self.content.decode())
            except ValueError:
                # Python limits an int's digits, and one job's params must not spoil a whole response.
                body = json.loads(self.content, parse_int=_integer)
        except ValueError:
            return None
        return body if isinstance(body, dict) else None


def _integer(digits: str) -> int | Decimal:
    try:
        return int(digits)
    except ValueError:
        return Decimal(digits)


class InvalidResponse(ConnectionError):
    def __init__(self, why: str) -> None:
        super().__init__(f"invalid response: {why}")


class ResponseParser:
    """Reads the response to one request."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._head: tuple[int, dict[str, str], bool] | None = None
        self._head_room = HEAD_BYTES_MAX
        self._length: int | None = None
        self._chunks: _Chunks | None = None

    def feed(self, data: bytes) -> RawResponse | None:
        """Returns the response once it is complete. Empty `data` is the end of the stream.

        Raises `ConnectionError` if there will be none.
        """
        buffer = self._buffer
        buffer += data
        if head := self._head or self._read_head():
            status, headers, is_kept = head
            # Extra bytes end the connection, because they would pass for the next response.
            if (length := self._length) is not None:
                if len(buffer) >= length:
                    return RawResponse(
                        status, headers, bytes(buffer[:length]), is_kept and len(buffer) == length
                    )
            elif self._chunks:
                if self._chunks.read(buffer):
                    # With a length too, a proxy on the way may have seen another end of the response.
                    is_kept = is_kept and not buffer and "content-length" not in headers
                    return RawResponse(status, headers, bytes(self._chunks.content), is_kept)
            elif data:
                _check_body_size(len(buffer))
            else:
                return RawResponse(status, headers, bytes(buffer), False)
        if not data:
            raise ConnectionError("the node closed the connection without a response")
        return None

    def _read_head(self) -> tuple[int, dict[str, str], bool] | None:
        """Skips interim responses, and finds out where the body ends."""
        buffer, status = self._buffer, 0
        while status < 200:
            if not (found := _HEAD_END.search(buffer, 0, self._head_room)):
                if len(buffer) >= self._head_room:
                    raise InvalidResponse(f"its head exceeds {HEAD_BYTES_MAX} bytes")
                return None
            start, end = found.span()
            status, headers, _ = head = _parse_head(bytes(buffer[:start]))
            del buffer[:end]
            self._head_room -= end
        if status in (204, 304):
            self._length = 0
        elif "transfer-encoding" in headers:
            if headers["transfer-encoding"].lower() != "chunked":
                raise InvalidResponse("unsupported transfer-encoding")
            self._chunks = _Chunks()
        elif "content-length" in headers:
            self._length = _content_length(headers["content-length"])
        self._head = head
        return head


class _Chunks:
    """Decodes a chunked body."""

    def __init__(self) -> None:
        self.content = bytearray()
        self._trailer_bytes: int | None = None
        """Set after the last chunk."""

    def read(self, buffer: bytearray) -> bool:
        """Consumes whole chunks and trailers. Returns whether the body has ended."""
        while (line_end := buffer.find(b"\r\n", 0, HEAD_BYTES_MAX)) >= 0:
            start = end = line_end + 2
            if self._trailer_bytes is not None:
                self._trailer_bytes += end
                if self._trailer_bytes > HEAD_BYTES_MAX:
                    raise InvalidResponse(f"its trailers exceed {HEAD_BYTES_MAX} bytes")
            elif not (line := _CHUNK_SIZE.fullmatch(buffer, 0, line_end)):
                raise InvalidResponse("a chunk has no size")
            elif size := int(line[1], 16):
                _check_body_size(len(self.content) + size)
                if len(buffer) < (end := start + size + 2):
                    return False
                if buffer[end - 2 : end] != b"\r\n":
                    raise InvalidResponse("a chunk exceeds its size")
                self.content += buffer[start : end - 2]
            else:
                self._trailer_bytes = 0
            del buffer[:end]
            if line_end == 0:
                return True
        if len(buffer) >= HEAD_BYTES_MAX:
            raise InvalidResponse(f"a line exceeds {HEAD_BYTES_MAX} bytes")
        return False


def _parse_head(head: bytes) -> tuple[int, dict[str, str], bool]:
    """Returns the status, the headers, and whether they allow another request."""
    # A line that begins with a blank continues the one before.
    if b"\n " in head or b"\n\t" in head:
        head = re.sub(rb"\r?\n[ \t]+", b" ", head)
    first, *lines = head.split(b"\n")
    status, is_persistent = _parse_status(first)
    headers = dict(map(_parse_header, lines))
    if len(headers) < len(lines):
        headers = {}
        for name, value in map(_parse_header, lines):
            # A proxy may repeat a header, whose value must then stay usable.
            if headers.setdefault(name, value) != value:
                headers[name] += f", {value}"
    return status, headers, is_persistent and "close" not in headers.get("connection", "").lower()


# Most lines are the same in every response, so these three are cached.
@functools.lru_cache(maxsize=16)
def _parse_status(line: bytes) -> tuple[int, bool]:
    """Also returns whether the version keeps connections by default."""
    if not (found := _STATUS_LINE.match(line)):
        raise InvalidResponse(f"{line[:40]!r} is not a status line")
    return int(found[2]), found[1] != b"0"


@functools.lru_cache(maxsize=64)
def _parse_header(line: bytes) -> tuple[str, str]:
    name, colon, value = line.decode("latin-1").partition(":")
    if not (name and colon) or " " in name:
        raise InvalidResponse(f"{line[:40]!r} is not a header")
    return name.lower(), value.strip()


@functools.lru_cache(maxsize=16)
def _content_length(value: str) -> int:
    if not (length := _LENGTH.fullmatch(value)):
        raise InvalidResponse(f"{value[:40]!r} is not a content-length")
    return _check_body_size(int(length[1]))


def _check_body_size(size: int) -> int:
    if size > BODY_BYTES_MAX:
        raise InvalidResponse(f"its body exceeds {BODY_BYTES_MAX} bytes")
    return size
