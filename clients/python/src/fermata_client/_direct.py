"""Sends a lone call from its caller's thread, because waking the background loop costs more than the call.

The request is the batch that the loop would send, on a kept connection to the known leader. If its response
is late or needs any decision, the loop takes over the open exchange as the call's first attempt.
"""

import asyncio
import contextlib
import json
import math
import socket
import ssl
from collections.abc import Mapping
from typing import Any, NamedTuple

from . import _green
from ._connections import IDLE_S, RawResponse, Request, parse_url
from ._runtime import now, resolve
from ._trust import Trust

# How long a caller waits for a response before the loop takes over.
HANDOVER_S = 0.05
# How long calls stay with the loop, which can batch them, after two have overlapped.
OVERLAP_COOLDOWN_S = 0.25
CONNECT_S = 2
CONNECT_INTERVAL_S = 1
# It fits the buffer of any idle socket, so sending never waits.
BODY_BYTES_MAX = 4096
RESPONSE_BYTES_MAX = 1 << 20

# An item of a batch's response.
Result = dict[str, Any]

_WOULD_BLOCK = (BlockingIOError, TimeoutError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


def cluster_view(headers: Mapping[str, str]) -> tuple[str | None, ...]:
    """What a response says about the cluster. Only the loop handles a change of it."""
    get = headers.get
    return get("fermata-leader"), get("fermata-cluster"), get("fermata-members"), get("fermata-format")


class Route(NamedTuple):
    """How the loop last reached the leader."""

    request: Request
    """Has the headers of a batch."""
    view: tuple[str | None, ...]
    epoch: int


class _Connection:
    def __init__(self, route: Route, tls: ssl.SSLContext) -> None:
        url, request = parse_url(route.request.node), route.request
        is_tls, host = url.scheme == "https", url.raw_host.decode()
        self.socket = socket.create_connection((host, url.port or (443 if is_tls else 80)), CONNECT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if is_tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        fields = {"host": url.netloc.decode(), **request.headers}
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        target = url.raw_path.rstrip(b"/") + request.path.encode()
        self.head = b"POST %b HTTP/1.1\r\n%bcontent-length: " % (target, lines.encode())
        self.route, self.used_at = route, now()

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
            return isinstance(error, _WOULD_BLOCK)
        return False


class Exchange:
    """A request that was sent directly. One thread at a time waits for its response."""

    def __init__(self, connection: _Connection, idle: list[_Connection]) -> None:
        self.route, self.sent_at = connection.route, now()
        self._connection: _Connection | None = connection
        self._idle, self._received = idle, b""
        self._outcome: RawResponse | OSError | None = None

    def send(self, body: bytes) -> None:
        connection = self._connection
        assert connection
        try:
            connection.socket.sendall(b"%b%d\r\n\r\n%b" % (connection.head, len(body), body))
        except OSError as error:
            self._outcome, self._connection = error, None

    def wait(self) -> Result | None:
        """Returns the batch's only result, or None if the loop must take over."""
        self._read(HANDOVER_S)
        return self._result()

    async def await_result(self) -> Result | None:
        await self._read_later(HANDOVER_S)
        return self._result()

    async def response(self) -> RawResponse:
        """For the loop. Raises `OSError` if there is no valid response."""
        try:
            await self._read_later(None)
        finally:
            self._connection = None
        if isinstance(self._outcome, RawResponse):
            return self._outcome
        raise self._outcome or ConnectionError()

    async def _read_later(self, seconds: float | None) -> None:
        if not self._connection:
            return
        running, connection = asyncio.get_running_loop(), self._connection
        ended, descriptor = running.create_future(), connection.socket.fileno()

        def on_readable() -> None:
            if self._read(0):
                # At once, because another thread may have the connection by the time that this task resumes.
                running.remove_reader(descriptor)
                resolve(ended)

        running.add_reader(descriptor, on_readable)
        timer = None if seconds is None else running.call_later(seconds, resolve, ended)
        try:
            await ended
        finally:
            if timer:
                timer.cancel()
            if self._connection:
                running.remove_reader(descriptor)

    def _read(self, seconds: float) -> bool:
        """Returns whether the exchange has ended."""
        if not (connection := self._connection):
            return True
        try:
            connection.socket.settimeout(seconds)
            while not (response := _parse(self._received)):
                if not (data := connection.socket.recv(65536)):
                    raise ConnectionError("the node closed the connection without a response")
                self._received += data
        except OSError as error:
            # The system's own timeout has an `errno`, and is final.
            if isinstance(error, _WOULD_BLOCK) and not (isinstance(error, TimeoutError) and error.errno):
                return False
            self._outcome, self._connection = error, None
            return True
        self._outcome, self._connection, connection.used_at = response, None, now()
        is_kept = response.headers.get("connection") != "close"
        if is_kept and cluster_view(response.headers) == self.route.view and not self._idle:
            self._idle.append(connection)
        return True

    def _result(self) -> Result | None:
        response = self._outcome
        if not isinstance(response, RawResponse) or response.status != 200:
            return None
        if cluster_view(response.headers) == self.route.view:
            with contextlib.suppress(ValueError, LookupError, TypeError):
                result: Result = json.loads(response.content.decode())["responses"][0]
                return result
        return None


def _parse(data: bytes) -> RawResponse | None:
    """Reads the one form of response that a route is known to give. h11 takes ten times as long."""
    head, separator, body = data.partition(b"\r\n\r\n")
    if len(data) > RESPONSE_BYTES_MAX:
        raise ConnectionError("invalid response: it is too large")
    if not separator:
        return None
    first, *lines = head.decode("latin-1").split("\r\n")
    headers = {}
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip()
    status, length = first[9:12], headers.get("content-length", "")
    if not (status.isdecimal() and length.isdecimal()) or len(body) > int(length):
        raise ConnectionError(f"invalid response: {first[:40]!r} without a matching content-length")
    return RawResponse(int(status), headers, body) if len(body) == int(length) else None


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
                _green.start_thread(lambda: self._connect(route), "fermata-connector")
        return None

    def _connect(self, route: Route) -> None:
        # The loop's own requests report a node that cannot be reached.
        with contextlib.suppress(OSError, UnicodeError):
            connection = _Connection(route, self._trust.context)
            if self.route == route and not self._idle:
                self._idle.append(connection)
