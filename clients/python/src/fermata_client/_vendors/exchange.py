"""The decisions about one limited HTTP request, for every HTTP library.

Only the cost, the vendor's limits, a refusal's delay, and a failure's status or type reach the cluster.
"""

import functools
import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from .._base.runtime import log, now
from .._errors import ApiError, FermataError, LeaseLost, QuotaTimeout, Unavailable
from .._quotas.outcome import WITHDRAWN, describe
from .._quotas.readings import read_limits
from .._quotas.vendor_rules import RULES
from .aliases import TrialEnded
from .limiter import Limiter
from .messages import Request, Response
from .refusals import Verdict, classify, github_refusal, retry_after
from .request_lease import RequestLease
from .retry_state import RetryDecision, RetryState
from .sdk_retries import sdk_attempt
from .usage_option import UsageEventFilter
from .usage_reader import Framing, UsageReader

# A preset sees about this much of a body that may be a refusal.
PEEK_BYTES = 64 * 1024

_GEMINI_SDK = RULES["gemini_sdk"]

Headers = Mapping[str, str]


def _no_retry(request_headers: Headers, delay_ms: int) -> dict[str, str]:
    """The headers of a final response. Without them, the official SDKs retry 429s and 503s."""
    # Gemini's SDK retries interactions regardless, and would sleep for the whole `retry-after`.
    delay = {"retry-after-ms": str(delay_ms)} if _GEMINI_SDK["header"] in request_headers else {}
    return {"x-should-retry": "false", **delay}


def denial(error: FermataError, request_headers: Headers) -> tuple[int, Headers, dict[str, Any]]:
    """The response to a request that got no permit. Raises any other error."""
    headers = _no_retry(request_headers, _GEMINI_SDK["denial_delay_ms"])
    if isinstance(error, QuotaTimeout):
        status, code = 429, "fermata_quota_timeout"
        if error.retry_after is not None:
            headers["retry-after"] = str(math.ceil(error.retry_after))
    elif isinstance(error, Unavailable):
        status, code = 503, "fermata_unavailable"
    elif isinstance(error, ApiError) and error.code in ("deadlock", "no_price", "no_quota", "over_budget"):
        status, code = error.status, f"fermata_{error.code}"
    else:
        raise error
    message = f"fermata, not the vendor, refused this request: {error}"
    return status, headers, {"type": "error", "error": {"type": code, "code": code, "message": message}}


class Exchange:
    def __init__(self, limiter: Limiter, request: Request, is_replayable: bool, form: Headers) -> None:
        self.request = request
        self._limiter = limiter
        self._is_replayable = is_replayable
        self._is_graphql = urlsplit(request.url).path.endswith(("/graphql", "/graphql.json"))
        plan = limiter.plan(request, form)
        self._new_meter, self._usage_option = plan.new_meter, plan.usage_option
        self._filter: UsageEventFilter | None = None
        self._meter = self._new_meter()
        self.lease = RequestLease(limiter, plan.options, self._meter.estimate, sdk_attempt(request))
        self._model = plan.model
        self._retry_state = RetryState(
            request, self.lease.deadline, retries=limiter.retries, tenant_accounts=limiter.tenant_accounts
        )
        self._reader: UsageReader | None = None
        self._status = 0
        self._sent_at: float | None = None
        self._is_sse = False
        self._is_settled = False
        self.status_override: int | None = None
        self.added_headers: Headers = {}

    def acquire(self) -> None:
        """Waits for a permit, and before that for a trial call that may reveal the model's price."""
        while True:
            try:
                return self.lease.acquire()
            except TrialEnded:
                self._estimate_again()

    async def aacquire(self) -> None:
        while True:
            try:
                return await self.lease.aacquire()
            except TrialEnded:
                self._estimate_again()

    def _estimate_again(self) -> None:
        old, self._meter = self.lease, self._new_meter()
        self.lease = RequestLease(self._limiter, old.options, self._meter.estimate, sdk_attempt(self.request))
        self.lease.deadline = old.deadline

    def changed_body(self) -> bytes | None:
        """What to send instead of the caller's body."""
        return self._usage_option.body if self._usage_option else None

    def should_resend(self, status: int, content: bytes) -> bool:
        """Whether the server may have rejected that change. The caller's body follows under this permit."""
        return self._usage_option is not None and self._usage_option.should_resend(status, content)

    def hides_event(self) -> bool:
        return self._filter is not None

    def peeks(self, status: int, headers: Headers) -> bool:
        """Whether the start of the body must be read to recognize a refusal."""
        return status >= 400 or (self._is_graphql and _media_type(headers).endswith("json"))

    def reads(self, status: int, headers: Headers) -> bool:
        """Whether the body is read on its way to the caller, and thus decompressed here."""
        kind = _media_type(headers)
        has_usage = self._meter.reads_body and (kind.endswith("json") or kind == "text/event-stream")
        return has_usage or self._meter.reads_lines or self.peeks(status, headers)

    def note_sending(self) -> None:
        self._sent_at = now()

    def note_no_response(self, was_sent: bool) -> None:
        self.lease.expect_sdk_retry()
        if not was_sent:
            self.lease.cost.actual = self._meter.refund(was_sent=False)
        elif self._sent_at is not None:
            self.lease.cost.actual = replace(self._meter.unanswered(now() - self._sent_at), is_unknown=True)

    def should_retry(self, response: Response) -> bool:
        """Records a refusal, and returns whether the request should wait for another turn."""
        self._status, self._sent_at = response.status, None
        refusal, outcome = self._limiter.preset.refusal, self.lease.outcome
        outcome.readings = read_limits(response.headers, is_github=refusal is github_refusal)
        outcome.is_tenant_account = self._limiter.tenant_accounts
        verdict = self._in_context(classify(refusal, response))
        if verdict is None:
            outcome.failed_status = response.status if response.status >= 500 else None
            if self._model and response.status < 300:
                self._limiter.served_models.note_success(self._model)
            return False
        decision, is_lasting = self._decide(verdict), verdict.kind == "permanent" or verdict.is_long
        # A limiter may count a refused call, but its repeats must not use up the rate of others.
        if decision.is_about_account and not is_lasting:
            self.lease.cost.actual = self._meter.result(429, is_stream=False, is_complete=True)
        else:
            self.lease.cost.actual = self._meter.refund(was_sent=True)
        outcome.fail(None if decision.pauses else WITHDRAWN)
        if decision.resends and self._is_replayable:
            self._meter = self._new_meter()
            return True
        self._is_settled = True
        outcome.failed_status = response.status if is_lasting or response.status >= 500 else None
        no_retry = _no_retry(self.request.headers, _GEMINI_SDK["refusal_delay_ms"])
        if is_lasting:
            self.added_headers = no_retry
        # Otherwise the SDK decides, which can rebuild an upload and knows whether a request is safe.
        elif self._is_replayable and verdict.kind != "unavailable":
            self.status_override = None if verdict.kind == "overload" else 429
            self.added_headers = {**no_retry, "retry-after": str(math.ceil(decision.wait))}
        return False

    def _in_context(self, verdict: Verdict | None) -> Verdict | None:
        """Adjusts a verdict to what other models got."""
        served = self._limiter.served_models
        if verdict and verdict.kind == "limit" and self._model and served.note_refusal(self._model, verdict):
            return Verdict("own", verdict.delay)
        return verdict

    def _decide(self, verdict: Verdict) -> RetryDecision:
        """Adds a refusal to the permit's report."""
        outcome, decision = self.lease.outcome, self._retry_state.decide(verdict)
        outcome.retry_after, outcome.shares_backoff = decision.wait, decision.pauses
        outcome.refused = decision.report
        if not decision.is_about_account:
            outcome.readings = None
        return decision

    def begin_body(self, status: int, headers: Headers) -> None:
        """The response goes to the caller."""
        self.lease.limit_hold(self._limiter.max_hold)
        if status >= 500 and (self.added_headers or headers).get("x-should-retry") != "false":
            self.lease.expect_sdk_retry(retry_after(Response(headers, b"", status)) or 0)
        self._is_sse = _media_type(headers) == "text/event-stream"
        if self._meter.reads_body and self.reads(status, headers):
            framing: Framing = "events" if self._is_sse else "document"
            meter = self._meter
            self._reader = UsageReader(meter.read, "lines" if meter.reads_lines else framing, meter.skims)
        if self._meter.is_deferred:
            self.lease.cost.so_far = functools.partial(self._meter.result, status, self._is_sse, False)
        if self._is_sse and self.changed_body():
            self._filter = UsageEventFilter()

    def on_chunk(self, chunk: bytes) -> bytes:
        """Returns what the caller gets now."""
        # An ordinary body is the result of finished work, but an event stream keeps the vendor busy.
        if self._is_sse and (reason := self.lease.loss()):
            raise LeaseLost(f"permit {self.lease.id} is not held: {reason}")
        if self._reader and not self._is_settled:
            self._reader.feed(chunk)
        return self._filter.feed(chunk) if self._filter else chunk

    def held_back(self) -> bytes:
        """What the caller still gets at the end of the body."""
        return self._filter.end() if self._filter else b""

    def on_body_error(self, error: BaseException) -> None:
        """Fails the permit, unless the reader was only interrupted."""
        if not self.lease.is_released and (failure := describe(type(error))) != WITHDRAWN:
            self.lease.outcome.fail(failure)
            self._meter.note_break()

    def settle(self, is_complete: bool) -> None:
        """Replaces the estimate when a body ends."""
        if self._is_settled:
            return
        self._is_settled = True
        if self._reader:
            self._reader.end()
        try:
            self.lease.cost.actual = self._meter.result(self._status, self._is_sse, is_complete)
        except (TypeError, ValueError) as error:
            log.warning("the preset returned an invalid usage: %s", error)
        if verdict := self._in_context(self._meter.refusal):
            self._decide(verdict)


def _media_type(headers: Headers) -> str:
    return headers.get("content-type", "").partition(";")[0].strip().lower()
