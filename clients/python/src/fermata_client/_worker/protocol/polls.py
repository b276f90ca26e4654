"""Sends a worker's polls, and keeps its lease."""

import asyncio
import enum
import math
import random
import time
from collections.abc import Callable

from ..._base.json import Json
from ..._base.runtime import log, now, spawn
from ..._errors import ApiError, FermataError
from ..._http.call import RESPONSE_TIMEOUT_S, Call, Failure, error_of, path
from ..._http.sender import Sender
from ..._quotas.lease import USABLE_SHARE
from ..handlers.values import encode_poll
from ..options import Settings
from .admission import Admission
from .ledger import Key, Ledger, key_of, references
from .live import Live
from .registration import register

WAIT_MAX_S = 10
PAUSE_MIN_S = 0.01
PAUSE_MAX_S = 1
WARN_AFTER_S = 5
EXIT_MARGIN_S = 1
# A report's response has the same updates, so a worker that gets jobs from it needs no long poll.
QUIET_S = 0.005
SLOW_REPORT_S = 0.25
# Another node may accept a key that is being replaced.
DENIALS_MAX = 5

# Applies a response, except for the attempts given. Returns whether it changed anything.
OnResponse = Callable[[Json, set[Key]], bool]


class PollKind(enum.Enum):
    LONG_POLL = enum.auto()
    REPORT = enum.auto()


class Polls:
    """At most one long poll and one report are in flight."""

    def __init__(
        self,
        sender: Sender,
        settings: Settings,
        worker_id: str,
        ledger: Ledger,
        admission: Admission,
        on_response: OnResponse,
        wake: Callable[[], None],
    ) -> None:
        self.worker_id = worker_id
        self.incarnation = time.time_ns() // 1000
        self.epoch = sender.epoch
        self.number = 0
        self.usable_until = math.inf
        """When handlers are told that the lease is ending."""
        self.exit_at = math.inf
        """When no handler may run any more, just before the lease ends."""
        self.is_draining = False
        self.is_busy = False
        self.is_on_standby = False
        self.error: Exception | None = None
        """Why the worker cannot go on."""
        self._sender, self._settings, self._ledger = sender, settings, ledger
        self._admission, self._on_response, self._wake = admission, on_response, wake
        self._live = Live(ledger)
        self._tasks: dict[PollKind, asyncio.Task[None]] = {}
        self._pauses = dict.fromkeys(PollKind, 0.0)
        self._long_poll_at = -math.inf
        self._renewed_at = -math.inf
        self._worker_timeout = 0.0
        self._reported_status = self._status()
        self._failing_since = math.inf
        self._has_warned = False
        self._denials = 0

    def send(self, may_report: bool) -> float:
        """Starts the polls that are due. Returns when to call it again, unless it wakes the worker first."""
        must_report = (may_report and self._ledger.has_reports()) or self._status() != self._reported_status
        if PollKind.REPORT not in self._tasks and (self._live.check_progress() or must_report):
            self._tasks[PollKind.REPORT] = spawn(self._poll(PollKind.REPORT))
            self._long_poll_at = now() + SLOW_REPORT_S
        if PollKind.LONG_POLL not in self._tasks and now() >= self._long_poll_at:
            self._tasks[PollKind.LONG_POLL] = spawn(self._poll(PollKind.LONG_POLL))
        long_poll_at = math.inf if PollKind.LONG_POLL in self._tasks else self._long_poll_at
        may_check = self._ledger.running and PollKind.REPORT not in self._tasks
        return min(long_poll_at, self._live.next_progress_check() if may_check else math.inf)

    def close(self) -> None:
        for task in self._tasks.values():
            task.cancel()

    def body(self, reports: Json) -> Json:
        self.number += 1
        holds = references(self._ledger.holds())
        body = {"incarnation": self.incarnation, "number": self.number, "holds": holds, **self._status()}
        return body | reports | self._live.fields(reports.get("completed", []))

    def _status(self) -> Json:
        """Whether the worker takes jobs, and what the cluster must do with them if it is lost."""
        status = {"draining": self.is_draining}
        if self.is_busy and not self.is_draining:
            status["busy"] = True
        if self._settings.requeue_interrupted:
            status["requeue"] = True
        return status

    def _reports(self) -> Json:
        can_begin = not (self.is_draining or self.is_busy) and now() < self.usable_until
        return self._ledger.reports(self._admission.next_jobs_width() if can_begin else 0)

    async def _poll(self, kind: PollKind) -> None:
        if pause := self._pauses[kind]:
            await asyncio.sleep(pause * random.uniform(0.5, 1))
        forgotten, began = set[Key](), now()
        self._ledger.watchers.append(forgotten)
        try:
            made_progress = await self._exchange(kind, forgotten)
        except Exception as error:
            self.error, made_progress = error, False
        self._ledger.watchers = [it for it in self._ledger.watchers if it is not forgotten]
        # The worker timeout is 0 until the first response.
        has_waited = self._worker_timeout > 0 and now() - began >= min(PAUSE_MAX_S, self._worker_timeout / 6)
        longer = min(max(pause * 2, PAUSE_MIN_S), PAUSE_MAX_S)
        self._pauses[kind] = 0 if made_progress or has_waited else longer
        del self._tasks[kind]
        self._wake()

    async def _exchange(self, kind: PollKind, forgotten: set[Key]) -> bool:
        """Returns whether it made progress, and raises what ends the worker."""
        is_report = kind is PollKind.REPORT
        interval = min(self._worker_timeout / 3, WAIT_MAX_S)
        # After a failure, the lease needs a quick renewal.
        wait = 0 if is_report or self._failing_since < math.inf else interval
        status_sent = self._status()
        body = self.body(self._reports() if is_report else {}) | {"wait_ms": round(wait * 1000)}
        call = Call("POST", path("servers", self.worker_id, "poll"), encode_poll(body), hold=wait)
        # The worker's jobs belong to this cluster, and not to one that replaces it.
        call.epoch, call.may_be_applied = self.epoch, True
        # A report waits for a commit.
        timeout_max = WAIT_MAX_S if is_report else RESPONSE_TIMEOUT_S
        call.response_timeout = min(timeout_max, max(interval, 0.5)) if interval else WAIT_MAX_S
        try:
            status, response = await self._sender.attempt(call, is_urgent=not wait)
        except (Failure, ApiError) as failure:
            return self._note_failure(failure)
        if status >= 300:
            return await self._on_rejection(error_of(status, response), body, call.sent_at)
        if not self._renew(response, call.sent_at):
            return False
        if response.get("standby") and not self.is_on_standby:
            log.warning("waiting until the previous worker %s has drained", self.worker_id)
        self.is_on_standby = bool(response.get("standby"))
        is_first_response = not interval
        has_recovered = self._failing_since < math.inf
        is_status_report = is_report and status_sent != self._reported_status
        if is_status_report:
            self._reported_status = status_sent
        self._failing_since, self._has_warned, self._denials = math.inf, False, 0
        self._live.note_success(body)
        has_changes = self._on_response(response, forgotten)
        # A pause after a poll that had only progress would delay the next completion.
        has_changes |= is_report and "progress" in body
        made_progress = has_changes or is_first_response or has_recovered or is_status_report
        if is_report and made_progress:
            has_jobs = response["launches"] or response["started"]
            self._long_poll_at = now() + (QUIET_S if has_jobs else 0)
        if follow := response.get("follow"):
            self._live.follow(follow)
            self._long_poll_at, made_progress = now(), True
        return made_progress

    def _renew(self, response: Json, sent_at: float) -> bool:
        """Returns false if the response is so late, as in a paused process, that no job may start."""
        lease = response["lease_ms"] / 1000
        usable_until = sent_at + lease * USABLE_SHARE
        if now() >= usable_until:
            return False
        if sent_at > self._renewed_at:
            self._renewed_at, self.usable_until = sent_at, usable_until
            self.exit_at = sent_at + lease - min(EXIT_MARGIN_S, lease / 24)
            self._worker_timeout = response["server_timeout_ms"] / 1000
        return True

    async def _on_rejection(self, error: FermataError, body: Json, sent_at: float) -> bool:
        if isinstance(error, ApiError) and self._reduce_poll(error, body):
            return True
        if not isinstance(error, ApiError) or error.status == 413 or error.status >= 500:
            return self._note_failure(error)
        if error.code == "unexpected_response":
            # A proxy's response says nothing about this worker.
            return self._note_failure(error)
        if error.code == "unknown_server" and sent_at < self._renewed_at:
            # It may have been registered since.
            return False
        # Only an offline worker expires, so any other was deleted on purpose.
        if error.code == "unknown_server" and now() >= self._renewed_at + self._worker_timeout:
            await register(self._sender, self._settings, self.worker_id)
            return False
        self._denials += 1
        if error.status in (401, 403) and self._denials < DENIALS_MAX:
            return self._note_failure(error)
        raise error

    def _reduce_poll(self, error: ApiError, body: Json) -> bool:
        """Drops what may have got a whole poll rejected. Returns false if there is nothing to drop."""
        keys = [key_of(result) for result in body.get("completed", ())]
        if error.status in (400, 413) and "output" in body:
            self._live.forget_follows()
            log.warning("repeating a poll without the output of its jobs: %s", error)
        elif error.status == 400 and sum(map(self._ledger.drop_cost, keys)):
            log.warning("reporting results without their costs: %s", error)
        elif error.status in (400, 413) and sum(map(self._ledger.drop_value, keys)):
            log.warning("reporting results without their values: %s", error)
        else:
            return False
        return True

    def _note_failure(self, cause: Exception) -> bool:
        self._live.note_failure()
        self._failing_since = min(self._failing_since, now())
        if now() >= self._failing_since + WARN_AFTER_S and not self._has_warned:
            self._has_warned = True
            log.warning("worker %s cannot reach the cluster, and keeps trying: %s", self.worker_id, cause)
        return False
