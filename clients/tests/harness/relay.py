"""A TLS proxy in front of the leader, which records requests and can lose or edit responses."""

import json
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any, Literal

import httpx

from .cluster import Cluster
from .server import Exchange, Server

HOP_BY_HOP = {"host", "connection", "content-length", "transfer-encoding", "content-encoding"}
BATCH = "/v1/batch"
WATCHES = "/v1/watches/"

Stall = Literal["held", "no_leader", "unknown_outcome"]


@dataclass(frozen=True)
class Call:
    """An item of a batch, or any other request."""

    # `METHOD /path`, without the query.
    route: str
    body: str
    idempotency_key: str | None


@dataclass
class Request:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    status: int | None = None
    response: Any = None

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def calls(self) -> list[Call]:
        if self.path != BATCH:
            key = self.headers.get("idempotency-key")
            return [Call(f"{self.method} {self.path}", self.body.decode(), key)]
        return [
            Call(
                f"POST {item['path'].partition('?')[0]}",
                json.dumps(item.get("body")),
                item.get("idempotency_key"),
            )
            for item in json.loads(self.body)["requests"]
        ]

    @property
    def is_write(self) -> bool:
        """Whether the response waits for a commit."""
        is_renewal = all(call.route.endswith("/heartbeat") for call in self.calls)
        return not (self.method == "GET" or self.path.startswith(WATCHES) or is_renewal)

    @property
    def timeout_s(self) -> float:
        """When a node gives up on the request."""
        return int(self.headers["fermata-timeout-ms"]) / 1000 - 0.1

    @property
    def was_unavailable(self) -> bool:
        items = self.response["responses"] if (self.path, self.status) == (BATCH, 200) else []
        return self.status == 503 or any(item["status"] == 503 for item in items)


class Relay:
    """A scenario fails if it sets up a fault that affects no request."""

    def __init__(self, cluster: Cluster) -> None:
        self.requests: list[Request] = []
        # The routes of the calls, and the IDs of the watched jobs, whose responses were lost.
        self.lost: list[str] = []
        self.unused_faults: set[str] = set()
        self._seen: set[object] | None = None
        self._withheld: str | None = None
        self._is_lost: Callable[[Request], bool] | None = None
        self._status_of: Callable[[Request], int | None] = lambda request: None
        self._edit: Callable[[Any], Any] | None = None
        self._around_write: Callable[[Request], AbstractContextManager[None]] | None = None
        self._is_partitioned = False
        self._write_delay_s = 0.0
        self._stall: Stall | None = None
        self._resumed, self._closed = threading.Event(), threading.Event()
        self._resumed.set()
        self._cluster, self.upstream = cluster, cluster.leader().url
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.directory / "n1.pem", cluster.directory / "n1-key.pem")
        self._server = Server(self._forward, tls)
        self.url = self._server.url
        # Replaces the URLs of all nodes, since a client would follow them around the relay.
        self.advertised = self.url

    def take_requests(self) -> list[str]:
        """The routes of each request since the last call, unless an election forced its repeat."""
        requests, self.requests = self.requests, []
        answered = (each for each in requests if not each.was_unavailable)
        return [" + ".join(call.route for call in each.calls) for each in answered]

    def routes(self) -> list[str]:
        """The route of every call."""
        return [call.route for request in list(self.requests) for call in request.calls]

    def watches(self, job: str) -> bool:
        """Whether the leader has accepted a watch for the job, or is waiting on one."""
        watches = (each for each in list(self.requests) if each.path.startswith(WATCHES))
        return any(job.encode() in each.body and each.status in (None, 200) for each in watches)

    def lose_first_responses(self) -> None:
        """Makes the client send every call twice, and loses a watch's first report of each job."""
        self.unused_faults.add("lose")
        self._seen = set()

    def lose_responses(self, is_lost: Callable[[Request], bool]) -> None:
        """The cluster executes these requests, but their connections close without a response."""
        self.unused_faults.add("lose")
        self._is_lost = is_lost

    def refuse(self, status_of: Callable[[Request], int | None]) -> None:
        """A request for which this has a status reaches no node, and gets a proxy's error page."""
        self.unused_faults.add("refuse")
        self._status_of = status_of

    def withhold_response(self, route: str) -> None:
        """The cluster executes the next request with such a call, but no response follows."""
        self.unused_faults.add("withhold")
        self._withheld = route

    def edit_responses(self, edit: Callable[[Any], Any]) -> None:
        self.unused_faults.add("edit")
        self._edit = edit

    def wrap_writes(self, around: Callable[[Request], AbstractContextManager[None]]) -> None:
        """Each write goes to the node inside this context, and gets its response afterwards."""
        self.unused_faults.add("wrap")
        self._around_write = around

    def delay_writes(self, seconds: float) -> None:
        """The response to every write is late, as with slow disks. So is that to its repeat."""
        self.unused_faults.add("delay")
        self._write_delay_s = seconds

    @contextmanager
    def stalled(self, how: Stall) -> Iterator[None]:
        """Writes reach no node, and get no response or a slow 503. All other requests work."""
        self.unused_faults.add("stall")
        self._stall = how
        yield
        self._stall = None

    @contextmanager
    def partitioned(self) -> Iterator[None]:
        """Requests reach no node and get no response."""
        self.unused_faults.add("partition")
        self._is_partitioned = True
        yield
        self._is_partitioned = False

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Requests wait in the relay until the block ends."""
        self.unused_faults.add("pause")
        self._resumed.clear()
        yield
        self._resumed.set()

    def close(self) -> None:
        self._closed.set()
        self._resumed.set()
        self._server.close()

    def _forward(self, exchange: Exchange) -> None:
        headers = end_to_end(exchange.headers)
        request = Request(exchange.command, exchange.path, headers, exchange.body)
        if not self._resumed.is_set():
            self.unused_faults.discard("pause")
        self.requests.append(request)
        self._resumed.wait()
        if self._is_partitioned:
            return self._stay_silent(exchange, "partition")
        if status := self._status_of(request):
            self.unused_faults.discard("refuse")
            return exchange.respond(status, "<h1>Error</h1>", {"content-type": "text/html"})
        if (stall := self._stall) and request.is_write:
            if stall == "held":
                return self._stay_silent(exchange, "stall")
            self.unused_faults.discard("stall")
            return self._time_out(exchange, request, stall)
        url = self.upstream + request.target
        try:
            with self._context(request):
                response = self._cluster.http.request(
                    request.method, url, headers=headers, content=request.body
                )
        except httpx.TransportError:
            exchange.close_connection = True
            return
        body = request.response = response.json() if response.content else None
        request.status = response.status_code
        if self._write_delay_s and request.is_write:
            self.unused_faults.discard("delay")
            if request.timeout_s < self._write_delay_s:
                return self._time_out(exchange, request, "unknown_outcome")
            self._closed.wait(self._write_delay_s)
        if self._withheld and any(call.route == self._withheld for call in request.calls):
            self._withheld = None
            return self._stay_silent(exchange, "withhold")
        if self._loses(request):
            self.unused_faults.discard("lose")
            exchange.close_connection = True
            return
        headers = end_to_end(response.headers)
        for hint in headers.keys() & {"fermata-leader", "fermata-members"}:
            headers[hint] = self.advertised
        if self.advertised != self.url:
            headers["fermata-leader"] = self.advertised
        if self._edit and body is not None:
            self.unused_faults.discard("edit")
            body = self._edit(body)
        if request.path == "/v1/cluster/leader" and body and "leader" in body:
            body["leader"]["url"] = self.advertised
        exchange.respond(response.status_code, body, headers)

    def _context(self, request: Request) -> AbstractContextManager[None]:
        if not (self._around_write and request.is_write):
            return nullcontext()
        self.unused_faults.discard("wrap")
        return self._around_write(request)

    def _loses(self, request: Request) -> bool:
        if self._seen is None:
            return self._is_lost is not None and self._is_lost(request)
        names: dict[object, str] = {call: call.route for call in request.calls}
        if request.path.startswith(WATCHES):
            # A watch is never repeated: its replacement has another ID.
            names = {job["id"]: job["id"] for job in request.response.get("jobs", [])}
        new = names.keys() - self._seen
        self._seen |= new
        self.lost.extend(names[each] for each in new)
        return bool(new)

    def _time_out(self, exchange: Exchange, request: Request, code: str) -> None:
        self._closed.wait(request.timeout_s)
        problem = {
            "type": "about:blank",
            "title": code,
            "status": 503,
            "code": code,
            "detail": code,
        }
        if request.path == BATCH and code == "unknown_outcome":
            items = [{"status": 503, "body": problem} for _ in request.calls]
            return exchange.respond(200, {"responses": items})
        exchange.respond(503, problem)

    def _stay_silent(self, exchange: Exchange, fault: str) -> None:
        self.unused_faults.discard(fault)
        self._closed.wait()
        exchange.close_connection = True


def end_to_end(headers: Any) -> dict[str, str]:
    pairs = ((name.lower(), value) for name, value in headers.items())
    return {name: value for name, value in pairs if name not in HOP_BY_HOP}
