"""Jobs that workers run."""

import asyncio
import math
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING, Any, Generic, cast
from urllib.parse import urlencode

from .._base.json import Json, present
from .._base.options import integer
from .._base.runtime import now, wait_until
from .._base.strict import strict
from .._cluster import Cluster
from .._context import origin
from .._errors import ApiError
from .._http.call import Call, path
from .job_task import JobTask
from .results import ChildCounts, JobProgress, child_counts_of, error_of, progress_of, value_of

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    V = TypeVar("V", covariant=True, default=Any)
else:
    from typing import TypeVar

    # Before Python 3.13 it takes no default.
    V = TypeVar("V", covariant=True)

# A shorter wait may end before the watch can report a job that has ended already.
WATCH_MIN_S = 0.95
PAGE_ITEMS_MAX = 1000


async def read_job(cluster: Cluster, id: str) -> Json:
    return await cluster.send(Call("GET", path("jobs", id)))


@strict
class _Job(Generic[V]):
    def __init__(self, cluster: Cluster, data: Json, task: JobTask | None = None) -> None:
        self._cluster, self._task = cluster, task
        self.data = data
        """The job as last read: all fields after `job(id)` and `retry()`, and otherwise a summary."""
        # Later reads do not report these.
        self._deduplicated = bool(data.get("deduplicated"))
        self._repeated = bool(data.get("repeated"))
        self._warnings: tuple[str, ...] = tuple(data.get("warnings", ()))

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id!r}, state={self.state!r})"

    @property
    def id(self) -> str:
        return str(self.data["id"])

    @property
    def state(self) -> str:
        """`delayed`, `queued`, `starting`, `active`, `complete` or `aborted`."""
        return str(self.data["state"])

    @property
    def code(self) -> int | None:
        """The exit code of a complete job. 0 is success."""
        return self.data.get("code")

    @property
    def result(self) -> str | None:
        """`succeeded`, `failed`, `cancelled` or `rejected`, once the job has ended."""
        return self.data.get("result")

    @property
    def succeeded(self) -> bool:
        return self.result == "succeeded"

    @property
    def error(self) -> str | None:
        """Why it did not succeed, in one line."""
        return error_of(self.data)

    @property
    def value(self) -> V:
        """What its handler returned. Raises `FermataError` unless it has succeeded and that was stored."""
        value = value_of(self.data, f"job {self.id}")
        return cast(V, self._task.signature.load_value(value) if self._task else value)

    @property
    def tenant(self) -> str | None:
        return self.data.get("tenant")

    @property
    def parent(self) -> str | None:
        """The ID of the job that spawned it, or of that job's last rerun."""
        return self.data.get("parent")

    @property
    def child_counts(self) -> ChildCounts | None:
        """Set once an attempt that spawned children has succeeded."""
        return child_counts_of(self.data)

    @property
    def progress(self) -> JobProgress | None:
        """Set while it is active and has reported any. `client.job(id)` reads it anew."""
        return progress_of(self.data)

    @property
    def deduplicated(self) -> bool:
        """Whether `submit` returned a waiting job with the same `dedup_key`."""
        return self._deduplicated

    @property
    def repeated(self) -> bool:
        """Whether `submit` found a job with the given `id`, and so created none. That job may have failed."""
        return self._repeated

    @property
    def warnings(self) -> list[str]:
        """What `submit` logged, such as that it joined a job with other params."""
        return list(self._warnings)

    @property
    def replaced_by(self) -> str | None:
        """The ID of the job that was submitted with `replace` in place of this one."""
        return self.data.get("replaced_by")

    @property
    def retry_of(self) -> str | None:
        """The ID of the job that this one reruns."""
        return self.data.get("retry_of")

    @property
    def retried_as(self) -> str | None:
        """The ID of this job's rerun."""
        return self.data.get("retried_as")

    @property
    def done(self) -> bool:
        return self.state in ("complete", "aborted") or self.data.get("ended_at") is not None

    async def _wait(self, timeout: float | None) -> None:
        if not (attempt := origin.current().attempt):
            return await self._watch(timeout)
        attempt.count_job_wait(1)
        try:
            await self._watch(timeout)
        finally:
            attempt.count_job_wait(-1)

    async def _watch(self, timeout: float | None) -> None:
        sender, deadline = self._cluster.sender, math.inf if timeout is None else now() + timeout
        read = Call("GET", path("jobs", self.id), deadline=math.inf if timeout == 0 else deadline)
        if not self.done and deadline - now() < WATCH_MIN_S:
            self.data = await sender.send(read)
        while not self.done:
            if now() >= deadline:
                raise TimeoutError(f"job {self.id} has not ended within {timeout} s")
            if job := await wait_until(sender.watch.add(self.id, "end"), deadline):
                self.data = job
            elif now() < deadline or sender.watch.is_failing:
                # The job is unknown or the cluster unreachable, and this raises the error.
                self.data = await sender.send(read)
                await asyncio.sleep(0 if self.done else min(1, deadline - now()))

    async def _cancel(self) -> None:
        await self._change(Call("POST", path("jobs", self.id, "cancel"), is_batched=True))

    async def _promote(self, priority: int | None) -> None:
        body = {} if priority is None else {"priority": integer("priority", priority)}
        await self._change(Call("POST", path("jobs", self.id, "promote"), body))

    async def _change(self, call: Call) -> None:
        try:
            self.data = await self._cluster.sender.send(call)
        except ApiError as error:
            # The job has ended, perhaps through an attempt whose response was lost.
            if error.code != "final" or not error.problem.get("job"):
                raise
            self.data = error.problem["job"]

    async def _retry(self) -> Json:
        return await self._cluster.sender.send(Call("POST", path("jobs", self.id, "retry")))


@strict
class Job(_Job[V]):
    """A job, as last read from the cluster."""

    def wait(self, timeout: float | None = None) -> "Job[V]":
        """Waits until the job is complete or aborted. After a `TimeoutError`, the job goes on."""
        self._cluster.wait(self._wait(timeout))
        return self

    def cancel(self) -> "Job[V]":
        """Aborts a waiting job, or tells a running one to stop. A job that has ended stays as it is."""
        self._cluster.run(self._cancel())
        return self

    def promote(self, *, priority: int | None = None) -> "Job[V]":
        """Moves a waiting job to the front of its queue and ends its delay. All limits still apply.

        With `priority`, it goes to the front of that priority. A job that has started stays as it is.
        """
        self._cluster.run(self._promote(priority))
        return self

    def retry(self) -> "Job[V]":
        """Reruns a job that did not succeed, and returns the new job. A repeat returns the same one."""
        return Job(self._cluster, self._cluster.run(self._retry()), self._task)

    def children(self) -> Iterator["Job"]:
        """The jobs that it spawned, in that order, with their values. It reads a page at a time."""
        return Children(self._cluster, self.id).read()


@strict
class AsyncJob(_Job[V]):
    """A job, as last read from the cluster."""

    async def wait(self, timeout: float | None = None) -> "AsyncJob[V]":
        """Waits until the job is complete or aborted. After a `TimeoutError`, the job goes on."""
        await self._cluster.arun(self._wait(timeout))
        return self

    async def cancel(self) -> "AsyncJob[V]":
        """Aborts a waiting job, or tells a running one to stop. A job that has ended stays as it is."""
        await self._cluster.arun(self._cancel())
        return self

    async def promote(self, *, priority: int | None = None) -> "AsyncJob[V]":
        """Moves a waiting job to the front of its queue and ends its delay. All limits still apply.

        With `priority`, it goes to the front of that priority. A job that has started stays as it is.
        """
        await self._cluster.arun(self._promote(priority))
        return self

    async def retry(self) -> "AsyncJob[V]":
        """Reruns a job that did not succeed, and returns the new job. A repeat returns the same one."""
        return AsyncJob(self._cluster, await self._cluster.arun(self._retry()), self._task)

    def children(self) -> AsyncIterator["AsyncJob"]:
        """The jobs that it spawned, in that order, with their values. It reads a page at a time."""
        return Children(self._cluster, self.id).aread()


class Children:
    """Pages through the children of a job, or of its earlier `step`."""

    def __init__(self, cluster: Cluster, job: str, step: str | None = None) -> None:
        self._cluster, self._job, self._step = cluster, job, step

    def read(self) -> Iterator[Job]:
        page: Json = {}
        while not page or page.get("after"):
            page = self._cluster.wait(self._page(page.get("after")))
            for item in page["items"]:
                yield Job(self._cluster, item)

    async def aread(self) -> AsyncIterator[AsyncJob]:
        page: Json = {}
        while not page or page.get("after"):
            page = await self._cluster.arun(self._page(page.get("after")))
            for item in page["items"]:
                yield AsyncJob(self._cluster, item)

    async def _page(self, after: str | None) -> Json:
        query = urlencode(present(limit=PAGE_ITEMS_MAX, step=self._step, after=after))
        send = self._cluster.send_for_attempt if self._step else self._cluster.send
        return await send(Call("GET", f"{path('jobs', self._job, 'children')}?{query}"))
