"""HTTP/1.1 requests and responses as bytes, for every connection to a node or its proxy (RFC 9112).

h11 takes ten times as long for a response. httptools is compiled, and has no wheels for some platforms.
"""

import functools
import json
import re
from collections.abc import Generator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple, TypeVar

import httpx2

T = TypeVar("T")

# It also limits the size line of a chunk, and the trailers.
HEAD_BYTES_MAX = 64 * 1024
# Several times the report of a full watch, which is a node's largest response.
BODY_BYTES_MAX = 256 * 1024 * 1024
INTERIM_RESPONSES_MAX = 16

parse_url = functools.lru_cache(maxsize=128)(httpx2.URL)

_STATUS_LINE = re.compile(r"HTTP/1\.(\d) ([1-9]\d\d)(?: |\r?$)", re.ASCII)
_HEAD_END = re.compile(rb"\n\r?\n")
_LINE_END = re.compile(rb"\r\n")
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
        host, prefix = _host_and_prefix(self.node)
        lines = [f"{self.method} {prefix}{self.path} HTTP/1.1", f"host: {host}"]
        lines += map(": ".join, self.headers.items())
        if not all(map(str.isprintable, lines)):
            # It does not show the line, which may have the API key.
            raise ValueError("a request's path or header has a control character")
        return "\r\n".join(lines).encode()

    def encode(self) -> bytes:
        return self.head() + b"\r\n\r\n" if self.method == "GET" else with_content(self.head(), self.content)


def with_content(head: bytes, content: bytes) -> bytes:
    return b"%b\r\ncontent-length: %d\r\n\r\n%b" % (head, len(content), content)


@functools.lru_cache(maxsize=128)
def _host_and_prefix(node: str) -> tuple[str, str]:
    url = parse_url(node)
    return url.netloc.decode(), url.raw_path.decode().rstrip("/")


class RawResponse(NamedTuple):
    status: int
    headers: Mapping[str, str]
    content: bytes
    keeps_connection: bool = True

    def json(self) -> dict[str, Any] | None:
        try:
            try:
                body = json.loads(self.content)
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


# It yields when it needs more bytes, and is sent them. No bytes mean the end of the stream.
_Step = Generator[None, bytes, T]


class ResponseParser:
    """Reads the response to one request."""

    def __init__(self) -> None:
        self._steps = _read_response(bytearray())
        next(self._steps)

    def feed(self, data: bytes) -> RawResponse | None:
        """Returns the response once it is complete. Empty `data` is the end of the stream.

        Raises `ConnectionError` if there will be none.
        """
        try:
            self._steps.send(data)
        except StopIteration as end:
            response: RawResponse | None = end.value
            if response is None:
                raise ConnectionError("an interrupt ended the reading of the response") from None
            return response
        return None


def _read_response(buffer: bytearray) -> _Step[RawResponse]:
    for _ in range(INTERIM_RESPONSES_MAX + 1):
        status, headers, is_kept = _parse_head((yield from _read_until(buffer, _HEAD_END)))
        if status >= 200:
            break
    else:
        raise InvalidResponse("too many interim responses")
    if status in (204, 304):
        content = b""
    elif "transfer-encoding" in headers:
        if headers["transfer-encoding"].lower() != "chunked":
            raise InvalidResponse("unsupported transfer-encoding")
        content = yield from _read_chunks(buffer)
        # With both headers, a proxy on the way may have seen another end of the response.
        is_kept = is_kept and "content-length" not in headers
    elif "content-length" in headers:
        content = yield from _read_exactly(buffer, _content_length(headers["content-length"]))
    else:
        _check_body_size(len(buffer))
        while data := (yield):
            buffer += data
            _check_body_size(len(buffer))
        content, is_kept = bytes(buffer), False
    # Extra bytes would pass for the next response.
    return RawResponse(status, headers, content, is_kept and not buffer)


# The heads of frequent calls differ only in their date and length.
@functools.lru_cache(maxsize=32)
def _parse_head(head: bytes) -> tuple[int, Mapping[str, str], bool]:
    """Returns the status, the headers, and whether they allow another request."""
    first, *lines = head.decode("latin-1").split("\n")
    if not (start := _STATUS_LINE.match(first)):
        raise InvalidResponse(f"{first[:40]!r} is not a status line")
    headers: dict[str, str] = {}
    name = ""
    for line in lines:
        if name and line.startswith((" ", "\t")):
            headers[name] = f"{headers[name]} {line.strip()}".lstrip()
            continue
        name, colon, value = line.partition(":")
        name, value = name.lower(), value.strip()
        if not (name and colon) or " " in name:
            raise InvalidResponse(f"{line[:40]!r} is not a header")
        # A proxy may repeat a header, whose value must then stay usable.
        if headers.setdefault(name, value) != value:
            headers[name] += f", {value}"
    return int(start[2]), headers, start[1] != "0" and "close" not in headers.get("connection", "").lower()


def _content_length(value: str) -> int:
    if not (length := _LENGTH.fullmatch(value)):
        raise InvalidResponse(f"{value[:40]!r} is not a content-length")
    return _check_body_size(int(length[1]))


def _check_body_size(size: int) -> int:
    if size > BODY_BYTES_MAX:
        raise InvalidResponse(f"its body exceeds {BODY_BYTES_MAX} bytes")
    return size


def _read_chunks(buffer: bytearray) -> _Step[bytes]:
    content = bytearray()
    while True:
        if not (line := _CHUNK_SIZE.fullmatch((yield from _read_until(buffer, _LINE_END)))):
            raise InvalidResponse("a chunk has no size")
        if not (size := int(line[1], 16)):
            break
        _check_body_size(len(content) + size)
        content += yield from _read_exactly(buffer, size)
        if (yield from _read_exactly(buffer, 2)) != b"\r\n":
            raise InvalidResponse("a chunk exceeds its size")
    trailer_bytes = 0
    while trailer := (yield from _read_until(buffer, _LINE_END)):
        if (trailer_bytes := trailer_bytes + len(trailer)) > HEAD_BYTES_MAX:
            raise InvalidResponse(f"its trailers exceed {HEAD_BYTES_MAX} bytes")
    return bytes(content)


def _read_until(buffer: bytearray, end: re.Pattern[bytes]) -> _Step[bytes]:
    """Consumes the delimiter too, which has at most three bytes."""
    searched = 0
    while not (found := end.search(buffer, searched, HEAD_BYTES_MAX)):
        if len(buffer) >= HEAD_BYTES_MAX:
            raise InvalidResponse(f"its head or a line exceeds {HEAD_BYTES_MAX} bytes")
        searched = max(0, len(buffer) - 2)
        buffer += _required((yield))
    text = bytes(buffer[: found.start()])
    del buffer[: found.end()]
    return text


def _read_exactly(buffer: bytearray, size: int) -> _Step[bytes]:
    while len(buffer) < size:
        buffer += _required((yield))
    content = bytes(buffer[:size])
    del buffer[:size]
    return content


def _required(data: bytes) -> bytes:
    if not data:
        raise ConnectionError("the node closed the connection without a response")
    return data
