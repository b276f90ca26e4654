"""Sends one operation to the cluster, with leader discovery and retries. All operations are idempotent."""

import asyncio
import contextlib
import json
import math
import random
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import httpx2

from ._config import Config
from ._errors import ApiError, FermataError, QueueFull, QuotaTimeout, Unavailable
from ._nodes import Nodes
from ._runtime import Timeout, log, now, spawn

Json = dict[str, Any]
Trace = Callable[[str, object], Awaitable[None]]

RESPONSE_TIMEOUT_S = 3.0
# A frozen node keeps its connections open, so a node with slow requests is checked. A request that
# is only a little slow causes no extra traffic.
CHECK_AFTER_S = 2.0
CHECK_INTERVAL_S = 1.0
CHECK_TIMEOUT_S = 2.0
# A failure just before the caller's deadline gets this long, so that an election is no outage.
FAILOVER_S = 2.0
# Connections for short requests, and as many again for renewals.
REQUESTS_MAX = 32
# Long polls that are still connecting. A burst of TLS handshakes would otherwise time out.
CONNECTING_MAX = 16
# Further waiters ask once a second instead.
LONG_POLLS_MAX = 400
# Nodes close a connection after 30 idle seconds.
IDLE_S = 15
# During an outage, a probe tries for this long, and then pauses for as long.
PROBE_S = 0.5


def path(collection: str, name: str, action: str = "") -> str:
    if not isinstance(name, str) or not name:
        raise ValueError(f"expected a name or ID, got {name!r}")
    # An unescaped "." or ".." would be resolved as a path segment.
    return f"/v1/{collection}/{quote(name, safe='').replace('.', '%2E')}/{action}".rstrip("/")


def present(**fields: Any) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


@dataclass
class Call:
    method: str
    path: str
    body: Json | None = None
    query: dict[str, str] = field(default_factory=dict)
    idempotency_key: str | None = None
    hold: int = 0
    """The longest that one long poll may last."""
    deadline: float = math.inf
    """When the caller stops waiting."""
    is_interruptible: bool = False
    """Whether a long poll ends with `QuotaTimeout` exactly at the deadline, without a response."""
    response_timeout: float = RESPONSE_TIMEOUT_S
    unavailable_timeout: float | None = None
    is_renewal: bool = False
    may_fail_open: bool = False
    """Whether it raises `Unavailable` at once during a known outage."""

    # The last attempt's start and long-poll time.
    sent_at: float = -math.inf
    held: int = 0
    may_be_applied: bool = False


class _Failure(Exception):
    """An attempt that may succeed later, or on another node."""

    def __init__(self, cause: str, *, is_silent: bool = False, error: FermataError | None = None) -> None:
        super().__init__(cause)
        self.is_silent = is_silent
        # Set for a misconfiguration, which must not pass for an outage and fail open.
        self.error = error


class Http:
    def __init__(self, config: Config) -> None:
        self._config = config
        self._nodes = Nodes(config.urls)
        limits = httpx2.Limits(max_connections=None, max_keepalive_connections=64, keepalive_expiry=IDLE_S)
        # Two pools, because each request scans its whole pool.
        self._pool = httpx2.AsyncHTTPTransport(verify=config.tls, limits=limits)
        self._long_poll_pool = httpx2.AsyncHTTPTransport(verify=config.tls, limits=limits)
        self._connecting = asyncio.Semaphore(CONNECTING_MAX)
        self._requests = asyncio.Semaphore(REQUESTS_MAX)
        self._renewals = asyncio.Semaphore(REQUESTS_MAX)
        self._long_polls = asyncio.Semaphore(LONG_POLLS_MAX)
        self._checks: dict[str, asyncio.Task[int | None]] = {}
        self._healthy_at = -math.inf
        self._has_responded = False
        self._outage: str | None = None
        self._probe: asyncio.Task[None] | None = None

    def note_outage(self, error: Unavailable, probe_path: str) -> None:
        """Fails the calls that may fail open, until the cluster responds again."""
        self._outage = str(error)
        if self._probe is None or self._probe.done():
            self._probe = spawn(self._await_recovery(probe_path))

    async def _await_recovery(self, probe_path: str) -> None:
        while self._outage:
            try:
                await self.send(Call("GET", probe_path, unavailable_timeout=PROBE_S))
            except Unavailable:
                await asyncio.sleep(PROBE_S)
            except FermataError:
                # Callers must see a rejection or a misconfiguration.
                self._outage = None

    async def close(self) -> None:
        if self._probe:
            self._probe.cancel()
        for check in self._checks.values():
            check.cancel()
        self._checks.clear()
        await self._pool.aclose()
        await self._long_poll_pool.aclose()

    async def send(self, call: Call) -> Json:
        """Repeats a call until it gets a final response, or no leader was found in time."""
        if self._outage and call.may_fail_open:
            raise Unavailable(self._outage)
        patience = call.unavailable_timeout or self._config.unavailable_timeout
        gives_up_at: float | None = None
        misconfigured: dict[str, FermataError] = {}
        pause = 0.01
        while True:
            call.held = 0 if self.is_saturated() else self._seconds_left(call)
            async with self._slot(call) as trace:
                url = self._nodes.current
                try:
                    return await self._attempt(call, url, trace, is_retry=gives_up_at is not None)
                except _Failure as error:
                    failure = error
            self._nodes.failed(url, failure.is_silent)
            log.debug("%s %s%s failed: %s", call.method, url, call.path, failure)
            if failure.error and url in self._nodes.seeds:
                misconfigured[url] = failure.error
            # An outage counts from the last sign of life, such as a long poll that went well for a while.
            was_alive = self._healthy_at > call.sent_at and (failure.is_silent or now() > call.sent_at + 1)
            if gives_up_at is None or (was_alive and now() < call.deadline):
                gives_up_at = min(now() + patience, max(now() + FAILOVER_S, call.deadline))
            is_futile = not self._has_responded and misconfigured.keys() == self._nodes.seeds
            if is_futile or now() + pause >= gives_up_at:
                outage = Unavailable(f"cannot reach the cluster; {url}: {failure}")
                raise next(iter(misconfigured.values()), outage)
            await asyncio.sleep(pause * random.uniform(0.5, 1))
            pause = min(pause * 2, 0.25)

    @contextlib.asynccontextmanager
    async def _slot(self, call: Call) -> AsyncIterator[Trace | None]:
        """Waits for room to send a request. This time does not count as the node's."""
        if not call.held:
            async with self._renewals if call.is_renewal else self._requests:
                yield None
            return

        async def trace(event: str, _: object) -> None:
            if event.endswith("send_request_headers.started"):
                await connecting.aclose()

        async with self._long_polls, contextlib.AsyncExitStack() as connecting:
            await connecting.enter_async_context(self._connecting)
            # The wait may have used up some of the time.
            call.held = min(call.held, self._seconds_left(call))
            yield trace

    def is_saturated(self) -> bool:
        """Whether requests that would long-poll return at once."""
        return self._long_polls.locked()

    def _seconds_left(self, call: Call) -> int:
        """The length of the next long poll, which must be whole seconds."""
        left = max(0.0, min(call.hold, call.deadline - now()))
        return math.ceil(left) if call.is_interruptible else math.floor(left + 0.05)

    async def _attempt(self, call: Call, url: str, trace: Trace | None, is_retry: bool) -> Json:
        key, was_applied = self._config.key, call.may_be_applied
        timeout = call.held + min(call.response_timeout, self._config.unavailable_timeout)
        request = self._request(call, url, timeout)
        request.extensions = {"trace": trace}
        call.sent_at, call.may_be_applied = now(), True
        exchange = spawn(_exchange(self._long_poll_pool if call.held else self._pool, request))
        interrupt_at = call.deadline if call.is_interruptible and call.held and not is_retry else math.inf
        try:
            await self._supervise(exchange, url, Timeout(timeout), interrupt_at)
        finally:
            is_done = exchange.done()
            exchange.cancel()
        if not is_done:
            if now() >= interrupt_at:
                raise QuotaTimeout("not granted within the timeout")
            raise _Failure(f"no response in {timeout:g} s", is_silent=True)
        try:
            response = exchange.result()
        except (httpx2.RequestError, OSError) as error:
            if isinstance(error, httpx2.ConnectError):
                call.may_be_applied = was_applied
            raise _connection_failure(url, error) from error
        return self._result(url, response, key)

    def _request(self, call: Call, url: str, timeout: float) -> httpx2.Request:
        fields = {
            "authorization": self._config.key and f"Bearer {self._config.key}",
            "fermata-cluster": self._nodes.cluster_id,
            "fermata-timeout-ms": str(math.ceil(timeout * 1000)),
            "idempotency-key": call.idempotency_key,
        }
        headers = {name: value for name, value in fields.items() if value}
        query = {**call.query, "timeout_s": str(call.held)} if call.held else {}
        return httpx2.Request(call.method, url + call.path, params=query, headers=headers, json=call.body)

    async def _supervise(
        self, exchange: asyncio.Task[httpx2.Response], url: str, timeout: Timeout, until: float
    ) -> None:
        """Waits for a response, and fails early if its node is frozen or the leader has changed."""
        await asyncio.wait([exchange], timeout=min(CHECK_AFTER_S, timeout.left(), until - now()))
        first_term = None
        while not exchange.done() and (left := min(timeout.left(), until - now())) > 0:
            check = self._checks.get(url)
            if check is None or check.done():
                check = self._checks[url] = spawn(self._check(url))
            await asyncio.wait([exchange, check], timeout=left, return_when=asyncio.FIRST_COMPLETED)
            if exchange.done() or not check.done() or check.cancelled():
                continue
            term = check.result()
            if term is None:
                raise _Failure("the node does not respond or has no leader", is_silent=True)
            if first_term and term and term != first_term:
                raise _Failure("the leader changed")
            first_term = first_term or term

    async def _check(self, url: str) -> int | None:
        """Returns the leader's term, 0 if the node does not tell, or None if the node is of no use."""
        request = self._request(Call("GET", "/v1/cluster/leader"), url, CHECK_TIMEOUT_S)
        exchange = spawn(_exchange(self._pool, request))
        try:
            timeout = Timeout(CHECK_TIMEOUT_S)
            while not exchange.done() and timeout.left():
                await asyncio.wait([exchange], timeout=timeout.left())
            if not exchange.done() or exchange.exception():
                return None
        finally:
            exchange.cancel()
        view = _decode(exchange.result()) or {}
        if "is_leader" in view and not view.get("leader"):
            return None
        self._healthy_at = now()
        await asyncio.sleep(CHECK_INTERVAL_S)
        return int(view.get("leader", {}).get("term", 0))

    def _result(self, url: str, response: httpx2.Response, key: str | None) -> Json:
        status, body = response.status_code, _decode(response)
        if status == 421 or not self._nodes.is_ours(url, response.headers):
            problem = {"code": "wrong_cluster", "detail": f"{url} belongs to another cluster"}
            raise _Failure("another cluster", is_silent=True, error=ApiError(421, problem))
        self._has_responded = True
        self._nodes.learn(url, response.headers)
        if body is not None and response.is_success:
            self._healthy_at, self._outage = now(), None
            return body
        error = ApiError(status, body or {"detail": f"{url} did not respond like a fermata node"})
        if status >= 500 and error.code not in ("no_server", "cluster_full"):
            raise _Failure(str(error))
        if status == 401:
            self._config.reread_key()
            if self._config.key != key:
                raise _Failure("the API key was replaced", error=error)
            # Another node may accept the key, for example while a bootstrap key is being replaced.
            self._nodes.failed(url, is_silent=False)
        if status == 429 and body:
            delay_ms = body.get("retry_after_ms")
            kind = QueueFull if error.code == "queue_full" else QuotaTimeout
            raise kind(error.detail, delay_ms / 1000 if delay_ms else None)
        raise error


async def _exchange(pool: httpx2.AsyncHTTPTransport, request: httpx2.Request) -> httpx2.Response:
    response = await pool.handle_async_request(request)
    try:
        await response.aread()
    finally:
        await response.aclose()
    return response


def _decode(response: httpx2.Response) -> Json | None:
    try:
        body = json.loads(response.content)
    except ValueError:
        return None
    return body if isinstance(body, dict) else None


def _connection_failure(url: str, error: Exception) -> _Failure:
    cause: BaseException | None = error
    while cause and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    # A node that is killed during the handshake also causes an SSLError, but not one of these.
    if isinstance(cause, ssl.SSLCertVerificationError) or "WRONG_VERSION_NUMBER" in str(cause):
        return _Failure(str(cause), error=FermataError(f"TLS handshake with {url} failed: {cause}"))
    return _Failure(str(error) or type(error).__name__)
