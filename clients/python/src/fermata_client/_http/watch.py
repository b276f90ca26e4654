"""Waits for many jobs with one long poll, `POST /v1/watches/{id}`."""

import asyncio
import copy
import itertools
from collections.abc import Callable
from typing import Literal

from .._base.json import Json
from .._base.runtime import loop, now, resolve, spawn
from .call import Call, Failure, error_of, path
from .request import Http
from .retries import Retries

# It also bounds the delay that a silently broken connection causes.
HOLD_S = 10
# A node without room for a long poll responds at once.
POLL_MIN_S = 0.5
# The node's limits are 20,000 IDs in a request, and 100,000 in a watch. Further jobs wait for room.
CHANGES_MAX = 10_000
JOBS_MAX = 100_000

Until = Literal["start", "end"]
Report = asyncio.Future[Json | None]


class Watch:
    def __init__(self, http: Http) -> None:
        self.is_failing = False
        """Whether the last request failed, so that the lack of a report means nothing."""
        self._http = http
        self._waiters: dict[str, dict[Report, Until]] = {}
        self._listeners: dict[str, Callable[[Json], None]] = {}
        self._additions: dict[str, None] = {}
        self._removals: dict[str, None] = {}
        self._path: str | None = None
        self._number = 0
        self._retries: Retries | None = None
        self._changed: asyncio.Future[None] | None = None
        self._task: asyncio.Task[None] | None = None

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    def add(self, id: str, until: Until, on_wait: Callable[[Json], None] | None = None) -> Report:
        """The job's summary once it has got there, or None if it is unknown. Complete it to stop waiting.

        If another waiter awaits the same job's start, that is reported to all.
        With `on_wait`, the leader also explains why the job has not started.
        """
        report: Report = loop().create_future()
        report.add_done_callback(lambda _: self._remove(id, report))
        self._waiters.setdefault(id, {})[report] = until
        if on_wait:
            self._listeners[id] = on_wait
        self._additions[id] = None
        self._removals.pop(id, None)
        if self._task is None or self._task.done():
            self._task = spawn(self._run())
        elif self._changed:
            resolve(self._changed)
        return report

    def _remove(self, id: str, report: Report) -> None:
        waiters = self._waiters.get(id, {})
        if waiters.pop(report, None) and not waiters:
            del self._waiters[id]
            self._listeners.pop(id, None)
            self._additions.pop(id, None)
            # It goes with the next request. An early report is just ignored.
            self._removals[id] = None
            if self._additions and self._changed:
                resolve(self._changed)

    async def _run(self) -> None:
        try:
            while self._waiters:
                try:
                    await self._follow()
                except _Lost as lost:
                    # A report may have been lost too, so the whole list goes to a new watch.
                    self._path, self.is_failing = None, True
                    self._retries = self._retries or Retries(self._http)
                    await self._retries.pause(lost.call, lost.failure)
        except Exception as error:
            waiters, self._waiters, self._path = self._waiters, {}, None
            self._listeners.clear()
            for report in itertools.chain.from_iterable(waiters.values()):
                if not report.done():
                    report.set_exception(copy.copy(error))
        finally:
            self._retries, self.is_failing = None, False

    async def _follow(self) -> None:
        """Keeps one poll waiting. A second one brings new jobs, and thereby ends the first."""
        if self._path is None:
            self._path = path("watches", loop().new_id())
            self._additions, self._removals = dict.fromkeys(self._waiters), {}
            await self._poll(self._path, is_new=True)
        polls: set[asyncio.Task[None]] = set()
        try:
            while self._waiters or polls:
                if self._waiters and len(polls) < (2 if self._additions and self._room() else 1):
                    polls.add(spawn(self._poll(self._path, is_new=False)))
                self._changed = loop().create_future()
                await asyncio.wait([*polls, self._changed], return_when=asyncio.FIRST_COMPLETED)
                for poll in [poll for poll in polls if poll.done()]:
                    polls.remove(poll)
                    poll.result()
                    self._retries = None
        finally:
            for poll in polls:
                poll.cancel()

    def _room(self) -> int:
        """For how many more jobs the watch has room, once it has got the next removals."""
        watched = len(self._waiters) - len(self._additions) + max(0, len(self._removals) - CHANGES_MAX)
        return max(0, JOBS_MAX - watched)

    def _changes(self) -> Json:
        room = min(CHANGES_MAX, self._room())
        changes: Json = {"remove": _take(self._removals, CHANGES_MAX), "start": [], "end": [], "explain": []}
        for id in _take(self._additions, room):
            until = "start" if "start" in self._waiters[id].values() else "end"
            changes["explain" if id in self._listeners else until].append(id)
        return {name: ids for name, ids in changes.items() if ids}

    async def _poll(self, watch: str, is_new: bool) -> None:
        changes = self._changes()
        # The rest of a long list follows at once.
        hold = 0 if is_new or (self._additions and self._room()) else HOLD_S
        number = self._number = self._number + 1
        body = {"new": is_new, "number": number, "wait_ms": hold * 1000, **changes}
        call, url = Call("POST", watch, body, hold=hold), self._http.nodes.current
        try:
            status, body = await self._http.attempt(call)
        except Failure as failure:
            raise _Lost(call, failure) from None
        if status >= 300:
            raise error_of(status, body)
        if body.get("expired"):
            raise _Lost(call, Failure(url, "the leader does not know the watch"))
        self._http.healthy_at = now()
        self.is_failing = False
        delays = body.get("retry_after_ms", {})
        for job in body["jobs"]:
            if job["id"] in delays:
                job["retry_after_ms"] = delays[job["id"]]
            self._report(job["id"], job)
        for id in body["unknown"]:
            self._report(id, None)
        for wait in (waits := body.get("waits", ())):
            if listener := self._listeners.get(wait["id"]):
                listener(wait)
        if hold and number == self._number and not (body["jobs"] or body["unknown"] or waits):
            await asyncio.sleep(call.sent_at + POLL_MIN_S - now())

    def _report(self, id: str, job: Json | None) -> None:
        self._additions.pop(id, None)
        self._listeners.pop(id, None)
        for report in self._waiters.pop(id, ()):
            resolve(report, job)


class _Lost(Exception):
    """A failed request, after which the leader's watch cannot be trusted."""

    def __init__(self, call: Call, failure: Failure) -> None:
        self.call = call
        self.failure = failure


def _take(ids: dict[str, None], count: int) -> list[str]:
    taken = list(itertools.islice(ids, count))
    for id in taken:
        del ids[id]
    return taken
