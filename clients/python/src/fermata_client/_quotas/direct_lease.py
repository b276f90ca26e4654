"""The permit of a synchronous caller, whose own thread submits and completes it if no other call is open.

That thread handles only an immediate grant and a plain release, and never touches the state machine.
For anything else, the loop first tells the machine what has happened so far.
"""

import asyncio
import math

from .._base.runtime import is_on_loop, now
from .._context.lending import open_blocks
from .lease import RELEASE_WAIT_S, USABLE_SHARE, Lease
from .permit_machine import queue_timeout_s

# After a later response, as in a process that was paused, the loop checks that enough of the lease is left.
FRESH_S = 0.25


class DirectLease(Lease):
    _is_adopted = False

    def _acquire_directly(self) -> bool:
        cluster, requests, driver = self.cluster, self.requests, self.driver
        if not cluster.may_bypass_loop(requests.options.quota) or open_blocks():
            return False
        requests.borrower.borrow_from_process()
        call = requests.new_submission(queue_timeout_s(now(), self.deadline))
        cluster.releases.add(self._close)
        if not (exchange := cluster.sender.send_directly(call)):
            return False
        job = (exchange.wait() or {}).get("body") or {}
        is_fresh = now() < call.sent_at + FRESH_S
        if job.get("state") != "active" or job.get("cancel") or not is_fresh or driver.released:
            return False
        usable = math.inf if cluster.config.fail_open else requests.options.lease * USABLE_SHARE
        call.exchange, driver.usable_until, driver.job = None, call.sent_at + usable, job
        cluster.new_leases.add(self._adopt)
        return True

    def _adopt(self) -> None:
        if not self._is_adopted:
            self._is_adopted = True
            self.driver.adopt(self.deadline)

    async def _acquire(self) -> None:
        self._adopt()
        await super()._acquire()

    def _close(self) -> asyncio.Future[None]:
        self._adopt()
        return super()._close()

    def release(self, failure: str | None = None, wait: float = RELEASE_WAIT_S) -> None:
        try:
            is_released = self._release_directly(failure)
        except BaseException:
            self.start_release(failure)
            raise
        if not is_released:
            super().release(failure, wait)

    def _release_directly(self, failure: str | None) -> bool:
        cluster, requests = self.cluster, self.requests
        is_throttled = requests.outcome.retry_after is not None
        if is_throttled or self._is_adopted or self.is_released or self.is_inherited() or is_on_loop():
            return False
        if not (cluster.may_bypass_loop(requests.options.quota) and cluster.new_leases.withdraw(self._adopt)):
            return False
        requests.outcome.fail(failure)
        call = requests.completion(self.driver.job["attempt"], requests.options.lease)
        if not (exchange := cluster.sender.send_directly(call)):
            return False
        result = exchange.wait() or {}
        if result.get("status") != 200:
            requests.sent_completion = call
            return False
        self.is_released = True
        cluster.releases.discard(self._close)
        if self._as_lender:
            self._as_lender.end()
        self.driver.log_warnings(result["body"])
        return True
