"""Sends a lone call from its caller's thread, because waking the background loop costs more than the call.

The request is the batch that the loop would send, on a kept connection to the known leader. If its response
is late or needs any decision, the loop takes over the open exchange as the call's first attempt.
"""

import asyncio
import contextlib
import math
import socket
import ssl
import sys
from collections.abc import Mapping
from typing import Any, NamedTuple

from .._base import green
from .._base.runtime import now, resolve
from .._base.trust import Trust
from .connections import IDLE_S
from .endpoint import endpoint_of
from .wire import RawResponse, Request, ResponseParser, with_content

# How long a caller waits for a response before the loop takes over.
HANDOVER_S = 0.05
# How long calls stay with the loop, which can batch them, after two have overlapped.
OVERLAP_COOLDOWN_S = 0.25
CONNECT_S = 2
CONNECT_INTERVAL_S = 1
# The default event loop of Windows cannot watch a socket.
CAN_AWAIT = sys.platform != "win32"

# An item of a batch's response.
Result = dict[str, Any]

_WOULD_BLOCK = (BlockingIOError, TimeoutError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


def _would_block(error: OSError) -> bool:
    # The system's own timeout has an `errno`, and is final.
    return isinstance(error, _WOULD_BLOCK) and not (isinstance(error, TimeoutError) and error.errno)


def cluster_view(headers: Mapping[str, str]) -> tuple[str | None, ...]:
    """What a response says about the cluster. Only the loop handles a change of it."""
    get = headers.get
    return get("fermata-leader"), get("fermata-cluster"), get("fermata-members")


class Route(NamedTuple):
    """How the loop last reached the leader."""

    request: Request
    """Has the headers of a batch, except `Prefer`."""
    view: tuple[str | None, ...]
    epoch: int


class _Connection:
    def __init__(self, route: Route, trust: Trust) -> None:
        endpoint = endpoint_of(route.request.node)
        self.socket = socket.create_connection((endpoint.host, endpoint.port), CONNECT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if endpoint.is_tls:
            self.socket = trust.context().wrap_socket(self.socket, server_hostname=endpoint.host)
        self.head, self.route, self.used_at = route.request.head(), route, now()

    def __del__(self) -> None:
        # It changes threads, and an interrupt may leave it with none.
        if hasattr(self, "socket"):
            self.socket.close()

    def is_open(self) -> bool:
        """An idle connection has nothing to read, unless the node has closed it."""
        self.socket.settimeout(0)
        try:
            self.socket.recv(1)
        except OSError as error:
            return _would_block(error)
        return False


class Exchange:
    """A request that was sent directly. One thread at a time waits for its response."""

    def __init__(self, connection: _Connection, idle: list[_Connection]) -> None:
        self.route, self.sent_at = connection.route, now()
        self._connection: _Connection | None = connection
        self._idle, self._parser, self._unsent = idle, ResponseParser(), b""
        self._outcome: RawResponse | OSError | None = None
        self._has_same_view = False

    def send(self, body: bytes, preferences: str) -> None:
        """Never blocks. What the socket does not take at once is sent during the wait."""
        connection = self._connection
        assert connection
        self._unsent = with_content(b"%b\r\nprefer: %b" % (connection.head, preferences.encode()), body)
        try:
            self._write(connection)
        except OSError as error:
            self._outcome, self._connection = error, None

    def wait(self) -> Result | None:
        """Returns the batch's only result, or None if the loop must take over."""
        self._advance(HANDOVER_S)
        return self._result()

    async def await_result(self) -> Result | None:
        await self._advance_later(HANDOVER_S)
        return self._result()

    async def response(self) -> RawResponse:
        """For the loop. Raises `OSError` if there is no valid response."""
        try:
            await self._advance_later(None)
        finally:
            self._connection = None
        if isinstance(self._outcome, RawResponse):
            return self._outcome
        raise self._outcome or ConnectionError()

    async def _advance_later(self, seconds: float | None) -> None:
        if not self._connection:
            return
        running, connection = asyncio.get_running_loop(), self._connection
        ended, descriptor = running.create_future(), connection.socket.fileno()
        is_writing = bool(self._unsent)

        def stop_watching() -> None:
            running.remove_reader(descriptor)
            if is_writing:
                running.remove_writer(descriptor)

        def on_ready() -> None:
            if self._advance(0):
                # At once, because another thread may have the connection by the time that this task resumes.
                stop_watching()
                resolve(ended)
            elif is_writing and not self._unsent:
                running.remove_writer(descriptor)

        running.add_reader(descriptor, on_ready)
        if is_writing:
            running.add_writer(descriptor, on_ready)
        timer = None if seconds is None else running.call_later(seconds, resolve, ended)
        try:
            await ended
        finally:
            if timer:
                timer.cancel()
            if self._connection:
                stop_watching()

    def _write(self, connection: _Connection) -> None:
        while unsent := self._unsent:
            # Cleared first, so that no bytes are sent twice after an interrupt.
            self._unsent = b""
            try:
                self._unsent = unsent[connection.socket.send(unsent) :]
            except OSError as error:
                if not _would_block(error):
                    raise
                self._unsent = unsent
                return

    def _advance(self, seconds: float) -> bool:
        """Sends the rest of the request and reads the response. Returns whether the exchange has ended."""
        if not (connection := self._connection):
            return True
        try:
            connection.socket.settimeout(seconds)
            if self._unsent:
                self._write(connection)
            while not (response := self._parser.feed(connection.socket.recv(65536))):
                pass
        except OSError as error:
            if _would_block(error):
                return False
            self._outcome, self._connection = error, None
            return True
        self._outcome, self._connection, connection.used_at = response, None, now()
        self._has_same_view = cluster_view(response.headers) == self.route.view
        if self._has_same_view and response.keeps_connection and not (self._unsent or self._idle):
            self._idle.append(connection)
        return True

    def _result(self) -> Result | None:
        response = self._outcome
        if not (self._has_same_view and isinstance(response, RawResponse) and response.status == 200):
            return None
        try:
            result: Result = (response.json() or {})["responses"][0]
        except (LookupError, TypeError):
            return None
        return result


class Direct:
    """Callers take the connection with one atomic step, so an interrupt can leave no lock held."""

    def __init__(self, trust: Trust) -> None:
        self.route: Route | None = None
        """Only the loop sets it."""
        self._trust = trust
        self._idle: list[_Connection] = []
        self._called_at = self._sent_at = self._connected_at = self._cooldown_ends_at = -math.inf

    def close(self) -> None:
        self.route = None
        self._idle.clear()

    def note_overlap(self) -> None:
        self._cooldown_ends_at = now() + OVERLAP_COOLDOWN_S

    def begin(self) -> Exchange | None:
        """Returns None if the loop must send the call."""
        connection = self._take_connection()
        return Exchange(connection, self._idle) if connection else None

    def _take_connection(self) -> _Connection | None:
        """Without a usable one, it opens one for later calls if they are frequent."""
        route, time = self.route, now()
        called_at, self._called_at = self._called_at, time
        if route is None or time < self._cooldown_ends_at:
            return None
        try:
            connection = self._idle.pop()
        except IndexError:
            if time < self._sent_at + HANDOVER_S:
                self.note_overlap()
                return None
        else:
            if connection.route == route and time < connection.used_at + IDLE_S and connection.is_open():
                self._sent_at = time
                return connection
        if time < called_at + IDLE_S and time >= self._connected_at + CONNECT_INTERVAL_S:
            self._connected_at = time
            # Since Python 3.12 no thread starts at exit.
            with contextlib.suppress(RuntimeError):
                green.start_thread(lambda: self._connect(route), "fermata-connector")
        return None

    def _connect(self, route: Route) -> None:
        # The loop's own requests report a node that cannot be reached.
        with contextlib.suppress(OSError, ValueError):
            connection = _Connection(route, self._trust)
            if self.route == route and not self._idle:
                self._idle.append(connection)
