"""For unit tests: moves a test node's jobs along without waiting out delays and rates, until none is left."""

import asyncio
from collections import Counter
from collections.abc import Callable
from urllib.parse import urlencode

from .._base.json import Json, present
from .._cluster import Cluster
from .._errors import FermataError
from .._http.call import Call, parse_time, path, segment
from .._jobs.job import PAGE_ITEMS_MAX, read_job

POLL_S = 0.005
# Polls without a change, after which jobs cannot start. Unlike a time, this stretches on a busy machine.
STUCK_POLLS = 100
# A limit may reject a notification, which then never comes.
NOTIFICATION_POLLS = 500
# Tasks resubmit without end if they submit more jobs than this, not counting children,
SUBMISSIONS_MAX = 5000
# or submit delayed jobs more times in a row than this.
DELAYS_MAX = 100


class IdleWait:
    def __init__(self, cluster: Cluster, events: list[str], is_worker_free: Callable[[], bool]) -> None:
        self._cluster, self._events, self._is_worker_free = cluster, events, is_worker_free
        self._earlier: set[int] = set()
        """The launch numbers of the jobs that existed at the start."""
        self._ended_earlier: set[int] = set()
        self._delays = 0
        self._next_count_at = 0

    async def begin(self) -> None:
        if not self._cluster.is_on_test_node:
            raise FermataError(
                "run_until_idle() resets rate limits, so it needs a test node; use pytest's `fermata` fixture"
            )
        self._next_count_at = (await self._get("/v1/stats"))["launched"] + SUBMISSIONS_MAX
        jobs = await self._jobs()
        self._earlier = {job["launch_number"] for job in jobs}
        self._ended_earlier = {job["launch_number"] for job in jobs if job.get("result")}

    async def ended(self) -> list[Json]:
        """The jobs that have ended since `begin`, in that order."""
        jobs = [job for job in await self._jobs() if job.get("result")]
        jobs = [job for job in jobs if job["launch_number"] not in self._ended_earlier]
        # A parent ends at the same time as its last child.
        jobs.sort(key=lambda job: (parse_time(job["ended_at"]), "child_counts" in job, job["launch_number"]))
        # A list omits values.
        return await asyncio.gather(*(read_job(self._cluster, job["id"]) for job in jobs))

    async def wait(self) -> None:
        stats, unchanged = await self._get("/v1/stats"), 0
        while True:
            await asyncio.sleep(POLL_S)
            before, stats = stats, await self._get("/v1/stats")
            await self._check_submissions(stats["launched"])
            if stats != before:
                unchanged = 0
                continue
            states = [state for state, count in stats["jobs"].items() if count and state != "finished"]
            unfinished = [job for state in states for job in await self._list("/v1/jobs", state=state)]
            jobs = list(filter(_is_for_worker, unfinished))
            is_idle = not jobs and not (unchanged < NOTIFICATION_POLLS and await self._is_notification_due())
            # A job that changes its state between two lists may be in neither.
            if is_idle and await self._get("/v1/stats") == stats:
                return
            is_free = self._is_worker_free()
            unchanged = unchanged + 1 if is_free else 0
            queued = [job for job in unfinished if job["state"] == "queued"]
            if delayed := [job for job in jobs if job["state"] == "delayed"]:
                await self._promote(delayed)
            # A handler that waits for a permit or a take is not running either.
            elif queued and (is_free or not all(map(_is_for_worker, queued))):
                await self._reset_limits()
            if jobs and unchanged >= STUCK_POLLS:
                raise FermataError(await self._why_stuck(jobs))

    async def _is_notification_due(self) -> bool:
        """The leader submits a target's first one shortly after the failure, but the next a minute later."""
        events = await self._list("/v1/events", status="true")
        targets = {event.get("notify") for event in events if event.get("unreported")}
        return any(it["id"] in targets and it["enabled"] and not it.get("last_result") for it in events)

    async def _promote(self, jobs: list[Json]) -> None:
        self._delays += any(job["attempt"] == 0 for job in jobs)
        if self._delays > DELAYS_MAX:
            raise _endless(f"delayed jobs over {DELAYS_MAX} times", jobs)
        for job in sorted(jobs, key=lambda job: parse_time(job["due_at"])):
            # It may have ended meanwhile.
            await self._cluster.sender.request(Call("POST", path("jobs", job["id"], "promote"), {}))

    async def _reset_limits(self) -> None:
        await self._cluster.send(Call("DELETE", "/v1/windows"))
        for backoff in await self._list("/v1/backoffs"):
            url = path("windows", backoff["id"], "backoff")
            if tenant := backoff.get("tenant"):
                url = f"{path('quotas', backoff['quota'], 'backoff')}?tenant={segment(tenant)}"
            # It may have ended meanwhile.
            await self._cluster.sender.request(Call("DELETE", url))

    async def _check_submissions(self, launched: int) -> None:
        """`launched` also counts children and permits, so it only says when to look."""
        if launched <= self._next_count_at:
            return
        jobs = [job for job in await self._jobs() if job["launch_number"] not in self._earlier]
        submitted = [job for job in jobs if not job.get("parent")]
        if len(submitted) > SUBMISSIONS_MAX:
            raise _endless(f"over {SUBMISSIONS_MAX:,} jobs", submitted)
        self._next_count_at = launched + max(SUBMISSIONS_MAX - len(submitted), PAGE_ITEMS_MAX)

    async def _why_stuck(self, jobs: list[Json]) -> str:
        # An active one is a parent, which only waits for the others.
        job = min(jobs, key=lambda job: (job["state"] == "active", job["launch_number"]))
        why = await self._get(path("jobs", job["id"], "why"))
        cause = (why.get("cause") or {}).get("message", f"it stays {job['state']}")
        if job["state"] == "queued" and job.get("event") not in self._events:
            cause = "this worker has no handler for it"
        return f"job {job['id']} of event {job.get('event')!r} cannot run: {cause}"

    async def _jobs(self) -> list[Json]:
        return list(filter(_is_for_worker, await self._list("/v1/jobs")))

    async def _list(self, url: str, **filters: str) -> list[Json]:
        items: list[Json] = []
        page: Json = {}
        while not page or page.get("after"):
            query = urlencode(present(limit=PAGE_ITEMS_MAX, after=page.get("after"), **filters))
            page = await self._get(f"{url}?{query}")
            items += page["items"]
        return items

    async def _get(self, url: str) -> Json:
        return await self._cluster.send(Call("GET", url))


def _is_for_worker(job: Json) -> bool:
    """Permits and takes are listed as jobs too."""
    return bool(job["executor"] == "server")


def _endless(what: str, jobs: list[Json]) -> FermataError:
    ((event, _),) = Counter(job.get("event") for job in jobs).most_common(1)
    return FermataError(
        f"tasks seem to resubmit without end: they have submitted {what}, mostly of {event!r}"
    )
