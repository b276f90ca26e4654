"""Submits a job. Its ID makes the submission safe to repeat."""

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from .._base import importing
from .._base.json import Json, present
from .._base.options import Duration, Options, Tenant, boolean, delay_seconds, whole_seconds
from .._base.params import check_params
from .._base.runtime import log, loop
from .._cluster import Cluster
from .._cluster.declared import with_quota
from .._errors import ApiError, Unavailable
from .._http.call import Call, encode
from .._http.direct import CAN_AWAIT, Exchange, Result
from .._quotas.inherited_tenant import resolved
from .inline_limits import InlineLimit, encode_limits
from .job_task import CreateEvent

_UNSUCCESSFUL: dict[object, str] = {"failed": "has failed", "cancelled": "was cancelled"}


class WorkflowStep(TypedDict):
    job: str
    """The ID of the workflow's job, which must not have ended."""
    node: str


class JobOptions(TypedDict, total=False):
    id: str
    """Makes it safe to repeat the submission, which then returns the first job, marked `repeated`.
    The default is a random one."""
    dedup_key: str | None
    """Returns the tenant's waiting job with this event and key, if any. Its ID then differs from `id`."""
    replace: bool
    """Cancels the tenant's waiting job with this `dedup_key` instead. A running one is not retried."""
    limits: Sequence[InlineLimit] | None
    """Each replaces the event's limit of the same type, and for `rate` of the same key."""
    workflow: WorkflowStep | None
    """Submits the job as a step of a running workflow."""
    quota: str
    cost: Mapping[str, float]
    tenant: Tenant
    priority: int
    targets: Sequence[str]
    delay: Duration
    """Seconds before the job becomes due. A negative delay means at once."""
    delay_max: Duration
    """Shortens `delay`, so that the job is due at most this many seconds after the first submission that
    `replace` has kept from running."""
    queue_timeout: Duration
    """Aborts the job if it has not started this many seconds after it is due."""


class SubmitOptions(JobOptions, total=False):
    params: Mapping[str, Any]


def _encode_step(step: object) -> Json:
    if not isinstance(step, Mapping):
        raise TypeError(f'workflow: expected a mapping with "job" and "node", got {step!r}')
    return dict(step)


def submission_body(cluster: Cluster, event: str | None, options: SubmitOptions) -> Json:
    body = present(event=event, **options)
    given = Options(body.get("quota", ""), body.get("cost"), body.pop("tenant", None), body.get("priority"))
    checked = resolved(cluster, given)
    body |= present(cost=checked.cost if "cost" in body else None, priority=checked.priority)
    body |= checked.tenant_fields(is_submission=True)
    boolean("replace", body.get("replace", False))
    if "limits" in body:
        body["limits"] = encode_limits(body["limits"])
    if "workflow" in body:
        body["workflow"] = _encode_step(body["workflow"])
    if "params" in body:
        check_params(body["params"])
    if "delay" in body:
        body["delay_s"] = delay_seconds(body.pop("delay"))
    for name in ("delay_max", "queue_timeout"):
        if name in body:
            body[f"{name}_s"] = whole_seconds(name, body.pop(name))
    return body


class Submission:
    """A lone one is sent from the caller's thread, and the loop goes on with it if that is not enough."""

    def __init__(
        self,
        cluster: Cluster,
        event: str | None,
        options: SubmitOptions,
        create_event: CreateEvent | None = None,
    ) -> None:
        importing.refuse_in_child("submit")
        self._cluster, self._event, self._options = cluster, event, options
        self._create_event = create_event
        self._quota = options.get("quota") or ""
        self._call: Call | None = None

    def run(self) -> Json:
        result = exchange.wait() if (exchange := self._send_directly()) else None
        return self._logged(_job_of(result) or self._cluster.run(self._on_loop()))

    async def arun(self) -> Json:
        exchange = self._send_directly() if CAN_AWAIT else None
        result = await exchange.await_result() if exchange else None
        return self._logged(_job_of(result) or await self._cluster.arun(self._on_loop()))

    def _send_directly(self) -> Exchange | None:
        if not self._cluster.may_bypass_loop(self._quota):
            return None
        self._call = self._new_call()
        return self._cluster.sender.send_directly(self._call)

    async def _on_loop(self) -> Json:
        cluster, call = self._cluster, self._call or self._new_call()
        try:
            if cluster.is_on_test_node and cluster.tasks:
                await cluster.tasks.prepare_test_node(cluster)
            return await with_quota(cluster, self._quota, lambda: self._send(call))
        except Unavailable as error:
            error.job_id = self._id
            raise

    async def _send(self, call: Call) -> Json:
        try:
            return await self._cluster.send(call)
        except ApiError as error:
            if not (self._create_event and error.code == "event_missing"):
                raise
        # No worker of the task has started yet.
        await self._create_event()
        return await self._cluster.send(call)

    def _new_call(self) -> Call:
        body = submission_body(self._cluster, self._event, self._options)
        has_chosen_id = "id" in body
        self._id: str = body.setdefault("id", loop().new_id())
        # Encoded once, because params may be large.
        return Call("POST", "/v1/jobs", encode(body), is_batched=True, has_chosen_id=has_chosen_id)

    def _logged(self, job: Json) -> Json:
        note_submitted(self._event, job, has_chosen_id=self._options.get("id") is not None)
        return job


def note_submitted(event: str | None, job: Json, has_chosen_id: bool) -> None:
    """Logs the warnings about a job that a submission has returned."""
    if not has_chosen_id:
        # Only this client's own retry can have repeated a generated ID.
        job.pop("repeated", None)
    elif job.get("repeated") and (outcome := _UNSUCCESSFUL.get(job.get("result"))):
        repeat = f"job {job['id']} was submitted before and {outcome}, so nothing runs"
        job["warnings"] = [*job.get("warnings", ()), f"{repeat}; {_advice(job)}"]
    for warning in job.get("warnings", ()):
        # Not `warn_once`, whose memory the warnings of many jobs could fill.
        log.warning("event %r: %s", event, warning)


def _advice(job: Json) -> str:
    if rerun := job.get("retried_as"):
        return f"its rerun is job {rerun}"
    if newer := job.get("replaced_by"):
        return f"job {newer} has replaced it"
    return f"rerun it with job.retry() or `fermata job rerun {job['id']}`"


def _job_of(result: Result | None) -> Json | None:
    return result.get("body") if result and result.get("status") in (200, 201, 202) else None
