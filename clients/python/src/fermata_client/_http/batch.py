"""Combines concurrent calls into requests to `POST /v1/batch`."""

import asyncio
import copy
from collections import defaultdict, deque
from itertools import islice

from .._base.runtime import loop, now, resolve, spawn
from .._errors import ApiError, Unavailable
from .call import REPLACED, Call, Failure, Response, batch_call, error_of, is_transient
from .request import Http

# More than one, so that this process and the cluster work at the same time.
IN_FLIGHT_MAX = 2
# A batch then stops counting, so that a queued call has time for a slow commit of its own.
SLOW_AFTER_S = 1
# A larger group of calls is split for the same reason.
SPLIT_ABOVE = 64
ITEMS_MAX = 1000
BATCH_BYTES_MAX = 1000 * 1000
ITEM_BYTES_MAX = 64 * 1024

# None means that the call must be sent on its own route.
Outcome = Response | Failure | None
_Item = tuple[Call, bytes, asyncio.Future[Outcome]]


class Batcher:
    """Makes one attempt for each call. The calls have the same response timeout."""

    def __init__(self, http: Http) -> None:
        self._http = http
        self._queue: deque[_Item] = deque()
        # By node, so that a frozen one does not hold up the requests to its successor.
        self._in_flight: dict[str, set[object]] = defaultdict(set)
        self._is_starting = False

    def add(self, call: Call) -> asyncio.Future[Outcome]:
        """Cancelling the result takes back a call that is not sent yet, and affects no other call."""
        # Encoded here, so that a bad body fails only its own call.
        item = call.batch_item()
        outcome: asyncio.Future[Outcome] = loop().create_future()
        if len(item) > ITEM_BYTES_MAX:
            outcome.set_result(None)
        elif call.exchange:
            spawn(self._send_or_fail([(call, item, outcome)]))
        else:
            self._queue.append((call, item, outcome))
            if not self._is_starting:
                self._start()
        return outcome

    def _start(self) -> None:
        if self._queue and not self._is_starting and self._room() > 0:
            # The task begins after those that are ready, whose calls thus join its batch.
            self._is_starting = True
            spawn(self._run())

    def _room(self) -> int:
        return IN_FLIGHT_MAX - len(self._in_flight[self._http.nodes.current])

    async def _run(self) -> None:
        items, url = self._next_items(), self._http.nodes.current
        task = asyncio.current_task()
        self._in_flight[url].add(task)
        timer = loop().call_later(SLOW_AFTER_S, self._make_room, url, task)
        self._is_starting = False
        self._start()
        try:
            await self._send_or_fail(items)
        finally:
            timer.cancel()
            self._make_room(url, task)

    async def _send_or_fail(self, items: list[_Item]) -> None:
        try:
            await self._send(items)
        except Exception as error:
            for _, _, outcome in items:
                if not outcome.done():
                    outcome.set_exception(copy.copy(error))

    def _make_room(self, url: str, task: object) -> None:
        self._in_flight[url].discard(task)
        self._start()

    def _next_items(self) -> list[_Item]:
        waiting = sum(call.weight for call, _, _ in islice(self._queue, IN_FLIGHT_MAX * ITEMS_MAX))
        room = min(max(SPLIT_ABOVE, waiting // max(1, self._room())), ITEMS_MAX)
        items, size = list[_Item](), 0
        while self._queue and room > 0:
            room -= self._queue[0][0].weight
            size += len(self._queue[0][1]) + 1
            if size > BATCH_BYTES_MAX:
                break
            items.append(self._queue.popleft())
        return items

    async def _send(self, items: list[_Item]) -> None:
        for call, _, future in items:
            if self._http.is_orphan(call) and not future.done():
                future.set_exception(Unavailable(REPLACED))
        items = [item for item in items if not item[2].done()]
        if not items:
            return
        first = items[0][0]
        has_chosen_id = any(call.has_chosen_id for call, _, _ in items)
        batch = batch_call(b",".join([item[1] for item in items]), first.response_timeout, has_chosen_id)
        batch.exchange, first.exchange = first.exchange, None
        new = [call for call, _, _ in items if not call.may_be_applied]
        task, epoch = asyncio.current_task(), self._http.nodes.epoch
        sent_at = batch.exchange.sent_at if batch.exchange else now()
        for call, _, _ in items:
            call.batch, call.sent_at, call.may_be_applied, call.epoch = task, sent_at, True, epoch
        outcomes = await self._attempt(batch, [call for call, _, _ in items])
        if outcomes is None or not batch.may_be_applied:
            for call in new:
                call.may_be_applied = False
        if outcomes is None and len(items) > 1:
            # Halving finds the call that the node cannot read, or a size that a proxy accepts.
            await self._send(items[: len(items) // 2])
            await self._send(items[len(items) // 2 :])
            return
        for (call, _, future), outcome in zip(items, outcomes or [None], strict=True):
            if isinstance(outcome, tuple):
                call.status = outcome[0]
            resolve(future, outcome)

    async def _attempt(self, batch: Call, calls: list[Call]) -> list[Outcome] | None:
        """Returns None if the batch is malformed or too large."""
        url, count = self._http.node_for(batch), len(calls)
        # A renewal needs no commit, and counts from when it was sent.
        hedged_for = 0 if calls[0].is_renewal else self._http.config.unavailable_timeout
        try:
            status, body = await self._http.attempt(batch, hedged_for, is_urgent=True)
        except Failure as failure:
            # With no other node to try, the calls behind it must not each wait out a timeout of their own.
            while failure.is_silent and url == self._http.nodes.current and self._queue:
                resolve(self._queue.popleft()[2], failure)
            return [failure] * count
        if status in (400, 413):
            return None
        if status >= 300:
            return [(status, body)] * count
        responses = body.get("responses")
        if not isinstance(responses, list) or len(responses) != count:
            raise ApiError(status, {"detail": f"{url} did not respond like a fermata node"})
        outcomes: list[Outcome] = []
        has_written = False
        for call, response in zip(calls, responses, strict=True):
            status, body, call.rate = response["status"], response["body"], response.get("rate")
            if is_transient(status, body):
                error = Failure(url, str(error_of(status, body)))
                outcomes.append(self._http.note_failure(error, batch.sent_at, hedged_for))
            else:
                outcomes.append((status, body))
                # Other rejections can come from a leader that cannot commit.
                has_written |= not call.is_renewal and (status < 300 or status == 429)
        if has_written:
            self._http.outage.end()
        return outcomes
