"""The permit of a synchronous caller, whose own thread submits and completes it if no other call is open."""

from .._base import costs
from .._base.json import present
from .._base.runtime import is_on_loop, now
from .._context.lending import open_blocks
from .._http.call import path
from .completion import follow_up
from .lease import RELEASE_WAIT_S, Lease

# After a later response, as in a process that was paused, the loop checks that enough of the lease is left.
FRESH_S = 0.25


class DirectLease(Lease):
    def _acquire_directly(self) -> bool:
        cluster = self.cluster
        if not cluster.may_bypass_loop(self.options.quota) or open_blocks():
            return False
        self._as_borrower.borrow_from_process()
        call = self._submission = self._submission_call(costs.checked(self.options.cost), may_queue=True)
        cluster.releases.add(self._close)
        if not (exchange := cluster.sender.send_directly(call)):
            # Whether it may queue depends on its turn.
            self._submission = None
            return False
        job = (exchange.wait() or {}).get("body") or {}
        is_fresh = now() < call.sent_at + FRESH_S
        if job.get("state") != "active" or job.get("cancel") or not is_fresh or self._closing:
            return False
        call.exchange, self._is_accepted = None, True
        self._note_start(job)
        self._extend(call.sent_at)
        cluster.new_leases.add(self._adopt)
        return True

    def _adopt(self) -> None:
        if self._attempt and not self._closing:
            self._keep()

    def release(self, failure: str | None = None, wait: float = RELEASE_WAIT_S) -> None:
        try:
            is_released = self._release_directly(failure)
        except BaseException:
            self.start_release(failure)
            raise
        if not is_released:
            super().release(failure, wait)

    def _release_directly(self, failure: str | None) -> bool:
        cluster, submission = self.cluster, self._submission
        has_report = self.retry_after is not None or self.outcome.readings
        if has_report or not submission or self.is_released or self.is_inherited() or is_on_loop():
            return False
        if not (cluster.may_bypass_loop(self.options.quota) and cluster.new_leases.withdraw(self._adopt)):
            return False
        self.outcome.fail(failure)
        report = present(attempt=self._attempt, cost=self.settled or None) | self.outcome.report(None)
        call = follow_up(submission, path("jobs", self.id, "completed"), report, self.options.lease)
        if not (exchange := cluster.sender.send_directly(call)):
            return False
        if (exchange.wait() or {}).get("status") != 200:
            self._sent_completion = call
            return False
        self.is_released = True
        cluster.releases.discard(self._close)
        if self._as_lender:
            self._as_lender.end()
        return True
