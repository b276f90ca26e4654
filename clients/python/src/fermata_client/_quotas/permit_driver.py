"""Performs the orders of a permit's state machine. Only the background loop touches the machine.

The waiting caller's own task performs the steps of a wait, so they end with it and need no other task.
Heartbeats, completions and withdrawals have tasks of their own.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Any

from .._base.json import Json
from .._base.runtime import log, loop, now, resolve, spawn, wait_until
from .._cluster import Cluster, long_waits
from .._errors import ApiError, QuotaTimeout, Unavailable
from .._http.call import REPLACED, Call, retry_after
from . import permit_orders as orders
from .fencing import FencingToken
from .outcome import Outcome
from .permit_machine import ENDED_CODES, PermitMachine, Problem, Settings, State
from .permit_orders import Order
from .permit_requests import PermitRequests

UNRENEWED = "its lease could not be renewed in time"


class PermitDriver:
    """Callers' threads read the public attributes, and use the methods that say so."""

    def __init__(self, cluster: Cluster, requests: PermitRequests, settings: Settings) -> None:
        self.job: Json = {}
        """As it was granted. Empty without a permit."""
        self.usable_until = math.inf
        self.loss: str | None = None
        self.released: asyncio.Future[None] | None = None
        """Set once the release has begun."""
        self._cluster, self._requests = cluster, requests
        self._machine = PermitMachine(settings)
        self._step: Order | Exception | None = None
        self._wakeup: asyncio.Future[Any] | None = None
        self._request: asyncio.Task[None] | None = None
        """An open heartbeat or withdrawal."""

    def fencing_token(self) -> FencingToken | None:
        """For any thread."""
        start = self.job.get("start_index")
        return FencingToken(start["index"], start["ordinal"]) if start else None

    def tenant(self) -> str | None:
        """For any thread. The cluster may have chosen that of a permit in a related quota."""
        return self.job.get("tenant") or self._requests.options.tenant_name

    async def acquire(self, deadline: float, may_queue: bool) -> None:
        self._step = None
        self._handle(self._machine.acquire, now(), deadline, may_queue)
        await self._wait()

    async def requeue(self, delay: float) -> None:
        self._step = None
        self._handle(self._machine.requeue, now(), delay)
        await self._wait()
        self._forget_attempt()

    def fail_open(self) -> None:
        self._handle(self._machine.fail_open)
        self._forget_attempt()

    def release(self, is_used: bool) -> asyncio.Future[None]:
        released = self.released = loop().create_future()
        self._cluster.await_at_close(released)
        self._handle(self._machine.release, is_used)
        return released

    def adopt(self, deadline: float) -> None:
        """Tells the machine of a submission that the caller's thread has sent, and of its grant."""
        call, machine = self._requests.submission, self._machine
        if call and call.may_be_applied:
            machine.acquire(call.sent_at, deadline)
            if self.job:
                self._handle(machine.response, call.sent_at, self.job, call.sent_at)

    def _forget_attempt(self) -> None:
        self.job, self.usable_until, self.loss = {}, math.inf, None
        self._requests.outcome = Outcome()
        self._requests.cost.reset()

    def _handle(
        self, event: Callable[..., list[Order]], *args: object, cause: Json | Exception | None = None
    ) -> None:
        """Gives the machine an event. `cause` is the response or error that its orders may refer to."""
        state = self._machine.state
        given = event(*args)
        if state != self._machine.state:
            self._leave(state)
        for order in given:
            self._perform(order, cause)

    def _leave(self, state: State) -> None:
        if state in ("queued", "held"):
            long_waits.held.pop(self, None)
            self._cluster.renewals.cancel(self._on_renewal_due)
        if self._request:
            self._request.cancel()
            self._request = None

    def _perform(self, order: Order, cause: Json | Exception | None) -> None:
        cluster, requests = self._cluster, self._requests
        match order:
            case orders.Submit():
                self._set_step(order)
            case orders.Grant():
                self.job, self.usable_until = order.job, order.usable_until
                long_waits.held[self] = cluster.config.quota_key(requests.options.quota)
                self._set_step(order)
            case orders.Renew():
                cluster.renewals.schedule(self._on_renewal_due, order.since, requests.options.lease)
            case orders.Complete():
                spawn(self._complete(order.attempt))
            case orders.End():
                assert self.released
                resolve(self.released)
            case orders.Heartbeat():
                self._request = spawn(self._renew(order))
            case orders.Extend():
                self.usable_until = order.usable_until
            case orders.Withdraw():
                self._request = spawn(self._withdraw())
            case orders.Abandon():
                if call := requests.withdrawal():
                    cluster.clean_up(f"withdraw job {requests.id}", _send_withdrawal(cluster, call))
            case orders.Lose():
                self._lose(order, cause)
            case orders.Warn():
                self._warn(order, cause)
            case orders.Fail():
                self._set_step(self._error(order, cause))
            case _:
                self._set_step(order)

    def _set_step(self, step: Order | Exception) -> None:
        self._step = step
        if self._wakeup:
            resolve(self._wakeup)

    async def _wait(self) -> None:
        requests = self._requests
        while True:
            if self._step is None:
                self._wakeup = loop().create_future()
                await self._wakeup
            step, self._step, self._wakeup = self._step, None, None
            match step:
                case orders.Submit():
                    await self._submit(requests.new_submission(step.queue_timeout_s))
                case orders.Grant() | orders.Ready():
                    return
                case orders.Resubmit():
                    assert requests.submission
                    await self._submit(requests.submission)
                case orders.Watch():
                    await self._watch(step.until)
                case orders.Confirm():
                    await self._send(requests.confirmation(step.attempt))
                case orders.Sleep():
                    await asyncio.sleep(step.until - now())
                    self._handle(self._machine.wake, now())
                case Exception():
                    raise step

    async def _submit(self, call: Call) -> None:
        # A call that does not wait still has the whole unavailable timeout to find the leader.
        if self._requests.options.timeout != 0:
            call.deadline = self._machine.gives_up_at
        if job := await self._send(call):
            self._requests.cost.note_accepted(job)

    async def _watch(self, until: float) -> None:
        cluster, requests, machine = self._cluster, self._requests, self._machine
        watch, is_explained = cluster.sender.watch, requests.cost.is_estimate and until < math.inf
        report = self._wakeup = watch.add(requests.id, "start", self._on_wait if is_explained else None)
        try:
            with cluster.long_waits.queued(requests.options.quota, requests.id):
                job = await wait_until(report, until)
        except Exception as error:
            if machine.state == "queued":
                self._handle(machine.watch_error, self._problem(error), cause=error)
            return
        if machine.state != "queued":
            return
        if job is None and now() >= until:
            self._handle(machine.wake, now(), watch.is_failing)
        else:
            self._handle(machine.report, now(), None if self._is_orphan() else job)

    def _on_wait(self, wait: Json) -> None:
        if self._machine.state == "queued":
            message = self._requests.cost.explain_wait(wait)
            self._handle(self._machine.explanation, message, retry_after(wait), wait.get("times_out", False))

    def _on_renewal_due(self) -> None:
        self._handle(self._machine.renewal_due)

    async def _renew(self, order: orders.Heartbeat) -> None:
        if order.after:
            await asyncio.sleep(order.after)
        await self._send(self._requests.heartbeat(order.attempt))

    async def _complete(self, attempt: int) -> None:
        requests, sender = self._requests, self._cluster.sender
        result: Json | Exception
        try:
            # A caller that waits for its next attempt gets the usual timeout.
            call = requests.completion(attempt, requests.options.lease if self.released else None)
            result = await sender.send(call)
            self.log_warnings(result)
        except Exception as error:
            result = error
        if isinstance(result, dict) or (isinstance(result, ApiError) and result.code in ENDED_CODES):
            await requests.cost.charge(lambda charge: sender.send(requests.charge(charge, self.tenant())))
        if isinstance(result, dict):
            self._handle(self._machine.response, now(), result, call.sent_at)
        else:
            self._handle(self._machine.error, now(), self._problem(result), cause=result)

    def log_warnings(self, completed: Json) -> None:
        """For any thread."""
        for warning in completed.get("warnings", ()):
            log.warning("permit %s: %s", self._requests.id, warning)

    async def _withdraw(self) -> None:
        if call := self._requests.withdrawal():
            await self._send(call)
        else:
            self._handle(self._machine.response, now(), {}, now())

    async def _send(self, call: Call) -> Json | None:
        """Gives the machine the result, and returns it if it is a success."""
        try:
            job = await self._cluster.sender.send(call)
        except Exception as error:
            self._handle(self._machine.error, now(), self._problem(error), cause=error)
            return None
        self._handle(self._machine.response, now(), job, call.sent_at, cause=job)
        return job

    def _is_orphan(self) -> bool:
        submission = self._requests.submission
        return submission is not None and self._cluster.sender.is_orphan(submission)

    def _problem(self, error: Exception) -> Problem:
        if self._is_orphan():
            return Problem("replaced")
        if isinstance(error, Unavailable):
            return Problem("unavailable")
        if isinstance(error, QuotaTimeout) or (isinstance(error, ApiError) and error.code == "deadlock"):
            return Problem("limited")
        if not isinstance(error, ApiError):
            return Problem("rejected")
        outage_at = self._cluster.sender.outage.failed_at
        return Problem("rejected", error.status, error.code, error.problem.get("job"), outage_at)

    def _error(self, order: orders.Fail, cause: Json | Exception | None) -> Exception:
        requests = self._requests
        if order.reason == "timeout":
            return QuotaTimeout(order.message or "not granted within the timeout", order.retry_after)
        if isinstance(cause, QuotaTimeout):
            if order.message:
                return type(cause)(order.message, order.retry_after)
            cause.retry_after = cause.retry_after or order.retry_after
        if isinstance(cause, Exception):
            return Unavailable(REPLACED) if self._is_orphan() else requests.cost.explain_rejection(cause)
        reason, quota = (cause or {}).get("reason") or "cancelled", requests.options.quota
        detail = f"job {requests.id} ended while it waited for quota {quota!r}: {reason}"
        return ApiError(409, {"code": "final", "detail": detail, "job": cause})

    def _lose(self, order: orders.Lose, cause: Json | Exception | None) -> None:
        ended = (isinstance(cause, ApiError) and cause.detail) or "its job has ended"
        reasons = {"unrenewed": UNRENEWED, "cancelled": "its job was cancelled", "replaced": REPLACED}
        self.loss = self.loss or reasons.get(order.reason, ended)
        if order.reason in ("ended", "replaced"):
            log.warning("permit %s was lost: %s", self._requests.id, self.loss)

    def _warn(self, order: orders.Warn, cause: Json | Exception | None) -> None:
        id, quota = self._requests.id, self._requests.options.quota
        match order.reason:
            case "expired_waiting":
                log.warning("the lease of job %s expired while it waited; queueing again", id)
            case "unrenewed":
                log.warning("cannot renew permit %s: %s", id, cause)
            case "unreleased":
                log.warning("cannot release permit %s before its lease ends: %s", id, cause)
            case "failing_open":
                self._cluster.warn_failing_open(quota, "permit %s goes on without renewals: %s", id, cause)
            case "expired_in_outage":
                template = "permit %s expired during an outage, and its work goes on"
                self._cluster.warn_failing_open(quota, template, id)


async def _send_withdrawal(cluster: Cluster, call: Call) -> None:
    try:
        await cluster.sender.send(call)
    except ApiError as error:
        if error.code not in ENDED_CODES:
            raise
