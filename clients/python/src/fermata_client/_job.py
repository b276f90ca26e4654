"""Jobs that workers run."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from . import _declared
from ._call import Call, Json, path, present
from ._cluster import Cluster
from ._errors import ApiError, Unavailable
from ._inherited_tenant import resolved
from ._inline_limits import InlineLimit, encode_limits
from ._options import Options, Tenant, boolean, integer
from ._runtime import log, loop, now, wait_until
from ._strict import strict

# A shorter wait may end before the watch can report a job that has ended already.
WATCH_MIN_S = 0.95


class WorkflowStep(TypedDict):
    job: str
    """The ID of the workflow's job, which must not have ended."""
    node: str


class SubmitOptions(TypedDict, total=False):
    id: str
    """Makes it safe to repeat the submission. The default is a random one."""
    dedup_key: str | None
    """Returns the tenant's waiting job with this event and key, if any. Its ID then differs from `id`."""
    replace: bool
    """Cancels the tenant's waiting job with this `dedup_key` instead. A running one is not retried."""
    params: Mapping[str, Any]
    limits: Sequence[InlineLimit] | None
    """Each replaces the event's limit of the same type, and for `rate` of the same key."""
    workflow: WorkflowStep | None
    """Submits the job as a step of a running workflow."""
    quota: str
    cost: Mapping[str, float]
    tenant: Tenant
    priority: int
    targets: Sequence[str]
    delay: float
    """Seconds before the job becomes due."""
    delay_max: float
    """Shortens `delay`, so that the job is due at most this many seconds after the first submission that
    `replace` has kept from running."""
    queue_timeout: float
    """Aborts the job if it has not started this many seconds after it is due."""


def _encode_step(step: object) -> Json:
    if not isinstance(step, Mapping):
        raise TypeError(f'workflow: expected a mapping with "job" and "node", got {step!r}')
    return dict(step)


async def submit(cluster: Cluster, event: str | None, options: SubmitOptions) -> Json:
    body: Json = {"id": loop().new_id()} | present(event=event, **options)
    given = Options(body.get("quota", ""), body.get("cost"), body.pop("tenant", None), body.get("priority"))
    checked = resolved(cluster, given)
    body |= present(cost=checked.cost if "cost" in body else None, priority=checked.priority)
    body |= checked.tenant_fields(is_submission=True)
    boolean("replace", body.get("replace", False))
    if "limits" in body:
        body["limits"] = encode_limits(body["limits"])
    if "workflow" in body:
        body["workflow"] = _encode_step(body["workflow"])
    for name in ("delay", "delay_max", "queue_timeout"):
        if name in body:
            body[f"{name}_s"] = math.ceil(body.pop(name))
    try:
        submission = Call(
            "POST", "/v1/jobs", body, is_batched=True, has_chosen_id=options.get("id") is not None
        )
        job = await _declared.with_quota(cluster, checked.quota, lambda: cluster.send(submission))
    except Unavailable as error:
        error.job_id = body["id"]
        raise
    for warning in job.get("warnings", ()):
        # Not `warn_once`, whose memory the warnings of many jobs could fill.
        log.warning("event %r: %s", event, warning)
    return job


async def read_job(cluster: Cluster, id: str) -> Json:
    return await cluster.send(Call("GET", path("jobs", id)))


@strict
class _Job:
    def __init__(self, cluster: Cluster, data: Json) -> None:
        self._cluster = cluster
        self.data = data
        """The job as last read: all fields after `job(id)` and `retry()`, and otherwise a summary."""
        # Later reads do not report these.
        self._deduplicated = bool(data.get("deduplicated"))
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
    def deduplicated(self) -> bool:
        """Whether `submit` returned a waiting job with the same `dedup_key`."""
        return self._deduplicated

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
class Job(_Job):
    """A job, as last read from the cluster."""

    def wait(self, timeout: float | None = None) -> "Job":
        """Waits until the job is complete or aborted. After a `TimeoutError`, the job goes on."""
        self._cluster.wait(self._wait(timeout))
        return self

    def cancel(self) -> "Job":
        """Aborts a waiting job, or tells a running one to stop. A job that has ended stays as it is."""
        self._cluster.run(self._cancel())
        return self

    def promote(self, *, priority: int | None = None) -> "Job":
        """Moves a waiting job to the front of its queue and ends its delay. All limits still apply.

        With `priority`, it goes to the front of that priority. A job that has started stays as it is.
        """
        self._cluster.run(self._promote(priority))
        return self

    def retry(self) -> "Job":
        """Reruns a job that did not succeed, and returns the new job. A repeat returns the same one."""
        return Job(self._cluster, self._cluster.run(self._retry()))


@strict
class AsyncJob(_Job):
    """A job, as last read from the cluster."""

    async def wait(self, timeout: float | None = None) -> "AsyncJob":
        """Waits until the job is complete or aborted. After a `TimeoutError`, the job goes on."""
        await self._cluster.arun(self._wait(timeout))
        return self

    async def cancel(self) -> "AsyncJob":
        """Aborts a waiting job, or tells a running one to stop. A job that has ended stays as it is."""
        await self._cluster.arun(self._cancel())
        return self

    async def promote(self, *, priority: int | None = None) -> "AsyncJob":
        """Moves a waiting job to the front of its queue and ends its delay. All limits still apply.

        With `priority`, it goes to the front of that priority. A job that has started stays as it is.
        """
        await self._cluster.arun(self._promote(priority))
        return self

    async def retry(self) -> "AsyncJob":
        """Reruns a job that did not succeed, and returns the new job. A repeat returns the same one."""
        return AsyncJob(self._cluster, await self._cluster.arun(self._retry()))
