"""Hedges slow requests.

A slow commit looks like a lost request. Giving up on the attempt would restart the commit, and only waiting
would never reach another node. So the first request stays open while copies go to the nodes in turn.

A rejection stores nothing, so the other open request may still be applied. Its response then decides.
"""

import asyncio
import json

from .._base.json import Json
from .._base.runtime import Timeout, now, spawn
from .call import is_transient
from .connections import Connections
from .nodes import Nodes
from .wire import RawResponse, Request

# Between the copies of a request.
PAUSE_S = 0.25
UNKNOWN: Json = {"code": "unknown_outcome", "detail": "a copy of the rejected request may have been applied"}

Exchange = asyncio.Task[RawResponse]


async def send_copies(
    connections: Connections, nodes: Nodes, request: Request, first: Exchange, seconds: float, ends: float
) -> tuple[str, RawResponse] | None:
    """Returns the node to go on with and the response, or None if the outcome of `first` stands."""

    def usable(url: str, exchange: Exchange) -> RawResponse | None:
        response = response_of(exchange)
        if not response or response.status in (401, 421):
            return None
        return response if nodes.is_ours(url, response.headers) else None

    async def settle(response: RawResponse, url: str, other: Exchange) -> RawResponse:
        if request.method == "GET" or not _has_rejection(response):
            return response
        # Outlasts a copy that is as slow as the original, and leaves time for a retry.
        await wait_for_any(2 * min(seconds, (ends - now()) / 3), other)
        return _replace_rejections(response, usable(url, other))

    slow = url = request.node
    while not first.done():
        url = nodes.after(url)
        copy = spawn(connections.exchange(request._replace(node=url)))
        try:
            await wait_for_any(seconds, first, copy)
            if (response := usable(url, copy)) and _is_conclusive(response):
                response = await settle(response, slow, first)
                return slow if usable(slow, first) else url, response
            if not first.done():
                copy.cancel()
                await wait_for_any(PAUSE_S, first)
            if response := usable(slow, first):
                return slow, await settle(response, url, copy)
        finally:
            copy.cancel()
    return None


async def wait_for_any(seconds: float, *exchanges: Exchange) -> None:
    timeout = Timeout(seconds)
    while not any(exchange.done() for exchange in exchanges) and (left := timeout.left()):
        await asyncio.wait(exchanges, timeout=left, return_when=asyncio.FIRST_COMPLETED)


def response_of(exchange: Exchange) -> RawResponse | None:
    has_response = exchange.done() and not exchange.cancelled() and not exchange.exception()
    return exchange.result() if has_response else None


def _items(response: RawResponse) -> list[Json]:
    """A batch has the status 200 even if all its items failed."""
    items = (response.json() or {}).get("responses")
    return items if isinstance(items, list) else []


def _results(response: RawResponse) -> list[Json]:
    return _items(response) or [{"status": response.status, "body": response.json() or {}}]


def _is_conclusive(response: RawResponse) -> bool:
    return not any(is_transient(result["status"], result["body"]) for result in _results(response))


def _is_rejection(result: Json) -> bool:
    """A 400 does not count, because the copy is just as invalid."""
    return result["status"] > 401 and not is_transient(result["status"], result["body"])


def _has_rejection(response: RawResponse) -> bool:
    return any(map(_is_rejection, _results(response)))


def _replace_rejections(response: RawResponse, other: RawResponse | None) -> RawResponse:
    if not (items := _items(response)):
        return other or response._replace(status=503, content=json.dumps(UNKNOWN).encode())
    others = _items(other) if other else []
    if len(others) != len(items):
        others = [{"status": 503, "body": UNKNOWN}] * len(items)
    merged = [twin if _is_rejection(item) else item for item, twin in zip(items, others, strict=True)]
    return response._replace(content=json.dumps({"responses": merged}).encode())
