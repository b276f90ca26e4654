"""The worker protocol as a state machine without I/O. `worker_loop` is its driver.

Each `on_` method is an event. After any number of them, and at `wake_at`, the driver calls `tick` and
performs the `orders`. The transcripts in clients/tests specify it. `ledger` has an attempt's states.

working ──► draining: jobs finish ──► stopping: handlers are told ──► Finish
                └───────────────────────────┴──► a handler goes on: Kill, or else Exit
"""

import math
from typing import Literal

from ..._base.json import Json
from ..._context.attempt import LEASE_ENDING, SHUTDOWN, STALE, TIME_LIMIT
from ..._quotas.permit_machine import ENDED_CODES
from ..handlers.child_processes import WINDOW_S
from ..handlers.descriptions import FAILURE_BYTES_MAX
from ..handlers.execution import CODE_INTERRUPTED
from .events import Ending, MachineSettings, Room
from .lease import Lease
from .ledger import NOT_BEGUN, OFFERS, Entry, Ledger, key_of
from .orders import (
    DeclineResult,
    Exit,
    FailUpload,
    Finish,
    Forget,
    Key,
    Kill,
    Order,
    Poll,
    PollKind,
    Start,
    Stop,
    StopReason,
    Upload,
    Warn,
)
from .polls import Polls, Status

# How long a worker that has stopped its jobs tries to report them.
REPORT_TIME_S = 10
# A held job that has not begun by then goes back to its queue.
HOLD_S = 0.25
# How long the success of a held job may wait to share a commit.
REPORT_DELAY_MAX_S = 0.025

STOP_REASONS: dict[StopReason, str] = {
    "cancelled": "it was cancelled",
    "time_limit": TIME_LIMIT,
    "stale": STALE,
    "shutdown": SHUTDOWN,
    "lease": LEASE_ENDING,
}


class Machine:
    def __init__(self, settings: MachineSettings) -> None:
        self.orders: list[Order] = []
        """The driver removes those that it performs."""
        self.wake_at = math.inf
        self.phase: Literal["working", "draining", "stopping"] = "working"
        self.ledger, self.lease = Ledger(), Lease()
        self.grace_ends: dict[Key, float] = {}
        """Of the handlers that must return."""
        self._settings = settings
        self._polls = Polls(self.ledger, self.lease, self.orders, settings.requeue)
        self._room = Room()
        self._places = 0
        """How many handlers may run at once, or 0 unless the cluster lets it run ahead."""
        self._last_started: set[Key] = set()
        """Those of the last start that still run."""
        self._linger_ends = -math.inf
        self._drain_ends = self._uploads_end = self._reports_end = math.inf
        self._is_shutting_down = self._is_on_standby = self._is_rejected = False
        self._failure: str | None = None
        self._not_requeued = 0

    def tick(self, time: float, jitter: float = 1) -> None:
        """`jitter` scales a pause that begins now."""
        ledger, polls, room = self.ledger, self._polls, self._room
        self._enforce_deadlines(time)
        if self._must_exit(time):
            return
        self.wake_at = min(self._next_deadline(time), ledger.release_withheld(time))
        if room.is_busy:
            ledger.drop_offers()
        else:
            ledger.admit(room.offers)
        if ledger.held:
            self._begin_held(time)
            self.wake_at = min(self.wake_at, ledger.held_until())
        polls.status = self._status()
        if self.phase != "working":
            gives_up = self._is_rejected or time >= self._reports_end
            if not ledger.entries or (gives_up and not ledger.running):
                return self._finish()
        if not self._is_rejected:
            self._send_polls(time, jitter)

    def _send_polls(self, time: float, jitter: float) -> None:
        ledger, polls, room = self.ledger, self._polls, self._room
        # It counts from the tick after a start, because starting handlers takes much of that time.
        self._linger_ends = min(self._linger_ends, time + self._settings.linger)
        lingers = ledger.ended and (self._last_started or room.is_probing) and not ledger.declining
        report_at = max(ledger.report_by(), self._linger_ends if lingers else -math.inf)
        can_begin = polls.status == "open" and time < self.lease.usable_until
        polls.runs_ahead = can_begin and self._places > 0
        # The held jobs are next.
        next_jobs = room.next_jobs if can_begin and not ledger.held else 0
        if room.is_probing:
            polls.postpone_long_poll()
        poll_at = polls.send(time, time >= report_at, next_jobs, jitter)
        self.wake_at = min(self.wake_at, poll_at, report_at if time < report_at else math.inf)

    def _begin_held(self, time: float) -> None:
        ledger = self.ledger
        if self._room.is_busy or time >= min(ledger.held_until(), self.lease.usable_until):
            ledger.return_held()
        started: set[Key] = set()
        while len(started) < self._room.next_jobs and (entry := ledger.next_held(self._places)):
            self._start(time, entry, started)
        # While more are held, each start would put the report off again.
        if started and not ledger.held:
            self._last_started, self._linger_ends = started, math.inf

    def last_poll(self, time: float) -> Poll:
        """Follows `Exit` and the end of the handlers. It has every result, however large."""
        self._interrupt_uploads()
        self.ledger.release_withheld(math.inf)
        self._polls.status = self._status()
        results = list(self.ledger.ended.values())
        return self._polls.build(
            time, self._polls.report, results, {"completed": [it.completion for it in results]}
        )

    # Events of the application

    def on_drain(self, time: float, failure: str | None = None) -> None:
        """With a `failure`, the worker ends with that error."""
        self._failure = self._failure or failure
        if self.phase == "working":
            self.phase, self._drain_ends = "draining", time + self._settings.drain_timeout
            self.ledger.drop_offers()
            self.ledger.drop_held()
            self._polls.report.end_pause()

    def on_shut_down(self, time: float) -> None:
        """Drains because the process is to end. Its children may have got the same signal."""
        self._is_shutting_down = True
        self.on_drain(time)
        for entry in list(self.ledger.withheld.values()):
            self._interrupt(entry)

    def on_stop(
        self, time: float, why: str, grace: float | None = None, report: float = REPORT_TIME_S
    ) -> None:
        """Handlers get `grace`, and their reports some more time. A repeat can only shorten those."""
        self.on_drain(time)
        if self.phase != "stopping" and self.ledger.running:
            self.orders.append(Warn("stopping", f"telling {len(self.ledger.running)} jobs to stop: {why}"))
        ends = time + (self._settings.grace if grace is None else grace)
        self.phase, self._drain_ends = "stopping", math.inf
        self._uploads_end, self._reports_end = (
            min(self._uploads_end, ends),
            min(self._reports_end, ends + report),
        )
        for entry in self.ledger.running.values():
            self._require_stop(entry, "shutdown", ends)

    # Events of the handlers

    def on_room(self, room: Room) -> None:
        self._room = room

    def on_admit(self, width: float) -> int:
        """Like `Room.offers`, but only for the offers that wait now. Returns how many it admits."""
        return self.ledger.admit(width)

    def on_progress(self) -> None:
        """The leader lacks the progress of some job."""
        self._polls.has_new_progress = True

    def on_declined(self, key: Key) -> None:
        if entry := self.ledger.running.get(key):
            self.ledger.declining[key] = entry

    def on_ended(self, time: float, key: Key, ending: Ending) -> None:
        entry, completion = self._end_run(key), ending.completion
        entry.completion, entry.result_bytes = completion, ending.result_bytes
        if self._places:
            completion["duration_us"] = round((time - entry.began_at) * 1e6)
        if "throttled" in completion:
            # The vendor would refuse them too, and the backoff stops only jobs that are queued.
            self.ledger.return_held()
        elif entry.held_until < math.inf and completion["code"] == 0:
            entry.report_by = time + REPORT_DELAY_MAX_S
        if ending.is_permanent and not (ending.is_interrupted or completion.keys() & {"retry", "throttled"}):
            entry.is_permanent, completion["retry"] = True, False
        # A handler can notice the end of the lease before it is told.
        is_own_stop = not entry.stops or entry.stops[0] in ("shutdown", "lease")
        suspects_child = ending.suspects_child and is_own_stop
        if "stale" in entry.stops:
            self._forget(key, even_running=True)
        elif ending.is_uncalled and self._places and entry.stops == ("time_limit",):
            # Other handlers have used up its time.
            self.ledger.move(entry, "returned")
            self.orders.append(Forget(key))
        elif (ending.is_interrupted and is_own_stop) or (suspects_child and self._is_shutting_down):
            self._interrupt(entry)
        elif suspects_child:
            entry.withheld_until = time + WINDOW_S
            self.ledger.move(entry, "withheld")
        elif "children" in completion:
            self.ledger.move(entry, "uploading")
            self.orders.append(Upload(key))
        else:
            self.ledger.move(entry, "ended")

    def on_abandoned(self, time: float, key: Key) -> None:
        """The process exits for an unknown reason. The attempt may be the cause, so it must count as lost."""
        self.on_drain(time)
        self.ledger.abandoned.append(self._end_run(key).reference)
        self._forget(key, even_running=True)

    def on_uploaded(self, key: Key, error: str | None = None) -> None:
        if entry := self.ledger.uploading.get(key):
            if error is None:
                self.ledger.move(entry, "ended")
            else:
                self._fail_upload(entry, 1, f"cannot spawn: {error}")

    # Events of the polls

    def on_response(self, time: float, kind: PollKind, response: Json) -> None:
        slot = self._polls.slot(kind)
        if not self.lease.renew(time, slot.sent_at, response):
            return self._polls.end(time, slot, made_progress=False)
        if response.get("standby") and not self._is_on_standby:
            self.orders.append(Warn("standby", "waits until the previous worker with its ID has drained"))
        self._is_on_standby, self._places = bool(response.get("standby")), response.get("places", 0)
        self._polls.on_success(time, slot, response, self._apply(time, response, slot.forgotten))

    def on_failed(self, time: float, kind: PollKind, cause: str) -> None:
        """The poll has got no response."""
        self._polls.on_failure(time, self._polls.slot(kind), cause)

    def on_rejected(self, time: float, kind: PollKind, status: int, code: str, cause: str) -> bool:
        """Returns whether the worker can go on."""
        goes_on = self._polls.on_rejection(time, self._polls.slot(kind), status, code, cause)
        if not goes_on:
            self.on_fatal(time, cause)
        return goes_on

    def on_registered(self, time: float, kind: PollKind) -> None:
        self._polls.end(time, self._polls.slot(kind), made_progress=False)

    def on_fatal(self, time: float, cause: str) -> None:
        """No further poll can succeed."""
        self._is_rejected = True
        self.on_stop(time, cause)

    def _status(self) -> Status:
        if self.phase == "working":
            return "busy" if self._room.is_busy else "open"
        # The cluster blames a loss during a drain on the deploy, and would not run those jobs apart.
        return "busy" if self.ledger.abandoned else "draining"

    def _apply(self, time: float, response: Json, forgotten: set[Key]) -> bool:
        """Returns whether the response has changed anything."""
        changes = [self._apply_completed(result) for result in response["completed"]]
        changes += [self._apply_declined(time, result) for result in response.get("no_retry", ())]
        started: set[Key] = set()
        traces = response.get("traceparents", {})
        changes += [self._apply_confirmed(time, result, traces, started) for result in response["started"]]
        for order in response["stop"]:
            key, is_known = key_of(order), order["reason"] in ("time_limit", "stale")
            reason: StopReason = order["reason"] if is_known else "cancelled"
            # An order that a later response has overtaken will not come again, so it is no reason to pause.
            changes.append(key in forgotten or self._apply_stop(time, key, reason))
        if response.get("drain"):
            self.on_drain(time)
        for offer in response["launches"]:
            if self.phase == "working" and (key := key_of(offer)) not in forgotten:
                self._apply_offer(time, key, offer, traces, started)
        if started:
            self._last_started, self._linger_ends = started, math.inf
        # The cluster holds a long poll back while it has only the same offers.
        return any(changes) or bool(response["launches"])

    def _apply_completed(self, result: Json) -> bool:
        error, key = result.get("error"), key_of(result)
        if error is not None and error not in (*ENDED_CODES, "not_active"):
            return False
        for warning in result.get("warnings", ()):
            self.orders.append(Warn("result", f"job {key[0]}: {warning}"))
        # A repeated completion is stale if the first one has requeued the job.
        has_ended = error != "stale_attempt" and result.get("state") in ("complete", "aborted")
        if has_ended and (entry := self.ledger.ended.get(key)) and entry.awaits_requeue():
            self._note_not_requeued()
        self._forget(key)
        return True

    def _apply_declined(self, time: float, result: Json) -> bool:
        error, key = result.get("error"), key_of(result)
        if error not in (None, *ENDED_CODES, "not_active") or not self.ledger.declining.pop(key, None):
            return False
        if error:
            self._apply_stop(time, key, "stale")
        self.orders.append(DeclineResult(key, is_stored=error is None))
        return True

    def _apply_confirmed(self, time: float, result: Json, traces: Json, started: set[Key]) -> bool:
        error, key = result.get("error"), key_of(result)
        if error in ENDED_CODES:
            self._forget(key)
            return True
        entry = self.ledger.confirming.get(key)
        if not entry or error or result.get("state") != "active" or key[0] in self.ledger.running_jobs:
            return False
        entry.traceparent = traces.get(key[0])
        self._start(time, entry, started)
        if self.phase == "stopping":
            self._require_stop(entry, "shutdown", time + self._settings.grace)
        return True

    def _apply_offer(self, time: float, key: Key, offer: Json, traces: Json, started: set[Key]) -> None:
        """A confirmed offer may come more than once, and only this worker can prevent a second run."""
        entry, events = self.ledger.entries.get(key), self._settings.events
        if entry and entry.state not in OFFERS:
            return
        if events and offer.get("event") not in events:
            # Only a drain returns an offer without a failure or a timeout.
            why = f"job {key[0]} is of an event without a handler; check the worker's filter"
            return self.on_drain(time, why)
        entry = entry or self.ledger.add(key, offer)
        entry.traceparent = traces.get(key[0])
        if offer.get("ahead"):
            # One that is not confirmed has been told to stop.
            entry.held_until = time + HOLD_S
            self.ledger.move(entry, "held" if offer.get("confirmed") else "returned")
        elif offer.get("confirmed") and key[0] not in self.ledger.running_jobs:
            entry.offer = offer
            self._start(time, entry, started)

    def _apply_stop(self, time: float, key: Key, reason: StopReason) -> bool:
        entry = self.ledger.entries.get(key)
        if entry and entry.state == "running":
            is_new = key not in self.grace_ends
            self._require_stop(entry, reason, time + self._settings.grace)
            return is_new
        # After a time limit the children still start, because the handler has finished.
        if entry and entry.state == "uploading" and reason == "cancelled":
            self._fail_upload(entry, CODE_INTERRUPTED, f"stopped: {STOP_REASONS[reason]}")
            return True
        if entry and entry.state == "held" and reason != "stale":
            self.ledger.move(entry, "returned")
            return True
        # Only the completion's result says whether the job was requeued.
        if reason != "stale" or (entry and entry.awaits_requeue()):
            return False
        self._forget(key)
        return True

    def _start(self, time: float, entry: Entry, started: set[Key]) -> None:
        self.ledger.move(entry, "running")
        entry.began_at = time
        started.add(entry.key)
        self.orders.append(Start(entry.key, entry.offer, entry.traceparent))

    def _end_run(self, key: Key) -> Entry:
        self._last_started.discard(key)
        self.grace_ends.pop(key, None)
        return self.ledger.running[key]

    def _forget(self, key: Key, even_running: bool = False) -> None:
        entry = self.ledger.entries.get(key)
        if entry and (even_running or entry.state != "running"):
            self.ledger.remove(entry)
            if entry.state not in NOT_BEGUN:
                self.orders.append(Forget(key))
        self._polls.note_forgotten(key)

    def _require_stop(self, entry: Entry, reason: StopReason, grace_ends: float) -> None:
        self.grace_ends[entry.key] = min(self.grace_ends.get(entry.key, math.inf), grace_ends)
        self._tell(entry, reason)

    def _tell(self, entry: Entry, reason: StopReason) -> None:
        if reason not in entry.stops:
            entry.stops += (reason,)
            self.orders.append(Stop(entry.key, reason))

    def _interrupt(self, entry: Entry) -> None:
        self.ledger.move(entry, "ended")
        if entry.is_permanent:
            del entry.completion["retry"]
        if self._settings.requeue:
            entry.completion["requeue"] = True
        else:
            self._note_not_requeued()

    def _note_not_requeued(self) -> None:
        # What an earlier outage has interrupted says nothing about the drain.
        if self.phase != "working":
            self._not_requeued += 1

    def _fail_upload(self, entry: Entry, code: int, cause: str) -> None:
        success = ("value", "value_error", "children", "finished")
        kept = {name: value for name, value in entry.completion.items() if name not in success}
        entry.completion, entry.result_bytes = kept | {"code": code}, FAILURE_BYTES_MAX
        self.ledger.move(entry, "ended")
        self.orders.append(FailUpload(entry.key, code, cause))

    def _interrupt_uploads(self) -> None:
        for entry in list(self.ledger.uploading.values()):
            self._fail_upload(entry, CODE_INTERRUPTED, f"stopped: {SHUTDOWN}")
            self._interrupt(entry)

    def _enforce_deadlines(self, time: float) -> None:
        ledger, lease = self.ledger, self.lease
        if time >= lease.usable_until:
            # No grace applies, because a handler may go on if the lease is renewed after all.
            for entry in ledger.running.values():
                self._tell(entry, "lease")
        if time >= lease.ends and self._polls.report.state != "sent":
            # By the end of the outage, another job may have the same ID.
            ledger.drop_offers(even_confirming=True)
        if time >= self._drain_ends:
            self.on_stop(time, "the drain timeout has expired")
        if time >= self._uploads_end:
            self._interrupt_uploads()
        while self._is_rejected and ledger.declining:
            self.orders.append(DeclineResult(ledger.declining.popitem()[0], is_stored=False))

    def _next_deadline(self, time: float) -> float:
        lease = self.lease
        times = (lease.usable_until, lease.exit_at, self._drain_ends, self._uploads_end, self._reports_end)
        return min([due for due in (*times, *self.grace_ends.values()) if due > time], default=math.inf)

    def _must_exit(self, time: float) -> bool:
        """Kills the handlers that have outlasted the lease or their grace period, or orders the exit."""
        running, is_expired = self.ledger.running, time >= self.lease.exit_at
        overdue = (
            list(running) if is_expired else [key for key, ends in self.grace_ends.items() if time >= ends]
        )
        if not overdue:
            return False
        if self._settings.can_kill:
            for key in overdue:
                if not running[key].is_killed:
                    running[key].is_killed = True
                    self.orders.append(Kill(key))
            return False
        jobs = ", ".join(job for job, _ in overdue)
        if is_expired:
            self.orders.append(Exit("lease", overdue, f"{LEASE_ENDING}, and these jobs still run: {jobs}"))
            return True
        why = f"these jobs did not stop within the grace period: {jobs}"
        if not self._failure:
            self.orders.append(Warn("overdue", f"{why}; draining"))
            self.on_drain(time, why)
        # The exit waits for the other jobs, unless they cannot finish either.
        is_blocked = self._room.blocked > 0 and self._room.blocked >= self._settings.grace
        if not is_blocked and (len(overdue) < len(running) or self.ledger.uploading):
            return False
        self.orders.append(Exit("overdue", overdue, why))
        return True

    def _finish(self) -> None:
        ledger = self.ledger
        # The cluster refunds the attempts that came confirmed and that these omit.
        holds = None if ledger.abandoned else ledger.begun()
        unreported = len(ledger.uploading) + len(ledger.withheld) + len(ledger.ended)
        finish = Finish("leave", holds, self._failure, self._not_requeued, unreported)
        if self._is_rejected or self._is_on_standby:
            finish.outcome = "rejected" if self._is_rejected else "standby"
        self.orders.append(finish)
