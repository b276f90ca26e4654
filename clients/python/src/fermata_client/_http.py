"""Sends one HTTP request to the best known node, and notices if that node is frozen."""

import asyncio
import json
import math
import ssl

from ._call import Call, Failure, Json, Response, error_of, is_transient
from ._config import Config
from ._connections import ConnectError, Connections, RawResponse, Request
from ._errors import ApiError, FermataError
from ._nodes import Nodes
from ._outage import Outage
from ._runtime import Timeout, loop, now, spawn

# A frozen node keeps its connections open, so a node with slow requests is checked. A request that
# is only a little slow causes no extra traffic.
CHECK_AFTER_S = 2.0
CHECK_INTERVAL_S = 1.0
CHECK_TIMEOUT_S = 2.0
# An election can be over much sooner, so during a slow batch the other nodes are asked who leads.
ASK_AFTER_S = 0.3
ASK_INTERVAL_S = 0.25
# Short, because the node that is asked may be the frozen one under another name.
ASK_TIMEOUT_S = 0.5


class Http:
    def __init__(self, config: Config, outage: Outage) -> None:
        self.config = config
        self.nodes = Nodes(config.urls)
        self.has_responded = False
        self.healthy_at = -math.inf
        self.outage = outage
        self._connections = Connections(config.tls)
        self._checks: dict[str, asyncio.Task[int | None]] = {}
        self._exchanges: dict[asyncio.Task[RawResponse], str] = {}
        self._question: asyncio.Task[None] | None = None
        self._witness = 0

    def close(self) -> None:
        for check in self._checks.values():
            check.cancel()
        self._checks.clear()
        if self._question:
            self._question.cancel()
        self._connections.close()

    def note_success(self) -> None:
        self.healthy_at = now()
        self.outage.end()

    def note_failure(self, failure: Failure) -> Failure:
        self.nodes.failed(failure.url, failure.is_silent)
        # A misconfiguration must not fail open.
        if failure.error and failure.url in self.nodes.seeds:
            self.outage.end()
        else:
            self.outage.note_failure(failure.as_outage())
        return failure

    async def attempt(self, call: Call, is_urgent: bool = False) -> Response:
        """Sends a call on its own route. Raises `Failure` if another attempt may succeed."""
        url, key, was_applied = self.nodes.current, self.config.key, call.may_be_applied
        timeout = call.hold + min(call.response_timeout, self.config.unavailable_timeout)
        request = self._request(call, url, timeout)
        call.sent_at, call.may_be_applied = now(), True
        exchange = spawn(self._connections.exchange(request))
        self._exchanges[exchange] = url
        timer = loop().call_later(ASK_AFTER_S, self._ask_while_slow, exchange) if is_urgent else None
        try:
            await self._supervise(exchange, url, timeout)
            if exchange.cancelled():
                raise Failure(url, "the leader changed", is_silent=True)
            return self._result(call.method, url, exchange.result(), key)
        except OSError as error:
            if isinstance(error, ConnectError):
                call.may_be_applied = was_applied
            raise self.note_failure(_connection_failure(url, error)) from error
        except Failure as failure:
            self.note_failure(failure)
            raise
        finally:
            exchange.cancel()
            del self._exchanges[exchange]
            if timer:
                timer.cancel()

    def _request(self, call: Call, url: str, timeout: float) -> Request:
        content = call.content()
        fields = {
            "authorization": self.config.key and f"Bearer {self.config.key}",
            "content-type": "application/json" if content else None,
            "fermata-cluster": self.nodes.cluster_id,
            "fermata-timeout-ms": str(math.ceil(timeout * 1000)),
            "idempotency-key": call.idempotency_key,
            "prefer": call.prefer,
        }
        headers = {name: value for name, value in fields.items() if value}
        return Request(call.method, url, call.path, headers, content)

    async def _supervise(self, exchange: asyncio.Task[RawResponse], url: str, seconds: float) -> None:
        """Waits for a response, and fails early if its node is frozen or the leader has changed."""
        timeout = Timeout(seconds)
        await asyncio.wait([exchange], timeout=min(CHECK_AFTER_S, timeout.left()))
        first_term = None
        while not exchange.done():
            if not (left := timeout.left()):
                raise Failure(url, f"no response in {seconds:g} s", is_silent=True)
            check = self._checks.get(url)
            if check is None or check.done():
                check = self._checks[url] = spawn(self._check(url))
            await asyncio.wait([exchange, check], timeout=left, return_when=asyncio.FIRST_COMPLETED)
            if exchange.done() or not check.done() or check.cancelled():
                continue
            term = check.result()
            if term is None:
                raise Failure(url, "the node does not respond or has no leader", is_silent=True)
            if first_term and term and term != first_term:
                raise Failure(url, "the leader changed")
            first_term = first_term or term

    async def _check(self, url: str) -> int | None:
        """Returns the leader's term, 0 if the node does not tell, or None if the node is of no use."""
        response = await self._get(url, "/v1/cluster/leader", CHECK_TIMEOUT_S, CHECK_TIMEOUT_S)
        if response is None:
            return None
        view = _decode(response) or {}
        if "is_leader" in view and not view.get("leader"):
            return None
        self.healthy_at = now()
        await asyncio.sleep(CHECK_INTERVAL_S)
        return int(view.get("leader", {}).get("term", 0))

    def _ask_while_slow(self, exchange: asyncio.Task[RawResponse]) -> None:
        """All slow requests share one question at a time."""
        if exchange.done() or exchange not in self._exchanges:
            return
        if not (others := self.nodes.others(self._exchanges[exchange])):
            return
        if self._question is None or self._question.done():
            self._question = spawn(self._ask(others[self._witness % len(others)], self._exchanges[exchange]))
        self._question.add_done_callback(
            lambda it: None if it.cancelled() else self._ask_while_slow(exchange)
        )

    async def _ask(self, witness: str, slow: str) -> None:
        """Ends all requests to a slow node if the witness knows of its successor."""
        began, term = now(), self.nodes.term
        response = await self._get(
            witness, f"/v1/cluster/leader?after_term={term}", ASK_INTERVAL_S, ASK_TIMEOUT_S
        )
        if response and response.status == 200 and self.nodes.is_ours(witness, response.headers):
            leader = (_decode(response) or {}).get("leader") or {}
            if self.nodes.follow(slow, witness, leader.get("term", 0), leader.get("url", "")):
                for exchange, url in self._exchanges.items():
                    if url == slow:
                        exchange.cancel()
        # A node without news may be the one that is cut off.
        self._witness += self.nodes.term == term
        await asyncio.sleep(began + ASK_INTERVAL_S - now())

    async def _get(self, url: str, path: str, hold: float, seconds: float) -> RawResponse | None:
        exchange = spawn(self._connections.exchange(self._request(Call("GET", path), url, hold)))
        try:
            timeout = Timeout(seconds)
            while not exchange.done() and timeout.left():
                await asyncio.wait([exchange], timeout=timeout.left())
            return exchange.result() if exchange.done() and not exchange.exception() else None
        finally:
            exchange.cancel()

    def _result(self, method: str, url: str, response: RawResponse, key: str | None) -> Response:
        status, body = response.status, _decode(response)
        if status == 421 or not self.nodes.is_ours(url, response.headers):
            problem = {"code": "wrong_cluster", "detail": f"{url} belongs to another cluster"}
            raise Failure(url, "another cluster", is_silent=True, error=ApiError(421, problem))
        self.has_responded = True
        self.nodes.learn(url, response.headers)
        if status == 204 and method == "DELETE":
            return status, {}
        if body is not None and 200 <= status < 300:
            return status, body
        problem = body or {"detail": f"{url} did not respond like a fermata node"}
        if is_transient(status, problem):
            raise Failure(url, str(error_of(status, problem)))
        if status == 401:
            self.config.reread_key()
            if self.config.key != key:
                raise Failure(url, "the API key was replaced", error=error_of(status, problem))
            # Another node may accept the key, for example while a bootstrap key is being replaced.
            self.nodes.failed(url, is_silent=False)
        if not body and status not in (400, 413):
            raise ApiError(status, problem)
        return status, problem


def _decode(response: RawResponse) -> Json | None:
    try:
        body = json.loads(response.content)
    except ValueError:
        return None
    return body if isinstance(body, dict) else None


def _connection_failure(url: str, error: Exception) -> Failure:
    cause: BaseException | None = error
    while cause and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    # A node that is killed during the handshake also causes an SSLError, but not one of these.
    if isinstance(cause, ssl.SSLCertVerificationError) or "WRONG_VERSION_NUMBER" in str(cause):
        return Failure(url, str(cause), error=FermataError(f"TLS handshake with {url} failed: {cause}"))
    return Failure(url, str(error) or type(error).__name__)
