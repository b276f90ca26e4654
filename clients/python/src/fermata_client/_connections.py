"""Keep-alive HTTP/1.1 connections to the nodes.

They use h11 directly, because the layers that httpx2 puts on it cost several times as much as it does.
"""

import asyncio
import functools
import json
import ssl
from decimal import Decimal
from typing import Any, NamedTuple, cast

import h11
import httpx2

from ._runtime import loop, now
from ._trust import Trust

# Nodes close a connection after 30 idle seconds.
IDLE_S = 15
IDLE_PER_NODE_MAX = 8
# How long one of a host's addresses is tried before the next joins in.
NEXT_ADDRESS_S = 0.25

parse_url = functools.lru_cache(maxsize=128)(httpx2.URL)


class Request(NamedTuple):
    method: str
    node: str
    path: str
    headers: dict[str, str]
    content: bytes


class RawResponse(NamedTuple):
    status: int
    headers: dict[str, str]
    content: bytes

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


class ConnectError(OSError):
    """The request was not sent."""


class Connections:
    def __init__(self, trust: Trust) -> None:
        self._trust = trust
        self._open: set[_Connection] = set()
        self._idle: dict[str, list[_Connection]] = {}

    def close(self) -> None:
        for connection in list(self._open):
            connection.close()

    async def exchange(self, request: Request) -> RawResponse:
        """Raises `OSError` if there is no valid response. Cancelling it closes the connection."""
        connection = self._take_idle(request.node) or await self._connect(parse_url(request.node))
        try:
            return await connection.send(request)
        finally:
            idle = self._idle.setdefault(request.node, [])
            if connection.is_reusable() and len(idle) < IDLE_PER_NODE_MAX:
                idle.append(connection)
            else:
                connection.close()

    def _take_idle(self, node: str) -> "_Connection | None":
        idle = self._idle.get(node)
        while idle:
            connection = idle.pop()
            if connection.is_reusable():
                return connection
            connection.close()
        return None

    async def _connect(self, url: httpx2.URL) -> "_Connection":
        is_tls, context = url.scheme == "https", self._trust.context
        try:
            _, connection = await loop().create_connection(
                lambda: _Connection(url, self._open),
                url.raw_host.decode(),
                url.port or (443 if is_tls else 80),
                ssl=context if is_tls else None,
                happy_eyeballs_delay=NEXT_ADDRESS_S,
            )
        except (OSError, UnicodeError) as error:
            if isinstance(error, ssl.SSLCertVerificationError):
                self._trust.reread()
                if self._trust.context is not context:
                    return await self._connect(url)
            raise ConnectError(str(error) or type(error).__name__) from error
        return connection


class _Connection(asyncio.Protocol):
    def __init__(self, url: httpx2.URL, open: set["_Connection"]) -> None:
        self._host, self._prefix = url.netloc.decode(), url.raw_path.rstrip(b"/")
        self._open = open
        self._http = h11.Connection(h11.CLIENT)
        self._response: asyncio.Future[RawResponse] | None = None
        self._head: h11.Response | None = None
        self._chunks: list[bytes] = []
        self._used_at = now()

    def is_reusable(self) -> bool:
        return self in self._open and self._http.our_state is h11.IDLE and now() < self._used_at + IDLE_S

    def close(self) -> None:
        self._open.discard(self)
        self._transport.abort()

    async def send(self, request: Request) -> RawResponse:
        if self not in self._open:
            raise ConnectError("the node closed the connection")
        headers = [("host", self._host), *request.headers.items()]
        if request.method != "GET":
            headers.append(("content-length", str(len(request.content))))
        head = h11.Request(
            method=request.method, target=self._prefix + request.path.encode(), headers=headers
        )
        events = (head, h11.Data(request.content), h11.EndOfMessage())
        self._response = loop().create_future()
        self._transport.write(b"".join([self._http.send(event) for event in events]))
        return await self._response

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._open.add(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._fail(str(error or "") or "the node closed the connection without a response")

    def eof_received(self) -> None:
        self._open.discard(self)
        # The end of the stream can be the end of a proxy's response.
        if self._head:
            self.data_received(b"")

    def data_received(self, data: bytes) -> None:
        if self._response is None or self._response.done():
            return self.close()
        self._http.receive_data(data)
        try:
            while not isinstance(event := self._http.next_event(), h11.EndOfMessage):
                if isinstance(event, h11.Response):
                    self._head = event
                elif isinstance(event, h11.Data):
                    self._chunks.append(event.data)
                elif not isinstance(event, h11.InformationalResponse):
                    return
        except h11.RemoteProtocolError as error:
            return self._fail(f"invalid response: {error}")
        assert self._head
        headers = {name.decode(): value.decode("latin-1") for name, value in self._head.headers}
        self._response.set_result(RawResponse(self._head.status_code, headers, b"".join(self._chunks)))
        self._response, self._head, self._chunks, self._used_at = None, None, [], now()
        if self._http.our_state is self._http.their_state is h11.DONE and not self._http.trailing_data[0]:
            self._http.start_next_cycle()

    def _fail(self, cause: str) -> None:
        self.close()
        if self._response and not self._response.done():
            self._response.set_exception(ConnectionError(cause))
