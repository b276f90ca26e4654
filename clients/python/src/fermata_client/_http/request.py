"""Sends one HTTP request to the best known node, and notices if that node is frozen."""

import asyncio
import math
import ssl

from .._base.runtime import Timeout, log, loop, now, spawn
from .._config import Config
from .._errors import ApiError, FermataError, Unavailable
from .call import REPLACED, Call, Failure, Response, batch_call, error_of, is_transient
from .connections import ConnectError, Connections
from .direct import Direct, Route, cluster_view
from .hedge import response_of, send_copies, wait_for_any
from .nodes import Nodes
from .outage import Outage
from .wire import RawResponse, Request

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
# Between the probes of an address.
PAUSE_S = 0.25


class Http:
    def __init__(self, config: Config, outage: Outage) -> None:
        self.config = config
        self.nodes = Nodes(config.urls, self._start_probe)
        self.has_responded = False
        self.healthy_at = -math.inf
        self.outage = outage
        self.direct = Direct(config.trust)
        self._connections = Connections(config.trust)
        self._checks: dict[str, asyncio.Task[int | None]] = {}
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._exchanges: dict[asyncio.Task[RawResponse], str] = {}
        self._leader_lookup: asyncio.Task[None] | None = None
        self._witness = 0

    def close(self) -> None:
        for task in (*self._checks.values(), *self._probes.values(), *self._exchanges):
            task.cancel()
        self._checks.clear()
        if self._leader_lookup:
            self._leader_lookup.cancel()
        self._connections.close()
        self.direct.close()

    def node_for(self, call: Call) -> str:
        return call.exchange.route.request.node if call.exchange else self.nodes.current

    def unavailable_timeout(self, call: Call) -> float:
        return call.unavailable_timeout or self.config.unavailable_timeout

    def is_orphan(self, call: Call) -> bool:
        """Whether a cluster that was replaced may have applied the call, which must then not be sent."""
        return call.epoch != self.nodes.epoch and call.may_be_applied and call.method != "GET"

    def note_failure(self, failure: Failure, sent_at: float, timeout: float) -> Failure:
        """A `timeout` of 0 means that the attempt's time does not count."""
        elapsed = now() - sent_at
        # If the timeout is long past, this process was paused or starved, and gets another attempt.
        failure.waited = min(elapsed, timeout) if elapsed < timeout + 1 else timeout / 2
        self.direct.close()
        self.nodes.failed(failure.url, failure.is_silent)
        self.nodes.probe_others()
        # A misconfiguration must not fail open.
        if failure.error and failure.url in self.nodes.seeds:
            self.outage.end()
        else:
            self.outage.note_failure(failure.as_outage(), failure.waited)
        return failure

    async def attempt(self, call: Call, hedged_for: float = 0, is_urgent: bool = False) -> Response:
        """Sends a call on its own route. Raises `Failure` if another attempt may succeed."""
        if self.is_orphan(call):
            raise Unavailable(REPLACED)
        url, key, was_applied = self.node_for(call), self.config.key, call.may_be_applied
        timeout = hedged_for or call.hold + min(call.response_timeout, self.config.unavailable_timeout)
        request = self._request(call, url, timeout)
        sent, call.exchange = call.exchange, None
        call.sent_at = sent.sent_at if sent else now()
        call.may_be_applied, call.epoch = True, self.nodes.epoch
        exchange = spawn(sent.response() if sent else self._connections.exchange(request))
        self._exchanges[exchange] = url
        hedge: asyncio.Task[tuple[str, RawResponse] | None] | None = None
        delay = min(call.response_timeout, timeout / 2)
        late = Timeout(delay)

        def start_hedge() -> None:
            nonlocal hedge
            if left := late.left():
                return timers.append(loop().call_later(left, start_hedge))
            ends = call.sent_at + timeout
            hedge = spawn(send_copies(self._connections, self.nodes, request, exchange, delay, ends))
            hedge.add_done_callback(lambda _: exchange.cancel())

        timers = [loop().call_later(call.sent_at + ASK_AFTER_S - now(), self._on_slow, exchange, is_urgent)]
        if hedged_for:
            timers.append(loop().call_later(delay, start_hedge))
        try:
            await self._supervise(exchange, url, timeout)
            if hedge and (hedged := await hedge):
                faster, response = hedged
                if faster != url:
                    self.nodes.failed(url, is_silent=True)
                    self.nodes.current = faster
                return self._result(call, faster, response, key)
            if exchange.cancelled():
                cause = f"no response in {now() - call.sent_at:.1f} s" if hedge else "the leader changed"
                raise Failure(url, cause, is_silent=True)
            if exchange.result().status == 421 and not hedge:
                call.may_be_applied = was_applied
            return self._result(call, url, exchange.result(), key)
        except OSError as error:
            if isinstance(error, ConnectError) and not hedge:
                call.may_be_applied = was_applied
            raise self.note_failure(_connection_failure(url, error), call.sent_at, hedged_for) from error
        except Failure as failure:
            self.note_failure(failure, call.sent_at, hedged_for)
            raise
        finally:
            del self._exchanges[exchange]
            for pending in filter(None, (exchange, hedge, *timers)):
                pending.cancel()

    def _start_probe(self, url: str) -> None:
        if url not in self._probes:
            self._probes[url] = spawn(self._probe(url))
            self._probes[url].add_done_callback(lambda _: self._probes.pop(url))

    async def _probe(self, url: str) -> None:
        """Finds out whether an address leads to our cluster."""
        response = await self._get(url, "/v1/cluster/leader", CHECK_TIMEOUT_S, CHECK_TIMEOUT_S)
        if response and self.nodes.is_ours(url, response.headers):
            self.nodes.responded(url)
        else:
            self.nodes.failed(url, is_silent=False)
        await asyncio.sleep(PAUSE_S)

    def _on_slow(self, exchange: asyncio.Task[RawResponse], is_urgent: bool) -> None:
        self.nodes.probe_others()
        if is_urgent:
            self._ask_while_slow(exchange)

    def _request(self, call: Call, url: str, timeout: float) -> Request:
        content = call.content()
        fields = {
            "authorization": self.config.key and f"Bearer {self.config.key}",
            "content-type": "application/json" if content else None,
            "fermata-cluster": self.nodes.cluster_id,
            "fermata-timeout-ms": str(math.ceil(timeout * 1000)),
            "idempotency-key": call.idempotency_key,
            "prefer": call.preferences(),
            "traceparent": call.traceparent,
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
        view = response.json() or {}
        if "is_leader" in view and not view.get("leader"):
            return None
        self.healthy_at = now()
        await asyncio.sleep(CHECK_INTERVAL_S)
        return int(view.get("leader", {}).get("term", 0))

    def _ask_while_slow(self, exchange: asyncio.Task[RawResponse]) -> None:
        """All slow requests share one leader lookup at a time."""
        if exchange.done() or exchange not in self._exchanges:
            return
        if not (others := self.nodes.others(self._exchanges[exchange])):
            return
        if self._leader_lookup is None or self._leader_lookup.done():
            self._leader_lookup = spawn(
                self._ask(others[self._witness % len(others)], self._exchanges[exchange])
            )
        self._leader_lookup.add_done_callback(
            lambda it: None if it.cancelled() else self._ask_while_slow(exchange)
        )

    async def _ask(self, witness: str, slow: str) -> None:
        """Ends all requests to a slow node if the witness knows of its successor."""
        began, term = now(), self.nodes.term
        response = await self._get(
            witness, f"/v1/cluster/leader?after_term={term}", ASK_INTERVAL_S, ASK_TIMEOUT_S
        )
        if response and response.status == 200 and self.nodes.is_ours(witness, response.headers):
            leader = (response.json() or {}).get("leader") or {}
            if self.nodes.follow(slow, witness, leader.get("term", 0), leader.get("url", "")):
                for exchange, url in self._exchanges.items():
                    if url == slow:
                        exchange.cancel()
        # A node that knows no later term may be the one that is cut off.
        self._witness += self.nodes.term == term
        await asyncio.sleep(began + ASK_INTERVAL_S - now())

    async def _get(self, url: str, path: str, hold: float, seconds: float) -> RawResponse | None:
        return await self._exchange(self._request(Call("GET", path), url, hold), seconds)

    async def _exchange(self, request: Request, seconds: float) -> RawResponse | None:
        exchange = spawn(self._connections.exchange(request))
        try:
            await wait_for_any(seconds, exchange)
            return response_of(exchange)
        finally:
            exchange.cancel()

    def _update_route(self, url: str, response: RawResponse) -> None:
        """Lets callers reach a leader directly, if its responses keep the connection."""
        headers, view = response.headers, cluster_view(response.headers)
        is_leader = "fermata-members" in headers and "fermata-leader" not in headers
        if response.keeps_connection and is_leader and url == self.nodes.current:
            request = self._request(batch_call(b""), url, self.config.unavailable_timeout)
            del request.headers["prefer"]
            self.direct.route = Route(request, view, self.nodes.epoch)
        else:
            self.direct.route = None

    def _result(self, call: Call, url: str, response: RawResponse, key: str | None) -> Response:
        status, body = response.status, response.json()
        if status == 421 or not self.nodes.is_ours(url, response.headers):
            named = response.headers.get("fermata-cluster")
            if self.nodes.adopt(url, named, self.config.unavailable_timeout):
                log.warning("%s; its permits are lost", REPLACED)
            raise Failure(url, "it belongs to another cluster")
        self.has_responded = True
        self.nodes.learn(url, response.headers)
        self._update_route(url, response)
        if status == 204 and (call.method == "DELETE" or call.has_empty_response):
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
            self.nodes.probe_others()
        if not body and status not in (400, 413):
            raise ApiError(status, problem)
        return status, problem


def _connection_failure(url: str, error: Exception) -> Failure:
    cause: BaseException | None = error
    while cause and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    # A node that is killed during the handshake also causes an SSLError, but not one of these.
    if isinstance(cause, ssl.SSLCertVerificationError) or "WRONG_VERSION_NUMBER" in str(cause):
        return Failure(url, str(cause), error=FermataError(f"TLS handshake with {url} failed: {cause}"))
    return Failure(url, str(error) or type(error).__name__)
