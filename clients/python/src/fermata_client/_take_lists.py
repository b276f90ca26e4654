"""Sends concurrent takes from a quota as one request, which the cluster applies as one command."""

import asyncio
import copy
from collections.abc import Hashable
from dataclasses import dataclass, field

from ._call import Call, Json, present
from ._errors import ApiError
from ._runtime import loop, resolve, spawn
from ._sender import Sender

# The first format whose takes may have `tenants` and `costs`.
TAKE_LISTS_FORMAT = 5
# Beyond this many in flight, a list stays open until one has its response, or for `LINGER_S`.
LISTS_IN_FLIGHT_MAX = 2
LINGER_S = 0.005
# Short enough for a burst to keep the client and the cluster busy at the same time.
LIST_TAKES_MAX = 128

# The status, body and tightest rate.
Result = tuple[int, Json, Json]
# A result of None tells the take to send its own request.
_Take = tuple[Json, asyncio.Future[Result | None]]


@dataclass(slots=True)
class _Lane:
    """The takes of one quota with the same priority and units."""

    key: Hashable
    quota: str
    path: str
    open: list[_Take] = field(default_factory=list)
    in_flight: int = 0
    timer: asyncio.Handle | None = None

    def call(self, body: Json) -> Call:
        return Call("POST", self.path, body, loop().new_id(), is_batched=True, fail_open_quota=self.quota)


class TakeLists:
    def __init__(self, sender: Sender) -> None:
        self._sender = sender
        self._lanes: dict[Hashable, _Lane] = {}

    async def take(self, quota: str, path: str, body: Json) -> Result:
        """Makes a take that does not wait."""
        key = (quota, repr(body.get("priority")), *body.get("cost", ()))
        lane = self._lanes.get(key) or _Lane(key, quota, path)
        if self._sender.cluster_format >= TAKE_LISTS_FORMAT and (result := await self._join(lane, body)):
            return result
        return await self._send_alone(lane, body)

    async def _send_alone(self, lane: _Lane, body: Json) -> Result:
        call = lane.call(body)
        return *await self._sender.request(call), call.rate or {}

    def _join(self, lane: _Lane, body: Json) -> asyncio.Future[Result | None]:
        result: asyncio.Future[Result | None] = loop().create_future()
        lane.open.append((body, result))
        if not lane.timer:
            self._lanes[lane.key] = lane
            delay = 0 if lane.in_flight < LISTS_IN_FLIGHT_MAX else LINGER_S
            lane.timer = loop().call_later(delay, self._flush, lane)
        return result

    def _flush(self, lane: _Lane) -> None:
        if lane.timer:
            lane.timer.cancel()
        takes = [take for take in lane.open if not take[1].done()]
        lane.open, lane.timer = [], None
        for start in range(0, len(takes), LIST_TAKES_MAX):
            part = takes[start : start + LIST_TAKES_MAX]
            lane.in_flight += 1
            task = spawn(self._send(lane, part))
            task.add_done_callback(lambda _: self._finish(lane))
            _cancel_when_abandoned(task, part.copy())
        if lane.in_flight == 0:
            del self._lanes[lane.key]

    def _finish(self, lane: _Lane) -> None:
        lane.in_flight -= 1
        self._flush(lane)

    async def _send(self, lane: _Lane, takes: list[_Take]) -> None:
        try:
            results = await self._request(lane, [body for body, _ in takes])
            for (_, future), result in zip(takes, results, strict=True):
                resolve(future, result)
        except Exception as error:
            for _, future in takes:
                if not future.done():
                    future.set_exception(copy.copy(error))

    async def _request(self, lane: _Lane, bodies: list[Json]) -> list[Result | None]:
        if len(bodies) == 1:
            return [await self._send_alone(lane, bodies[0])]
        costs = {unit: [body["cost"][unit] for body in bodies] for unit in bodies[0].get("cost", ())}
        tenants = [body.get("tenant") for body in bodies]
        call = lane.call(present(tenants=tenants, costs=costs, priority=bodies[0].get("priority")))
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
