"""Builds the requests of one permit."""

from .._base.json import Json, present
from .._base.options import Options
from .._base.runtime import loop
from .._context.lending import Borrower
from .._http.call import RESPONSE_TIMEOUT_S, Call, path
from .cost_source import CostSource
from .outcome import Outcome


class PermitRequests:
    def __init__(
        self, options: Options, cost: CostSource, borrower: Borrower, traceparent: str | None
    ) -> None:
        self.options = options
        self.cost = cost
        self.borrower = borrower
        self.outcome = Outcome()
        self.id = ""
        self.submission: Call | None = None
        """That of the latest job. Every repeat must have the same body."""
        self.sent_completion: Call | None = None
        """Set if the caller's thread has sent it."""
        self._traceparent = traceparent

    def new_submission(self, queue_timeout_s: int | None) -> Call:
        options = self.options
        self.id = loop().new_id()
        body = present(
            id=self.id,
            quota=options.quota,
            **self.cost.submission_fields(),
            **options.tenant_fields(is_submission=True),
            **self.borrower.submission_fields(),
            priority=options.priority or None,
            executor="caller",
            confirm_immediate=True,
            lease_s=options.lease,
            queue_timeout_s=queue_timeout_s,
            # No one would execute an inherited retry.
            limits=[{"type": "retry", "amount": 0, "duration": 0}],
        )
        call = self.submission = Call(
            "POST", "/v1/jobs", body, is_batched=True, fail_open_quota=options.quota
        )
        call.response_timeout = min(RESPONSE_TIMEOUT_S, max(1, options.lease / 3))
        call.traceparent = self._traceparent
        return call

    def confirmation(self, attempt: int) -> Call:
        call = self._follow_up(path("jobs", self.id, "started"), {"attempt": attempt}, None)
        call.fail_open_quota = self.options.quota
        return call

    def heartbeat(self, attempt: int | None) -> Call:
        lease = self.options.lease
        call = self._follow_up(path("jobs", self.id, "heartbeat"), present(attempt=attempt), lease / 3)
        call.is_renewal, call.response_timeout = True, min(RESPONSE_TIMEOUT_S, max(0.5, lease / 6))
        return call

    def completion(self, attempt: int, unavailable_timeout: float | None) -> Call:
        if sent := self.sent_completion:
            self.sent_completion = None
            return sent
        body = {"attempt": attempt, **self.outcome.report(), **self.cost.completion_fields()}
        if len(body) > 2:
            # An invalid detail must not keep the slot taken.
            body["lenient"] = True
        return self._follow_up(path("jobs", self.id, "completed"), body, unavailable_timeout)

    def charge(self, charge: Json, tenant: str | None) -> Call:
        is_inherited = self.options.is_tenant_inherited or None
        body = charge | present(tenant=tenant, tenant_inherited=is_inherited)
        return self._follow_up(path("quotas", self.options.quota, "charge"), body, self.options.lease)

    def withdrawal(self) -> Call | None:
        """None if the submission cannot have reached the cluster."""
        if not (self.submission and self.submission.may_be_applied):
            return None
        # With the quota, the leader also stops a submission that is still on its way.
        body = {"quota": self.options.quota}
        return self._follow_up(path("jobs", self.id, "withdraw"), body, self.options.lease)

    def _follow_up(self, url: str, body: Json, unavailable_timeout: float | None) -> Call:
        assert self.submission
        call = Call("POST", url, body, is_batched=True, unavailable_timeout=unavailable_timeout)
        call.response_timeout = self.submission.response_timeout
        return call.following(self.submission)
