"""The background loop's keep-alive connections to the nodes."""

import asyncio
import ssl
from typing import cast

from .._base.runtime import loop, now, spawn
from .._base.trust import Trust
from .endpoint import Endpoint, endpoint_of
from .wire import RawResponse, Request, ResponseParser

# Nodes close a connection after 30 idle seconds.
IDLE_S = 15
IDLE_PER_NODE_MAX = 8
# How long one of a host's addresses is tried before the next joins in.
NEXT_ADDRESS_S = 0.25
ABANDONED_CONNECT_S = 1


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
        connection = self._take_idle(request.node) or await self._connect(endpoint_of(request.node))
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

    async def _connect(self, endpoint: Endpoint) -> "_Connection":
        context = self._trust.context() if endpoint.is_tls else None
        connecting = spawn(
            loop().create_connection(
                lambda: _Connection(self._open),
                endpoint.host,
                endpoint.port,
                ssl=context,
                happy_eyeballs_delay=NEXT_ADDRESS_S,
            )
        )
        try:
            _, connection = await asyncio.shield(connecting)
        except asyncio.CancelledError:
            # asyncio leaks a socket that has just won its race if it is cancelled then.
            connecting.add_done_callback(_close_unused)
            loop().call_later(ABANDONED_CONNECT_S, connecting.cancel)
            raise
        except (OSError, UnicodeError) as error:
            if isinstance(error, ssl.SSLCertVerificationError):
                self._trust.reread()
                if self._trust.context() is not context:
                    return await self._connect(endpoint)
            raise ConnectError(str(error) or type(error).__name__) from error
        return connection


def _close_unused(connecting: "asyncio.Task[tuple[asyncio.Transport, _Connection]]") -> None:
    if not connecting.cancelled() and not connecting.exception():
        connecting.result()[1].close()


class _Connection(asyncio.Protocol):
    def __init__(self, open: set["_Connection"]) -> None:
        self._open = open
        self._parser = ResponseParser()
        self._response: asyncio.Future[RawResponse] | None = None
        """Set until the response is complete, also if its request is cancelled."""
        self._used_at = now()

    def is_reusable(self) -> bool:
        return self in self._open and self._response is None and now() < self._used_at + IDLE_S

    def close(self) -> None:
        self._open.discard(self)
        self._transport.abort()

    async def send(self, request: Request) -> RawResponse:
        if self not in self._open:
            raise ConnectError("the node closed the connection")
        self._transport.write(request.encode())
        self._response = loop().create_future()
        return await self._response

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._open.add(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._fail(str(error or "") or "the node closed the connection without a response")

    def eof_received(self) -> None:
        self._open.discard(self)
        # The end of the stream can be the end of a proxy's response.
        self.data_received(b"")

    def data_received(self, data: bytes) -> None:
        if self._response is None or self._response.done():
            return self.close()
        try:
            response = self._parser.feed(data)
        except ConnectionError as error:
            return self._fail(str(error))
        if response:
            self._response.set_result(response)
            self._response, self._parser, self._used_at = None, ResponseParser(), now()
            # After an early response, the rest of the request would precede the next one.
            if not response.keeps_connection or self._transport.get_write_buffer_size():
                self.close()

    def _fail(self, cause: str) -> None:
        self.close()
        if self._response and not self._response.done():
            self._response.set_exception(ConnectionError(cause))
