"""A TLS proxy in front of the leader, which records requests and can lose or edit responses."""

import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import httpx

from .cluster import Cluster
from .server import Exchange, Server

HOP_BY_HOP = {"host", "connection", "content-length", "transfer-encoding", "content-encoding"}


@dataclass
class Request:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    status: int | None = None

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]


class Relay:
    def __init__(self, cluster: Cluster) -> None:
        self.requests: list[Request] = []
        # These two see a request that the cluster has executed.
        self.loses: Callable[[Request], bool] = lambda _: False
        self.withholds: Callable[[Request], bool] = lambda _: False
        self.edit: Callable[[Any], Any] = lambda body: body
        # Requests then reach no node and get no response.
        self.is_partitioned = False
        self._closed = threading.Event()
        self._http, self._upstream = cluster.http, cluster.leader().url
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.directory / "n1.pem", cluster.directory / "n1-key.pem")
        self._server = Server(self._forward, tls)
        self.url = self._server.url

    def take_requests(self) -> list[str]:
        """The requests since the last call, except those that an election forced to repeat."""
        requests, self.requests = self.requests, []
        return [f"{each.method} {each.path}" for each in requests if each.status != 503]

    def lose_first_responses(self) -> None:
        """Makes the client send every request twice."""
        seen = set()

        def is_first_attempt(request: Request) -> bool:
            identity = (request.path, request.body, request.headers.get("idempotency-key"))
            is_new = identity not in seen
            seen.add(identity)
            return is_new

        self.loses = is_first_attempt

    def close(self) -> None:
        self._closed.set()
        self._server.close()

    def _forward(self, exchange: Exchange) -> None:
        headers = end_to_end(exchange.headers)
        request = Request(exchange.command, exchange.path, headers, exchange.body)
        self.requests.append(request)
        if self.is_partitioned:
            return self._stay_silent(exchange)
        url = self._upstream + request.target
        try:
            response = self._http.request(
                request.method, url, headers=headers, content=request.body
            )
        except httpx.TransportError:
            exchange.close_connection = True
            return
        request.status = response.status_code
        if self.withholds(request):
            return self._stay_silent(exchange)
        if self.loses(request):
            exchange.close_connection = True
            return
        headers = end_to_end(response.headers)
        # A client would follow these hints around the relay.
        for hint in headers.keys() & {"fermata-leader", "fermata-members"}:
            headers[hint] = self.url
        body = self.edit(response.json()) if response.content else None
        if request.path == "/v1/cluster/leader" and body and "leader" in body:
            body["leader"]["url"] = self.url
        exchange.respond(response.status_code, body, headers)

    def _stay_silent(self, exchange: Exchange) -> None:
        self._closed.wait()
        exchange.close_connection = True


def end_to_end(headers: Any) -> dict[str, str]:
    pairs = ((name.lower(), value) for name, value in headers.items())
    return {name: value for name, value in pairs if name not in HOP_BY_HOP}
