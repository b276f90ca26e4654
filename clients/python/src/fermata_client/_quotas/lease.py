"""The life of one permit on the background loop: submit, wait, renew and complete."""

import asyncio
import contextlib
import functools
import math
import os
from collections.abc import Callable
from dataclasses import replace

from .._base import costs
from .._base.costs import PresetCost
from .._base.json import Json, present
from .._base.options import Options
from .._base.runtime import Blocked, Caller, is_on_loop, log, loop, now, resolve, spawn, wait_until
from .._cluster import Cluster, declared, definitions, long_waits
from .._config import QuotaKey
from .._context import origin
from .._context.lender import Lender
from .._context.lending import Borrower, is_refusal
from .._errors import ApiError, FermataError, LeaseLost, QuotaTimeout, Unavailable
from .._http.call import REPLACED, RESPONSE_TIMEOUT_S, Call, path, retry_after
from .._http.watch import Report
from .completion import ENDED_CODES, Completion
from .early_timeout import EarlyTimeout
from .fencing import FencingToken
from .inherited_tenant import Relatives, resolved
from .outcome import WITHDRAWN, Outcome
from .reservation import Reservation

# The work sees a loss after this share of the lease, and has the rest to stop.
USABLE_SHARE = 5 / 6
# How long a caller waits for a release, or for leaving the queue. Both go on in the background.
RELEASE_WAIT_S = 3
WITHDRAWAL_WAIT_S = 2
# The least time between the submissions of a job that the watch cannot follow.
RESUBMIT_PAUSE_S = 0.25

_FINAL_STATES = ("complete", "aborted")


def _withdrawal_wait(error: BaseException) -> float:
    """Waiting for an unavailable cluster would only delay the error."""
    return 0 if isinstance(error, Unavailable) else WITHDRAWAL_WAIT_S


class Lease:
    """Callers' threads use the public attributes and the methods that are not coroutines."""

    def __init__(self, cluster: Cluster, options: Options, estimate: PresetCost | None = None) -> None:
        """A preset's `estimate` replaces the cost of the options, and is fitted to the quota."""
        self.cluster = cluster
        self.options = resolved(cluster, options)
        self._relatives = Relatives.around(cluster, self.options)
        attempt = self._enclosing_attempt = origin.current().attempt
        self._tenant = self.options.tenant_name
        """Once granted, the one that the cluster chose, which may be that of a permit in a related quota."""
        self._traceparent = attempt.traceparent if attempt else None
        self.deadline = options.deadline()
        self.id = ""
        self.fencing_token: FencingToken | None = None
        self.settled: dict[str, int] = {}
        self.actual_cost: PresetCost | None = None
        """A preset's actual cost."""
        self.cost_so_far: Callable[[], PresetCost | None] = lambda: None
        self.retry_after: float | None = None
        self.shares_backoff = True
        """Whether `retry_after` becomes a backoff in the cluster, or pauses only this caller."""
        self.outcome = Outcome()
        self.is_released = False
        self._estimate = estimate
        self._reservation = Reservation(cluster, options.quota, estimate) if estimate else None
        self._early_timeout: EarlyTimeout | None = None
        self._as_borrower = Borrower(options.borrow, cluster.process_lenders)
        self._as_lender: Lender | None = None
        self._pid = os.getpid()
        self._loss: str | None = None
        self._usable_until = math.inf
        self._renewed_at = -math.inf
        self._submission: Call | None = None
        self._sent_completion: Call | None = None
        self._is_accepted = False
        self._report: Report | None = None
        self._attempt: int | None = None
        self._throttled_attempt: int | None = None
        self._acquiring: asyncio.Task[None] | None = None
        self._renewing: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None

    def is_inherited(self) -> bool:
        """Whether this is a forked child, and the permit its parent's."""
        return self._pid != os.getpid()

    def loss(self) -> str | None:
        """Why the work must stop, if it must. A loss is final, even if a later renewal succeeds."""
        if self.is_inherited():
            return "it belongs to the parent process"
        if self._loss is None and not self.is_released and now() >= self._usable_until:
            self._loss = "its lease could not be renewed in time"
        if self._loss and self._enclosing_attempt:
            self._enclosing_attempt.has_lost_permit = True
        return self._loss or ("it was released" if self.is_released else None)

    def lend(self) -> Lender:
        """Offers the slot to nested permits until the release."""

        def is_held() -> bool:
            return self.fencing_token is not None and self.loss() is None

        self._as_lender = Lender(self._quota_key(), self.id, is_held, self._tenant, self.options.borrow)
        return self._as_lender

    def _quota_key(self) -> QuotaKey:
        return self.cluster.config.quota_key(self.options.quota)

    def start_release(self, failure: str | None = None) -> bool:
        """Releases the permit or leaves the queue in the background. Returns whether to wait for that."""
        if self.is_inherited() or self.is_released:
            return False
        self.outcome.fail(failure)
        if self._as_lender:
            self._as_lender.end()
        loop().post(self._close)
        self.is_released = True
        # The garbage collector may close a generator that holds a permit on the loop's own thread.
        return not is_on_loop()

    def release(self, failure: str | None = None, wait: float = RELEASE_WAIT_S) -> None:
        if self.start_release(failure):
            caller = Blocked()
            loop().post(self._reply_once_closed, caller)
            caller.result(wait)

    async def arelease(self, failure: str | None = None, wait: float = RELEASE_WAIT_S) -> None:
        if self.start_release(failure):
            caller = asyncio.get_running_loop().create_future()
            loop().post(self._reply_once_closed, caller)
            await wait_until(caller, now() + wait)

    def _reply_once_closed(self, caller: Caller) -> None:
        if self._closing and not self._is_failing_open():
            self._closing.add_done_callback(lambda _: loop().reply(caller))
        else:
            loop().reply(caller)

    def _is_failing_open(self) -> bool:
        return self.cluster.config.fail_open and self.cluster.sender.outage.is_confirmed()

    def acquire(self) -> None:
        """Waits for the permit. Calling it again reports `retry_after` and waits for another turn."""
        try:
            if not self._acquire_directly():
                self.cluster.wait(self._acquire())
        except BaseException as error:
            self._discard_start()
            self.release(WITHDRAWN, wait=_withdrawal_wait(error))
            raise

    def _acquire_directly(self) -> bool:
        """Returns whether the caller's thread has got the permit without the loop."""
        return False

    async def aacquire(self) -> None:
        try:
            await self.cluster.arun(self._acquire())
        except BaseException as error:
            self._discard_start()
            await self.arelease(WITHDRAWN, wait=_withdrawal_wait(error))
            raise

    def _discard_start(self) -> None:
        """A start may have raced the interruption. Its work never ran, so its cost is returned."""
        if not self.is_inherited():
            loop().post(self._forget_attempt)

    def _forget_attempt(self) -> None:
        self._stop()
        # An unreported throttle belongs to an attempt that did run.
        if self.retry_after is None:
            self._attempt = None

    async def _acquire(self) -> None:
        if self._closing:
            raise LeaseLost(f"permit {self.id} is not held: {self.loss()}")
        self._stop()
        self._acquiring = asyncio.current_task()
        self.cluster.releases.add(self._close)
        options, self._early_timeout = self.options, None
        try:
            if self._relatives:
                self.options = await declared.with_quota(
                    self.cluster, options.quota, self._relatives.resolved, self._lookup_deadline()
                )
                self._tenant, self._relatives = self.options.tenant_name, None
            if self.retry_after is not None:
                await self._requeue(self.retry_after)
            await self._wait_for_slot()
        except QuotaTimeout as error:
            cause = self._early_timeout.explained(error) if self._early_timeout else error
            raise type(cause)(f"quota {options.quota!r}: {cause}", cause.retry_after) from None
        except Unavailable as error:
            self.cluster.fail_open(options.quota, error)
            if self._submission:
                self.cluster.clean_up(f"withdraw job {self.id}", self._withdraw(self._submission))
            self._submission = self._attempt = self.fencing_token = self.retry_after = self._loss = None
            self._usable_until = math.inf
        finally:
            self._acquiring = None

    async def _wait_for_slot(self) -> None:
        """Borrows from the innermost lender that the cluster accepts, or else waits for a slot of its own."""
        while self._as_borrower.choose_lender(self._quota_key()):
            try:
                return await self._wait_in_turn()
            except ApiError as error:
                if not is_refusal(error):
                    raise
            if self._is_accepted and self._submission:
                # The job ends before another replaces it, so that only one pays the rates.
                await self._withdraw(self._submission, self.cluster.config.unavailable_timeout)
            self._submission = None
            self._as_borrower.skip_lender(self.cluster.warn_once)
        await self._wait_in_turn()

    async def _wait_in_turn(self) -> None:
        options = self.options
        free_units = self._estimate.free_units() if self._estimate else ()
        # Each lender's borrowers are a group, because the other waiters may be waiting for that lender.
        group = (options.tenant_name, options.priority or 0, self._as_borrower.lender, free_units)
        wait = functools.partial(self.cluster.in_turn, options.quota, group, self.deadline, self._wait)
        await declared.with_quota(self.cluster, options.quota, wait, self._lookup_deadline())

    def _lookup_deadline(self) -> float:
        """A call that does not wait still has the whole unavailable timeout to find the leader."""
        return math.inf if self.options.timeout == 0 else self.deadline

    def _stop(self) -> None:
        long_waits.held.pop(self, None)
        self._stop_renewing()
        if self._acquiring:
            self._acquiring.cancel()

    async def _requeue(self, delay: float) -> None:
        job = await self._complete(self.cluster.config.unavailable_timeout) if self._attempt else None
        self._throttled_attempt, self.outcome = self._attempt, Outcome()
        self._attempt, self.retry_after, self.settled, self.actual_cost = None, None, {}, None
        if job is None or job["state"] in _FINAL_STATES:
            # The cluster is not backing off for this refusal, or may not be.
            self._submission = None
            await asyncio.sleep(delay)
        elif self._submission:
            self._submission.deadline = self.deadline

    async def _new_submission(self, may_queue: bool, is_refit: bool) -> Call:
        options, cost = self.options, costs.checked(self.options.cost)
        if self._estimate:
            cost = await definitions.submission_cost(self.cluster, options, self._estimate, is_refit)
        return self._submission_call(cost, may_queue)

    def _submission_call(self, cost: costs.Amounts, may_queue: bool) -> Call:
        options, left = self.options, self.deadline - now()
        queue_timeout = max(0, math.ceil(left)) if left < math.inf else None
        self.id, self._is_accepted, self._throttled_attempt = loop().new_id(), False, None
        body = present(
            id=self.id,
            quota=options.quota,
            cost=cost or None,
            cost_max=(self._reservation.choose(cost) or None) if self._reservation else None,
            **options.tenant_fields(is_submission=True),
            **self._as_borrower.submission_fields(),
            priority=options.priority or None,
            executor="caller",
            confirm_immediate=True,
            lease_s=options.lease,
            queue_timeout_s=queue_timeout if may_queue else 0,
            # No one would execute an inherited retry.
            limits=[{"type": "retry", "amount": 0, "duration": 0}],
        )
        call = Call("POST", "/v1/jobs", body, is_batched=True, fail_open_quota=options.quota)
        call.response_timeout = min(RESPONSE_TIMEOUT_S, max(1, options.lease / 3))
        call.traceparent = self._traceparent
        if options.timeout != 0:
            # The cluster counts whole seconds. If it ends the wait on time, await its cause and delay.
            call.deadline = self.deadline + (1 if left < math.inf and -left % 1 < 0.25 else 0)
        return call

    async def _wait(self, may_queue: bool) -> None:
        """Returns once the job is active. Whenever its state is in doubt, the submission is repeated."""
        job: Json = {}
        while True:
            call, job = await self._send_submission(may_queue, retry_after(job))
            if job.get("cancel") or job["state"] in _FINAL_STATES:
                if (reason := job.get("reason") or "cancelled") != "lease_expired":
                    detail = f"job {self.id} ended while it waited for quota {self.options.quota!r}: {reason}"
                    raise ApiError(409, {"code": "final", "detail": detail, "job": job})
                log.warning("the lease of job %s expired while it waited; queueing again", self.id)
                self._submission = None
                continue
            if job["state"] not in ("starting", "active"):
                job = await self._await_start(call)
            if job.get("state") == "starting" and not job.get("cancel"):
                job = await self._confirm(call, job)
            if job.get("state") == "active" and not job.get("cancel") and await self._is_usable(job):
                self._note_start(job)
                return self._keep()
            if job.get("state") not in _FINAL_STATES:
                await asyncio.sleep(call.sent_at + RESUBMIT_PAUSE_S - now())

    async def _confirm(self, submission: Call, job: Json) -> Json:
        """Accepts a permit that has waited, which is refunded otherwise. Returns nothing if too late."""
        url, body = path("jobs", self.id, "started"), {"attempt": job["attempt"]}
        call = Call("POST", url, body, is_batched=True, fail_open_quota=self.options.quota)
        call.response_timeout = submission.response_timeout
        try:
            confirmed = await self.cluster.sender.send(call.following(submission))
        except ApiError as error:
            if error.code not in ENDED_CODES:
                raise
            return {}
        self._renewed_at = call.sent_at
        return job | confirmed

    def _note_start(self, job: Json) -> None:
        start = job["start_index"]
        self.fencing_token = FencingToken(start["index"], start["ordinal"])
        self._attempt, self._loss = job["attempt"], None
        self._tenant = job.get("tenant") or self._tenant

    def _keep(self) -> None:
        """Renews the permit from now on."""
        long_waits.held[self] = self._quota_key()
        self._note_renewal(self._renewed_at)

    async def _is_usable(self, job: Json) -> bool:
        """After a late response, renews first, so that the work gets most of a lease."""
        fresh_for = self.options.lease / 2 + 0.25
        if now() >= self._renewed_at + fresh_for:
            # A repeated submission would wait for a commit, and be as late again.
            heartbeat = self._heartbeat(job["attempt"])
            with contextlib.suppress(FermataError):
                if not (await self.cluster.sender.send(heartbeat)).get("cancel"):
                    self._renewed_at = heartbeat.sent_at
        return now() < self._renewed_at + fresh_for and not self._is_orphan()

    async def _send_submission(self, may_queue: bool, reported_delay: float | None) -> tuple[Call, Json]:
        """Submits the job, or renews its lease by repeating that."""
        may_refit = self._estimate is not None
        while True:
            call = self._submission = self._submission or await self._new_submission(
                may_queue, is_refit=not may_refit
            )
            try:
                job = await self.cluster.sender.send(call)
            except ApiError as error:
                was_rejected = error.status in (400, 401, 403, 404) and not self._is_accepted
                if was_rejected or error.code == "deadlock":
                    self._submission = None
                if not self._submission and self._reservation and self._reservation.lower(error):
                    continue
                if self._submission or not (may_refit and costs.is_rejection(error)):
                    raise
                may_refit = False
                await definitions.load(self.cluster, self.options.quota)
            except QuotaTimeout as error:
                # The cluster has ended the job, or made none. A repeat gets the cause, but no delay.
                self._submission, error.retry_after = None, error.retry_after or reported_delay
                raise
            else:
                self._is_accepted, self._renewed_at = True, call.sent_at
                return call, job

    async def _await_start(self, submission: Call) -> Json:
        """Returns the watch's report, or nothing if the cluster has to be asked."""
        watch = self.cluster.sender.watch
        if now() < self.deadline:
            self._report = watch.add(self.id, "start")
            self._note_renewal(self._renewed_at)
            early_timeout = None
            if self._reservation and self.deadline < math.inf:
                checks = self._early_timeout = self._early_timeout or EarlyTimeout(
                    self.cluster, self.deadline
                )
                early_timeout = spawn(checks.watch(self.id, self._reservation.cost_max, self._report))
            try:
                with self.cluster.long_waits.queued(self.options.quota, self.id):
                    job = await wait_until(self._report, submission.deadline)
            finally:
                if early_timeout:
                    early_timeout.cancel()
                self._report = None
                self._stop_renewing()
            if job:
                # A delayed report can be about the attempt that was given back.
                return {} if job["state"] == "active" and job["attempt"] == self._throttled_attempt else job
            if now() < self.deadline or watch.is_failing:
                return {}
        raise QuotaTimeout("not granted within the timeout")

    def _note_renewal(self, sent_at: float) -> None:
        self._extend(sent_at)
        self.cluster.renewals.schedule(self._start_renewing, sent_at, self.options.lease)

    def _extend(self, sent_at: float) -> None:
        self._renewed_at = sent_at
        if self._attempt:
            # With `fail_open`, only a response can stop the work.
            self._usable_until = math.inf if self.cluster.config.fail_open else self._usable_end()

    def _usable_end(self) -> float:
        return self._renewed_at + self.options.lease * USABLE_SHARE

    def _start_renewing(self) -> None:
        self._renewing = spawn(self._renew())

    def _stop_renewing(self) -> None:
        self.cluster.renewals.cancel(self._start_renewing)
        if self._renewing:
            self._renewing.cancel()
            self._renewing = None

    def _heartbeat(self, attempt: int | None) -> Call:
        lease, body = self.options.lease, present(attempt=attempt)
        call = Call("POST", path("jobs", self.id, "heartbeat"), body, is_batched=True, is_renewal=True)
        call.response_timeout = min(RESPONSE_TIMEOUT_S, max(0.5, lease / 6))
        call.unavailable_timeout = lease / 3
        return call.following(self._submission) if self._submission else call

    async def _renew(self) -> None:
        """Renews once. This goes on after a local loss or a cancellation: the work still needs its slot."""
        lease, call = self.options.lease, self._heartbeat(self._attempt)
        has_warned = False
        while True:
            try:
                renewed = await self.cluster.sender.send(call)
                break
            except FermataError as error:
                if self._report:
                    # The watch reports an outage. After another error, the waiter repeats its submission.
                    if not isinstance(error, Unavailable) or self._is_orphan():
                        return resolve(self._report)
                elif self._is_orphan():
                    return self._lose(REPLACED)
                elif isinstance(error, ApiError) and error.code in ENDED_CODES:
                    return self._note_end(error)
                elif isinstance(error, Unavailable) and self.cluster.config.fail_open:
                    if not has_warned:
                        template = "permit %s goes on without renewals: %s"
                        self.cluster.warn_failing_open(self.options.quota, template, self.id, error)
                    has_warned = True
                else:
                    self._usable_until = self._usable_end()
                    log.warning("cannot renew permit %s: %s", self.id, error)
            await asyncio.sleep(min(1, lease / 10))
        if self._attempt and not self.loss() and renewed.get("cancel"):
            self._loss = "its job was cancelled"
        self._renewing = None
        self._note_renewal(call.sent_at)

    def _note_end(self, error: ApiError) -> None:
        """The end of the job is a loss, unless an outage caused it and the client fails open."""
        job = error.problem.get("job") or {}
        # After a long outage, the cluster may have forgotten the expired job.
        has_expired = error.code == "unknown_job" or job.get("reason") == "lease_expired"
        had_outage = self.cluster.sender.outage.failed_at >= self._renewed_at
        if self.cluster.config.fail_open and had_outage and has_expired and not job.get("cancel"):
            template = "permit %s expired during an outage, and its work goes on"
            self.cluster.warn_failing_open(self.options.quota, template, self.id)
        else:
            self._lose(error.detail or "its job has ended")

    def _lose(self, reason: str) -> None:
        self._loss = self._loss or reason
        log.warning("permit %s was lost: %s", self.id, self._loss)

    def _close(self) -> asyncio.Task[None]:
        if not self._closing:
            self.is_released = True
            self.cluster.releases.discard(self._close)
            self._stop()
            what = f"release permit {self.id} before its lease ends"
            self._closing = self.cluster.clean_up(what, self._finish())
        return self._closing

    async def _finish(self) -> None:
        if self._attempt:
            job = await self._complete(self.options.lease)
            # A throttle requeues the job, but no one would execute its next attempt.
            if job is None or job["state"] in _FINAL_STATES:
                return
        if self._submission:
            await self._withdraw(self._submission)

    async def _complete(self, unavailable_timeout: float) -> Json | None:
        """Completes the attempt that ran, and returns the job."""
        assert self._submission
        quota = self.options.quota
        preset_cost = self._final_cost()
        cost = preset_cost.units
        if self._estimate:
            cost = await definitions.adjusted(self.cluster, quota, preset_cost, costs.counted)
        backoff = self.retry_after if self.shares_backoff else None
        report = present(attempt=self._attempt) | self.outcome.report(backoff)
        readings = self.outcome.limits()
        if readings and await definitions.follows_vendor(self.cluster, quota):
            report["vendor"] = readings
        completion = self._completion(self._submission, unavailable_timeout)
        return await completion.settle(report, cost, preset_cost, self._tenant)

    def _final_cost(self) -> PresetCost:
        if not (self._estimate and self._reservation):
            return PresetCost(dict(self.settled))
        cost = self.actual_cost or self.cost_so_far() or replace(self._estimate, is_unknown=True)
        return cost.at_least(self._reservation.held) if cost.is_unknown else cost

    async def _withdraw(self, submission: Call, unavailable_timeout: float | None = None) -> None:
        await self._completion(submission, unavailable_timeout or self.options.lease).withdraw()

    def _completion(self, submission: Call, unavailable_timeout: float) -> Completion:
        sent, self._sent_completion = self._sent_completion, None
        return Completion(
            self.cluster, submission, unavailable_timeout, is_preset=self._estimate is not None, sent=sent
        )

    def _is_orphan(self) -> bool:
        return self._submission is not None and self.cluster.sender.is_orphan(self._submission)
