"""When a worker polls, and what each poll says. Part of the state machine.

The long poll and the report each go round: idle ──► pausing, unless the last made progress ──► sent ──► idle
"""

import math
from typing import Literal

from ..._base.json import Json
from ..._http.call import RESPONSE_TIMEOUT_S
from ..handlers.values import drop_value
from .lease import Lease
from .ledger import CONFIRMATIONS_MAX, Entry, Ledger, key_of
from .orders import Key, Order, Poll, PollKind, Register, Warn

WAIT_MAX_S = 10
TIMEOUT_MIN_S = 0.5
PAUSE_MIN_S = 0.01
PAUSE_MAX_S = 1
WARN_AFTER_S = 5
# A report's response has the same updates, so a worker that gets jobs from it needs no long poll.
QUIET_S = 0.005
SLOW_REPORT_S = 0.25
# Another node may accept a key that is being replaced, so it is tried this often and for this long.
DENIALS_MIN = 5
DENIED_FOR_S = 2

Status = Literal["open", "busy", "draining"]


class Slot:
    """The one poll of its kind that may be in flight."""

    def __init__(self, kind: PollKind) -> None:
        self.kind: PollKind = kind
        self.state: Literal["idle", "pausing", "sent"] = "idle"
        self.pause = 0.0
        self.send_at = math.inf
        """While it is pausing."""
        self.sent_at = 0.0
        self.status: Status = "open"
        self.results: list[Entry] = []
        self.has_output = False
        self.has_progress = False
        self.is_first = False
        """Whether it was sent before any response had come."""
        self.forgotten: set[Key] = set()
        """What was forgotten since it was sent. Its response may still offer or stop those."""

    def is_due(self, time: float, is_wanted: bool, jitter: float) -> bool:
        if is_wanted and self.state == "idle":
            self.state, self.send_at = "pausing", time + self.pause * jitter
        return time >= self.send_at

    def end_pause(self) -> None:
        self.pause = 0
        if self.state == "pausing":
            self.state, self.send_at = "idle", math.inf


class Polls:
    def __init__(self, ledger: Ledger, lease: Lease, orders: list[Order], requeue: bool) -> None:
        self.long_poll, self.report = Slot("long_poll"), Slot("report")
        self.status: Status = "open"
        self.has_new_progress = False
        self.runs_ahead = False
        """Whether results ask for jobs to hold."""
        self._ledger, self._lease, self._orders, self._requeue = ledger, lease, orders, requeue
        self._number = 0
        self._long_poll_at = -math.inf
        self._responded_at = -math.inf
        self._reported_status: Status = "open"
        self._failing_since = math.inf
        self._has_warned = False
        self._denials, self._denied_since = 0, math.inf
        self._offsets: dict[Key, int] = {}
        """From where the leader has last asked for the output of each followed attempt."""
        self._asked: set[Key] = set()
        """The requests for output that the next poll responds to. If that fails, the leader asks again."""

    def slot(self, kind: PollKind) -> Slot:
        return self.report if kind == "report" else self.long_poll

    def note_forgotten(self, key: Key) -> None:
        for slot in (self.long_poll, self.report):
            if slot.state == "sent":
                slot.forgotten.add(key)

    def postpone_long_poll(self) -> None:
        """Call this when a report is about to follow, which would end a long poll early."""
        self._long_poll_at = max(self._long_poll_at, self._responded_at + QUIET_S)

    def send(self, time: float, may_report: bool, next_jobs: float, jitter: float) -> float:
        """Orders the polls that are due. Returns when the next one is."""
        long_poll, report = self.long_poll, self.report
        must_report = report.state == "idle" and (
            self.has_new_progress
            or self.status != self._reported_status
            or (may_report and self._ledger.has_reports())
        )
        if must_report:
            self._long_poll_at = time + SLOW_REPORT_S
        if report.is_due(time, must_report, jitter):
            results = self._ledger.due_results()
            self._orders.append(self.build(time, report, results, self._reports(results, next_jobs)))
        if long_poll.is_due(time, time >= self._long_poll_at, jitter):
            self._orders.append(self.build(time, long_poll, [], {}))
        return min(report.send_at, self._long_poll_at if long_poll.state == "idle" else long_poll.send_at)

    def _reports(self, results: list[Entry], next_jobs: float) -> Json:
        ledger = self._ledger
        started = ledger.take_confirmations()
        reports: Json = {"started": started, "completed": ledger.take_completions(results, next_jobs)}
        if ledger.declining:
            reports["no_retry"] = [entry.reference for entry in ledger.declining.values()][:CONFIRMATIONS_MAX]
        if ledger.returned:
            reports["returned"] = [entry.reference for entry in ledger.returned.values()]
        if self.runs_ahead and results:
            reports["run_ahead"] = True
        return reports

    def build(self, time: float, slot: Slot, results: list[Entry], reports: Json) -> Poll:
        is_report = slot is self.report
        interval = min(self._lease.worker_timeout / 3, WAIT_MAX_S)
        # After a failure, the lease needs a quick renewal.
        wait = 0 if is_report or self._failing_since < math.inf else interval
        # A report waits for a commit.
        timeout_max = WAIT_MAX_S if is_report else RESPONSE_TIMEOUT_S
        timeout = min(timeout_max, max(interval, TIMEOUT_MIN_S)) if interval else WAIT_MAX_S
        self._number += 1
        body = {
            "number": self._number,
            "wait_ms": round(wait * 1000),
            "holds": self._ledger.holds(),
            **reports,
        }
        body["draining"] = self.status == "draining"
        if self.status == "busy":
            body["busy"] = True
        if self._requeue:
            body["requeue"] = True
        if self._offsets and (output := self._take_output(results)):
            body["output"] = output
        slot.state, slot.send_at, slot.sent_at, slot.forgotten = "sent", math.inf, time, set()
        slot.status, slot.results, slot.is_first = self.status, results, not interval
        slot.has_output, slot.has_progress = "output" in body, is_report and self.has_new_progress
        if is_report:
            self.has_new_progress = False
        return Poll(slot.kind, body, timeout, sum(it.result_bytes for it in results), slot.has_progress)

    def _take_output(self, results: list[Entry]) -> list[Json]:
        entries = self._ledger.entries
        self._offsets = {key: offset for key, offset in self._offsets.items() if key in entries}
        # A completion brings the last lines, because the leader cannot ask for them afterwards.
        keys, self._asked = self._asked | {entry.key for entry in results}, set()
        return [entries[key].reference | {"offset": at} for key, at in self._offsets.items() if key in keys]

    def on_success(self, time: float, slot: Slot, response: Json, has_changes: bool) -> None:
        """Must follow the offers of the response, whose output it may ask for."""
        made_progress = has_changes or slot.is_first or self._failing_since < math.inf
        self._failing_since, self._has_warned = math.inf, False
        self._denials, self._denied_since = 0, math.inf
        self._responded_at = time
        if slot is self.report:
            made_progress |= slot.has_progress or slot.status != self._reported_status
            self._reported_status = slot.status
            if slot.has_progress or self._ledger.held:
                # This report has ended the long poll early, which is no reason to pause.
                self.long_poll.end_pause()
            if made_progress:
                self._long_poll_at = time + (QUIET_S if response["launches"] or response["started"] else 0)
        elif self._ledger.held:
            # They begin without a confirmation, so a report follows soon.
            self.postpone_long_poll()
        for request in response.get("follow", ()):
            # The leader paces these requests, so they need no pause.
            self._long_poll_at, made_progress = time, True
            if (key := key_of(request)) in self._ledger.entries:
                self._offsets[key] = request["offset"]
                self._asked.add(key)
        self.end(time, slot, made_progress)

    def on_failure(self, time: float, slot: Slot, cause: str) -> None:
        self._failing_since = min(self._failing_since, time)
        if time >= self._failing_since + WARN_AFTER_S and not self._has_warned:
            self._has_warned = True
            self._orders.append(Warn("unreachable", f"cannot reach the cluster, and keeps trying: {cause}"))
        self.end(time, slot, made_progress=False)

    def on_rejection(self, time: float, slot: Slot, status: int, code: str, cause: str) -> bool:
        """Returns whether the worker can go on."""
        lease = self._lease
        if status == 413 and (part := self._reduce(slot)):
            self._orders.append(Warn("too_large", f"repeats a poll without the {part} of its jobs: {cause}"))
            self.end(time, slot, made_progress=True)
        elif status in (413, 429) or status >= 500 or code == "unexpected_response":
            # A proxy's response says nothing about this worker.
            self.on_failure(time, slot, cause)
        elif code == "unknown_server" and slot.sent_at < lease.renewed_at:
            # It may have been registered since.
            self.end(time, slot, made_progress=False)
        elif code == "unknown_server" and time >= lease.renewed_at + lease.worker_timeout:
            # Only an offline worker expires, so any other was deleted on purpose.
            self._orders.append(Register(slot.kind))
        elif status in (401, 403) and self._may_retry_denial(time):
            self.on_failure(time, slot, cause)
        else:
            return False
        return True

    def _may_retry_denial(self, time: float) -> bool:
        self._denials, self._denied_since = self._denials + 1, min(self._denied_since, time)
        return self._denials < DENIALS_MIN or time < self._denied_since + DENIED_FOR_S

    def _reduce(self, slot: Slot) -> str | None:
        """Drops a part of a poll that was too large. Returns its name, if there was one."""
        if slot.has_output:
            self._offsets.clear()
            self._asked.clear()
            return "output"
        why = "the request that reported it was rejected"
        return "values" if sum(drop_value(entry.completion, why) for entry in slot.results) else None

    def end(self, time: float, slot: Slot, made_progress: bool) -> None:
        timeout = self._lease.worker_timeout
        has_waited = timeout > 0 and time - slot.sent_at >= min(PAUSE_MAX_S, timeout / 6)
        longer = min(max(slot.pause * 2, PAUSE_MIN_S), PAUSE_MAX_S)
        slot.state, slot.pause, slot.results = "idle", 0 if made_progress or has_waited else longer, []
