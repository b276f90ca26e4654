"""The requests that end a permit's job."""

import asyncio
import contextlib

from .._base import costs
from .._base.costs import Amounts, Charge, PresetCost
from .._base.json import Json, present
from .._base.options import DURATION_MAX_S
from .._base.runtime import log
from .._cluster import Cluster, definitions
from .._errors import ApiError, FermataError, QuotaTimeout
from .._http.call import Call, path
from .outcome import WITHDRAWN

ENDED_CODES = ("final", "stale_attempt", "unknown_job")


class Completion:
    def __init__(
        self,
        cluster: Cluster,
        submission: Call,
        unavailable_timeout: float,
        is_preset: bool,
        sent: Call | None,
    ) -> None:
        """`sent` is the completion, if the caller's thread has sent it."""
        assert isinstance(submission.body, dict)
        self._cluster = cluster
        self._submission, self._spec = submission, submission.body
        self._unavailable_timeout = unavailable_timeout
        self._is_preset = is_preset
        self._sent = sent

    async def settle(
        self, report: Json, cost: Amounts, whole_cost: PresetCost, tenant: str | None
    ) -> Json | None:
        """Sends a completion, and then the charges, which may need its usage ID."""
        job = await self._complete(report | present(usage_id=whole_cost.usage_id), cost, whole_cost)
        if whole_cost.charges:
            await asyncio.gather(*(self._charge(charge, tenant) for charge in whole_cost.charges))
        return job

    async def _charge(self, charge: Charge, tenant: str | None) -> None:
        url = path("quotas", self._spec["quota"], "charge")
        body = vars(charge) | present(tenant=tenant, tenant_inherited=self._spec.get("tenant_inherited"))
        try:
            try:
                await self._send(url, body)
            except ApiError as error:
                if error.code != "id_conflict" or charge.if_known:
                    raise
                # Another tenant started the work, and pays for it.
                await self._send(url, body | {"if_known": True})
        except FermataError as error:
            log.warning("cannot charge a batch or background call until it is read again: %s", error)

    async def _complete(self, report: Json, cost: Amounts, whole_cost: PresetCost) -> Json | None:
        """Sends a completion. If the quota rejects `cost`, it gets what it counts of `whole_cost`."""
        while True:
            try:
                return await self._post("completed", report | present(cost=cost or None))
            except ApiError as error:
                if not (cost and costs.is_rejection(error)):
                    raise
                if not self._is_preset:
                    log.warning("permit %s cannot settle all of %s: %s", self._spec["id"], cost, error)
            counted = costs.counted(whole_cost, await definitions.load(self._cluster, self._spec["quota"]))
            cost = {} if counted == cost else counted

    async def withdraw(self) -> None:
        """Ends a job whose current attempt no one executes, and returns its cost."""
        if not self._submission.may_be_applied:
            return
        spec, job = self._spec, await self._post("cancel")
        if job is None:
            # The submission may still be on its way. A job that never starts takes its ID, or finds it taken.
            blocker = {name: spec[name] for name in ("id", "quota", "executor", "lease_s")}
            blocker["delay_s"] = min(2 * spec["lease_s"], DURATION_MAX_S)
            with contextlib.suppress(QuotaTimeout, ApiError):
                await self._send("/v1/jobs", blocker)
            job = await self._post("cancel")
        if job and job["state"] == "active":
            named = PresetCost(dict.fromkeys(["requests", *spec.get("cost", {})], 0))
            cost = await definitions.adjusted(self._cluster, spec["quota"], named, costs.refunded)
            report = {"attempt": job["attempt"], "code": 1, "description": WITHDRAWN}
            await self._complete(report, cost, PresetCost(cost))

    async def _post(self, action: str, body: Json | None = None) -> Json | None:
        """Returns the job, also if its attempt had already ended, or None if the job is unknown."""
        try:
            return await self._send(path("jobs", self._spec["id"], action), body)
        except ApiError as error:
            if error.code not in ENDED_CODES:
                raise
            return error.problem.get("job")

    async def _send(self, url: str, body: Json | None) -> Json:
        call, self._sent = (
            self._sent or follow_up(self._submission, url, body, self._unavailable_timeout),
            None,
        )
        return await self._cluster.sender.send(call)


def follow_up(submission: Call, url: str, body: Json | None, unavailable_timeout: float) -> Call:
    call = Call("POST", url, body, is_batched=True, unavailable_timeout=unavailable_timeout)
    call.response_timeout = submission.response_timeout
    return call.following(submission)
