"""Sends concurrent takes from a quota as one request, which the cluster applies as one command."""

import asyncio
import copy
from collections.abc import Hashable
from dataclasses import dataclass, field

from .._base.json import Json, present
from .._base.runtime import loop, resolve, spawn
from .._errors import ApiError
from .._http.call import keyed_call
from .._http.sender import Sender

# Beyond this many in flight, new takes are buffered until a response arrives, or for `LINGER_S`.
LISTS_IN_FLIGHT_MAX = 2
LINGER_S = 0.005
# Short enough for a burst to keep the client and the cluster busy at the same time.
LIST_TAKES_MAX = 128

# The status, body and tightest rate.
Result = tuple[int, Json, Json]
# A result of None tells the take to send its own request.
_Take = tuple[Json, asyncio.Future[Result | None]]


@dataclass(slots=True)
class _Buffer:
    """Collects the takes of one quota with the same priority, units and `tenant_inherited`."""

    key: Hashable
    quota: str
    path: str
    pending: list[_Take] = field(default_factory=list)
    in_flight: int = 0
    timer: asyncio.Handle | None = None


class TakeLists:
    def __init__(self, sender: Sender) -> None:
        self._sender = sender
        self._buffers: dict[Hashable, _Buffer] = {}

    async def take(self, quota: str, path: str, body: Json) -> Result:
        """Makes a take that does not wait."""
        key = (quota, repr(body.get("priority")), "tenant_inherited" in body, *body.get("cost", ()))
        buffer = self._buffers.get(key) or _Buffer(key, quota, path)
        return await self._join(buffer, body) or await self._send_alone(buffer, body)

    async def _send_alone(self, buffer: _Buffer, body: Json) -> Result:
        call = keyed_call(buffer.quota, buffer.path, body)
        return *await self._sender.request(call), call.rate or {}

    def _join(self, buffer: _Buffer, body: Json) -> asyncio.Future[Result | None]:
        result: asyncio.Future[Result | None] = loop().create_future()
        buffer.pending.append((body, result))
        if not buffer.timer:
            self._buffers[buffer.key] = buffer
            delay = 0 if buffer.in_flight < LISTS_IN_FLIGHT_MAX else LINGER_S
            buffer.timer = loop().call_later(delay, self._flush, buffer)
        return result

    def _flush(self, buffer: _Buffer) -> None:
        if buffer.timer:
            buffer.timer.cancel()
        takes = [take for take in buffer.pending if not take[1].done()]
        buffer.pending, buffer.timer = [], None
        for start in range(0, len(takes), LIST_TAKES_MAX):
            part = takes[start : start + LIST_TAKES_MAX]
            buffer.in_flight += 1
            task = spawn(self._send(buffer, part))
            task.add_done_callback(lambda _: self._finish(buffer))
            _cancel_when_abandoned(task, part.copy())
        if buffer.in_flight == 0:
            del self._buffers[buffer.key]

    def _finish(self, buffer: _Buffer) -> None:
        buffer.in_flight -= 1
        self._flush(buffer)

    async def _send(self, buffer: _Buffer, takes: list[_Take]) -> None:
        try:
            results = await self._request(buffer, [body for body, _ in takes])
            for (_, future), result in zip(takes, results, strict=True):
                resolve(future, result)
        except Exception as error:
            for _, future in takes:
                if not future.done():
                    future.set_exception(copy.copy(error))

    async def _request(self, buffer: _Buffer, bodies: list[Json]) -> list[Result | None]:
        if len(bodies) == 1:
            return [await self._send_alone(buffer, bodies[0])]
        costs = {unit: [body["cost"][unit] for body in bodies] for unit in bodies[0].get("cost", ())}
        tenants = [body.get("tenant") for body in bodies]
        shared = {name: bodies[0].get(name) for name in ("priority", "tenant_inherited")}
        columns = present(tenants=tenants, costs=costs, **shared)
        call = keyed_call(buffer.quota, buffer.path, columns)
        # One take that cannot be encoded or read, or a proxy's size limit, must not fail the others.
        try:
            call.body, call.weight = call.content(), len(bodies)
        except (TypeError, ValueError):
            return [None] * len(bodies)
        status, body = await self._sender.request(call)
        if "failures" in body:
            return _results(body)
        if status < 300:
            raise ApiError(status, {"detail": "the response to a list of takes has no results"})
        return [None if status in (400, 413) else (status, body, {})] * len(bodies)


def _results(body: Json) -> list[Result | None]:
    columns = body["rates"]
    rates = [dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True)]
    results: list[Result | None] = [(200, {}, rate) for rate in rates]
    for failure in body["failures"]:
        results[failure["index"]] = failure["status"], failure["body"], rates[failure["index"]]
    return results


def _cancel_when_abandoned(task: asyncio.Task[None], takes: list[_Take]) -> None:
    """Stops retrying once no caller waits. It watches one take at a time, because callbacks are costly."""
    while takes and takes[-1][1].done():
        takes.pop()
    if takes:
        takes[-1][1].add_done_callback(lambda _: _cancel_when_abandoned(task, takes))
    else:
        task.cancel()
