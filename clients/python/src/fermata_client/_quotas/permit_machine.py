"""The protocol of one permit, without I/O: an event and the time go in, and orders come out.

    idle ──► submitting ──► queued ──► confirming ──► refreshing ──► held ──► completing ──► ended
               ▲   a state that is not needed is skipped    │                    │ requeue
               └──────────── pausing ◄─── in doubt ─────────┘      idle ◄── backing_off

A failure or a release leads through `withdrawing` if a job may be left. At most one request is open, and a
change of state cancels it, the watch and all timers. clients/tests/transcripts/permit has each rule.
"""

import math
from dataclasses import dataclass
from typing import Literal

from .._base.json import Json
from .permit_orders import (
    Abandon,
    Complete,
    Confirm,
    End,
    Extend,
    Fail,
    Grant,
    Heartbeat,
    Lose,
    Loss,
    Order,
    Ready,
    Renew,
    Resubmit,
    Sleep,
    Submit,
    Warn,
    Watch,
    Withdraw,
)

State = Literal[
    "idle",
    "submitting",
    "queued",
    "confirming",
    "refreshing",
    "pausing",
    "held",
    "completing",
    "backing_off",
    "withdrawing",
    "ended",
]

ENDED_CODES = ("final", "stale_attempt", "unknown_job")
# The least time between the submissions of a job that the watch cannot follow.
RESUBMIT_PAUSE_S = 0.25
RENEWAL_PAUSE_MAX_S = 1
# Lets a short lease count as fresh after a slow round trip.
FRESH_SLACK_S = 0.25
# A timeout may be this much late if the cluster, which counts whole seconds, then explains it.
ROUNDING_MAX_S = 0.25
# How long to wait for that explanation.
EXPLANATION_S = 1

_FINAL_STATES = ("complete", "aborted")
# The job was aborted because this process was paused or cut off.
_ABSENCE_REASONS = ("lease_expired", "start_timeout")
# These responses to its first submission show that the cluster has not created the job.
_REJECTION_STATUSES = (400, 401, 403, 404, 409)


@dataclass(slots=True)
class Settings:
    lease: float
    usable: float
    """For how long after a renewal the work may run. It has the rest of the lease to stop."""
    fail_open: bool


@dataclass(slots=True)
class Problem:
    """A request that has failed, after the transport's retries."""

    kind: Literal["rejected", "limited", "unavailable", "replaced"]
    """`limited` is the cluster's 429. `replaced` means that the job's cluster is gone."""
    status: int = 0
    code: str = ""
    job: Json | None = None
    outage_at: float = -math.inf
    """When any request of this client last failed to reach the cluster."""


@dataclass(slots=True)
class _Job:
    """A job that the cluster may have."""

    may_queue: bool
    is_accepted: bool = False
    submitted_at: float = -math.inf
    renewed_at: float = -math.inf
    """When the last successful submission, confirmation or heartbeat was sent."""
    granted_attempt: int | None = None
    reported_delay: float | None = None
    """The watch's delay for a job that a limit has ended. A repeated submission gets only the cause."""


def queue_timeout_s(now: float, deadline: float) -> int | None:
    return max(0, math.ceil(deadline - now)) if deadline < math.inf else None


class PermitMachine:
    def __init__(self, settings: Settings) -> None:
        self.state: State = "idle"
        self.gives_up_at = math.inf
        """When the wait ends, and with it the transport's retries of a submission."""
        self._settings = settings
        self._job: _Job | None = None
        self._is_released = False
        # The wait.
        self._deadline = math.inf
        self._may_queue = self._may_replace = True
        self._is_next_turn_due = False
        self._explanation: tuple[str, float | None] | None = None
        self._backoff = 0.0
        # The attempt.
        self._start: Json = {}
        self._usable_until = math.inf
        self._losses: tuple[Loss, ...] = ()
        self._is_failing_open = False

    # The caller's events.

    def acquire(
        self, now: float, deadline: float = math.inf, may_queue: bool = True, may_replace: bool = True
    ) -> list[Order]:
        """Begins a turn, which ends with `Grant` or `Fail`. Without `may_replace`, it needs its first job."""
        self._deadline, self._may_queue, self._may_replace = deadline, may_queue, may_replace
        self._explanation = None
        if self.state == "withdrawing":
            # The job ends before another replaces it, so that only one pays the rates.
            self._is_next_turn_due = True
            return []
        if not self._job:
            return self._submit(now)
        if self._job.granted_attempt:
            # The cluster's timeout no longer ends near the deadline.
            self.gives_up_at = deadline
        self.state = "submitting"
        return [Resubmit()]

    def requeue(self, now: float, delay: float) -> list[Order]:
        """Reports an attempt that the vendor refused. It ends with `Ready` or `Fail`."""
        self._backoff = delay
        return self._complete() if self.state == "held" else self._back_off(now)

    def release(self, is_used: bool = True) -> list[Order]:
        """Ends with `End`. Without `is_used`, the work has not begun, even if a grant was on its way."""
        if self._is_released:
            return []
        self._is_released = True
        # A withdrawal that overtook a completion would lose its backoff.
        if self.state in ("completing", "withdrawing"):
            return []
        if self.state == "held" and is_used:
            return self._complete()
        return self._withdraw() if self._job else self._end()

    def fail_open(self) -> list[Order]:
        """The caller goes on without a permit, because the cluster is unavailable."""
        had_job = self._job is not None or self.state == "withdrawing"
        self._job, self.state = None, "idle"
        return [Abandon()] if had_job else []

    # The cluster's events.

    def response(self, now: float, job: Json, sent_at: float) -> list[Order]:
        """The open request has succeeded."""
        if self.state == "completing":
            return self._completed(now, goes_on=job["state"] not in _FINAL_STATES)
        if self.state == "withdrawing":
            return self._withdrawn(now)
        own = self._own()
        own.renewed_at = sent_at
        match self.state:
            case "submitting":
                own.is_accepted, own.submitted_at, own.reported_delay = True, sent_at, None
                return self._submitted(now, job)
            case "queued":
                return [Renew(sent_at)]
            case "confirming":
                return self._started(now, self._start | job)
            case "refreshing":
                return self._grant() if self._is_fresh(now) and not job.get("cancel") else self._doubt(now)
            case _:
                self._is_failing_open = False
                orders = self._expire(now) + (self._lose("cancelled") if job.get("cancel") else [])
                return [*orders, *self._extend(self._usable_end()), Renew(sent_at)]

    def error(self, now: float, problem: Problem) -> list[Order]:
        """The open request has failed."""
        has_ended = problem.code in ENDED_CODES
        match self.state:
            case "held":
                return self._unrenewed(now, problem)
            case "completing" if has_ended:
                # The repeat of a throttled completion finds the job requeued by the first request.
                job = problem.job
                goes_on = job["state"] not in _FINAL_STATES if job else problem.code == "stale_attempt"
                return self._completed(now, goes_on)
            case "withdrawing" if has_ended:
                return self._withdrawn(now)
            case "completing" | "withdrawing":
                return self._unreported()
            case _ if problem.kind == "replaced":
                return self._fail_with(problem)
            case "queued" if problem.kind == "unavailable":
                # The watch reports an outage.
                return [Heartbeat(None, self._renewal_pause())]
            case "queued" | "refreshing":
                return self._doubt(now, is_forgotten=problem.code == "unknown_job")
            case "confirming" if has_ended:
                return self._doubt(now, is_forgotten=problem.code == "unknown_job")
            case _:
                return self._fail_with(problem)

    def report(self, now: float, job: Json | None) -> list[Order]:
        """The watch has reported the job, or does not know it."""
        if job is None:
            return self._doubt(now, is_forgotten=True)
        if job["state"] not in _FINAL_STATES:
            return self._follow(now, job)
        delay_ms = job.get("retry_after_ms")
        self._own().reported_delay, self.state = delay_ms / 1000 if delay_ms else None, "submitting"
        return [Resubmit()]

    def explanation(
        self, message: str | None = None, retry_after: float | None = None, times_out: bool = False
    ) -> list[Order]:
        """The watch has said why the job waits."""
        self._explanation = (message, retry_after) if message else None
        return self._time_out() if times_out else []

    def watch_error(self, problem: Problem) -> list[Order]:
        return self._fail_with(problem)

    # The timers' events.

    def renewal_due(self) -> list[Order]:
        return [Heartbeat(self._start["attempt"] if self.state == "held" else None)]

    def wake(self, now: float, is_watch_failing: bool = False) -> list[Order]:
        """The time of `Watch` or `Sleep` has come, or any time while the permit is held."""
        match self.state:
            case "held":
                return self._expire(now)
            case "backing_off":
                self.state = "idle"
                return [Ready()]
            case "queued" if not is_watch_failing:
                return self._time_out()
            case _:
                self.state = "submitting"
                return [Resubmit()]

    # Waiting.

    def _own(self) -> _Job:
        assert self._job
        return self._job

    def _submit(self, now: float) -> list[Order]:
        self._job, self.state = _Job(self._may_queue), "submitting"
        timeout = queue_timeout_s(now, self._deadline)
        is_explained = timeout is not None and now + timeout < self._deadline + ROUNDING_MAX_S
        self.gives_up_at = self._deadline + (EXPLANATION_S if is_explained else 0)
        return [Submit(timeout if self._may_queue else 0)]

    def _submitted(self, now: float, job: Json) -> list[Order]:
        is_final = job["state"] in _FINAL_STATES
        if is_final:
            self._job = None
        if is_final or job.get("cancel"):
            if job.get("reason") in _ABSENCE_REASONS and self._may_replace and not job.get("cancel"):
                return [Warn("expired_waiting"), *self._submit(now)]
            return self._fail(Fail("ended"))
        if job["state"] in ("starting", "active"):
            return self._follow(now, job)
        if now >= self._deadline:
            return self._time_out()
        self.state = "queued"
        return [Watch(self.gives_up_at), Renew(self._own().renewed_at)]

    def _follow(self, now: float, job: Json) -> list[Order]:
        if job["state"] != "starting" or job.get("cancel"):
            return self._started(now, job)
        # A start that is not confirmed is refunded.
        self._start, self.state = job, "confirming"
        return [Confirm(job["attempt"])]

    def _started(self, now: float, job: Json) -> list[Order]:
        # A delayed report can be about the attempt that was given back.
        if job["state"] != "active" or job.get("cancel") or job["attempt"] == self._own().granted_attempt:
            return self._doubt(now)
        self._start = job
        if self._is_fresh(now):
            return self._grant()
        # A repeated submission would wait for a commit, and be as late again.
        self.state = "refreshing"
        return [Heartbeat(job["attempt"])]

    def _is_fresh(self, now: float) -> bool:
        """Whether the work would get enough of the lease."""
        settings = self._settings
        return now < self._own().renewed_at + min(settings.lease / 2 + FRESH_SLACK_S, settings.usable)

    def _doubt(self, now: float, is_forgotten: bool = False) -> list[Order]:
        """Repeats the submission to learn the job's state. That would create a forgotten job again."""
        if is_forgotten and not self._may_replace:
            self._job = None
            return self._fail(Fail("ended"))
        if now < (due := self._own().submitted_at + RESUBMIT_PAUSE_S):
            self.state = "pausing"
            return [Sleep(due)]
        self.state = "submitting"
        return [Resubmit()]

    def _time_out(self) -> list[Order]:
        return self._fail(Fail("timeout", *(self._explanation or (None, None))))

    def _fail_with(self, problem: Problem) -> list[Order]:
        own = self._own()
        if problem.kind == "limited":
            # The cluster has ended the job, or made none.
            self._job = None
            return self._fail(Fail("error", *(self._explanation or (None, own.reported_delay))))
        if problem.kind == "unavailable":
            # Waiting for the withdrawal would only delay the error.
            self._job = None
            return [Abandon(), *self._fail(Fail("error"))]
        if problem.kind == "replaced" or (problem.status in _REJECTION_STATUSES and not own.is_accepted):
            self._job = None
        return self._fail(Fail("error"))

    def _fail(self, failure: Fail) -> list[Order]:
        if self._job:
            return [*self._withdraw(), failure]
        self.state = "idle"
        return [failure]

    # Holding.

    def _grant(self) -> list[Order]:
        own = self._own()
        own.granted_attempt, self.state = self._start["attempt"], "held"
        self._usable_until, self._losses, self._is_failing_open = self._usable_end(), (), False
        return [Grant(self._start, self._usable_until), Renew(own.renewed_at)]

    def _usable_end(self) -> float:
        """With `fail_open`, only a response can stop the work."""
        return math.inf if self._settings.fail_open else self._own().renewed_at + self._settings.usable

    def _extend(self, usable_until: float) -> list[Order]:
        if usable_until == self._usable_until or "unrenewed" in self._losses:
            return []
        self._usable_until = usable_until
        return [Extend(usable_until)]

    def _expire(self, now: float) -> list[Order]:
        return self._lose("unrenewed") if now >= self._usable_until else []

    def _lose(self, reason: Loss) -> list[Order]:
        """A loss is final. Renewals go on while there is a job, because the work still uses its slot."""
        if reason in self._losses:
            return []
        self._losses += (reason,)
        return [Lose(reason)]

    def _unrenewed(self, now: float, problem: Problem) -> list[Order]:
        if problem.kind == "replaced":
            return self._lose("replaced")
        if problem.code in ENDED_CODES:
            return [Warn("expired_in_outage")] if self._is_excused(problem) else self._lose("ended")
        retry = Heartbeat(self._start["attempt"], self._renewal_pause())
        if problem.kind == "unavailable" and self._settings.fail_open:
            was_failing_open, self._is_failing_open = self._is_failing_open, True
            return [retry] if was_failing_open else [Warn("failing_open"), retry]
        # A rejection is no outage, so the lease counts even with `fail_open`.
        orders = self._extend(self._own().renewed_at + self._settings.usable)
        return [*orders, *self._expire(now), Warn("unrenewed"), retry]

    def _is_excused(self, problem: Problem) -> bool:
        """Whether only an outage has ended the job, and the client fails open."""
        job = problem.job or {}
        # After a long outage, the cluster may have forgotten the expired job.
        has_expired = problem.code == "unknown_job" or job.get("reason") == "lease_expired"
        had_outage = problem.outage_at >= self._own().renewed_at
        return self._settings.fail_open and had_outage and has_expired and not job.get("cancel")

    def _renewal_pause(self) -> float:
        return min(RENEWAL_PAUSE_MAX_S, self._settings.lease / 10)

    # Ending.

    def _complete(self) -> list[Order]:
        self.state = "completing"
        return [Complete(self._start["attempt"])]

    def _completed(self, now: float, goes_on: bool) -> list[Order]:
        """A throttle requeues the job, which then `goes_on` to its next attempt."""
        if self._is_released:
            return self._withdraw() if goes_on else self._end()
        if not goes_on:
            # The cluster is not backing off for this refusal, or may not be.
            return self._back_off(now)
        self.state = "idle"
        if self._own().may_queue:
            return [Ready()]
        # Its queue timeout is 0, so the wait takes a new job.
        self._job = None
        return [Abandon(), Ready()]

    def _back_off(self, now: float) -> list[Order]:
        self._job, self.state = None, "backing_off"
        return [Sleep(now + self._backoff)]

    def _withdraw(self) -> list[Order]:
        self._job, self.state = None, "withdrawing"
        return [Withdraw()]

    def _withdrawn(self, now: float) -> list[Order]:
        if self._is_released:
            return self._end()
        is_due, self._is_next_turn_due, self.state = self._is_next_turn_due, False, "idle"
        return self._submit(now) if is_due else []

    def _unreported(self) -> list[Order]:
        """A completion or withdrawal has failed. Unless it is repeated, the job's lease expires."""
        if self._is_released:
            return [Warn("unreleased"), *self._end()]
        if self.state == "completing":
            # The release repeats it.
            self.state = "held"
            return [Fail("error")]
        is_due, self._is_next_turn_due, self.state = self._is_next_turn_due, False, "idle"
        return [Fail("error") if is_due else Warn("unreleased")]

    def _end(self) -> list[Order]:
        self._job, self.state = None, "ended"
        return [End()]
