"""Combines concurrent calls into requests to `POST /v1/batch`."""

import asyncio
import copy
from collections import Counter, deque

from ._call import Call, Failure, Response, error_of, is_transient
from ._errors import ApiError
from ._http import Http
from ._runtime import loop, now, resolve, spawn

# More than one, so that this process and the cluster work at the same time.
IN_FLIGHT_MAX = 2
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
        self._in_flight: Counter[str] = Counter()
        self._is_starting = False

    def add(self, call: Call) -> asyncio.Future[Outcome]:
        """Cancelling the result takes back a call that is not sent yet, and affects no other call."""
        # Encoded here, so that a bad body fails only its own call. Paths and keys need no escapes.
        key = f',"idempotency_key":"{call.idempotency_key}"' if call.idempotency_key else ""
        item = b'{"path":"%b"%b,"body":%b}' % (call.path.encode(), key.encode(), call.content() or b"{}")
        outcome: asyncio.Future[Outcome] = loop().create_future()
        if len(item) > ITEM_BYTES_MAX:
            outcome.set_result(None)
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
        return IN_FLIGHT_MAX - self._in_flight[self._http.nodes.current]

    async def _run(self) -> None:
        items, url = self._next_items(), self._http.nodes.current
        self._in_flight[url] += 1
        self._is_starting = False
        self._start()
        try:
            await self._send(items)
        except Exception as error:
            for _, _, outcome in items:
                if not outcome.done():
                    outcome.set_exception(copy.copy(error))
        finally:
            self._in_flight[url] -= 1
            self._start()

    def _next_items(self) -> list[_Item]:
        share = max(SPLIT_ABOVE, len(self._queue) // max(1, self._room()))
        items, size = list[_Item](), 0
        for _ in range(min(len(self._queue), share, ITEMS_MAX)):
            size += len(self._queue[0][1]) + 1
            if size > BATCH_BYTES_MAX:
                break
            items.append(self._queue.popleft())
        return items

    async def _send(self, items: list[_Item]) -> None:
        items = [item for item in items if not item[2].done()]
        if not items:
            return
        body = b'{"requests":[%b]}' % b",".join([item[1] for item in items])
        timeout = items[0][0].response_timeout
        batch = Call("POST", "/v1/batch", body, response_timeout=timeout, prefer="return=minimal")
        new = [call for call, _, _ in items if not call.may_be_applied]
        task, sent_at = asyncio.current_task(), now()
        for call, _, _ in items:
            call.batch, call.sent_at, call.may_be_applied = task, sent_at, True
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
        url, count = self._http.nodes.current, len(calls)
        try:
            status, body = await self._http.attempt(batch, is_urgent=True)
        except Failure as failure:
            # With no other node to try, the calls behind it must not each wait out a timeout of their own.
            while failure.is_silent and url == self._http.nodes.current and self._queue:
                call, _, outcome = self._queue.popleft()
                call.sent_at = batch.sent_at
                resolve(outcome, failure)
            return [failure] * count
        if status in (400, 413):
            return None
        if status >= 300:
            return [(status, body)] * count
        responses = body.get("responses")
        if not isinstance(responses, list) or len(responses) != count:
            raise ApiError(status, {"detail": f"{url} did not respond like a fermata node"})
        outcomes: list[Outcome] = []
        for call, response in zip(calls, responses, strict=True):
            status, body, call.rate = response["status"], response["body"], response.get("rate")
            if is_transient(status, body):
                outcomes.append(self._http.note_failure(Failure(url, str(error_of(status, body)))))
            else:
                outcomes.append((status, body))
        return outcomes
