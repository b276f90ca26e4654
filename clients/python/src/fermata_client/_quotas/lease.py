"""The callers' side of one permit: its tenant, its lender, its turn in this process, and its release."""

import asyncio
import functools
import math
import os

from .._base.options import Options
from .._base.runtime import Blocked, Caller, is_on_loop, loop, now, wait_until
from .._cluster import Cluster, declared
from .._config import QuotaKey
from .._context import origin
from .._context.lender import Lender
from .._context.lending import Borrower, is_refusal
from .._errors import ApiError, LeaseLost, QuotaTimeout, Unavailable
from .cost_source import CostSource
from .inherited_tenant import Relatives, resolved
from .outcome import WITHDRAWN, Outcome
from .permit_driver import UNRENEWED, PermitDriver
from .permit_machine import Settings
from .permit_requests import PermitRequests

# The work sees a loss after this share of the lease, and has the rest to stop.
USABLE_SHARE = 5 / 6
# How long a caller waits for a release, or for leaving the queue. Both go on in the background.
RELEASE_WAIT_S = 3
WITHDRAWAL_WAIT_S = 2


def _withdrawal_wait(error: BaseException) -> float:
    """Waiting for an unavailable cluster would only delay the error."""
    return 0 if isinstance(error, Unavailable) else WITHDRAWAL_WAIT_S


class Lease:
    """Callers' threads use the public attributes and the methods that are not coroutines."""

    def __init__(self, cluster: Cluster, options: Options, cost: CostSource) -> None:
        options = resolved(cluster, options)
        attempt = self._enclosing_attempt = origin.current().attempt
        borrower = Borrower(options.borrow, cluster.process_lenders)
        settings = Settings(options.lease, options.lease * USABLE_SHARE, cluster.config.fail_open)
        self.cluster = cluster
        self.deadline = options.deadline()
        self.requests = PermitRequests(options, cost, borrower, attempt.traceparent if attempt else None)
        self.driver = PermitDriver(cluster, self.requests, settings)
        self.is_released = False
        self._relatives = Relatives.around(cluster, options)
        self._as_lender: Lender | None = None
        self._has_given_up = False
        self._pid = os.getpid()
        self._acquiring: asyncio.Task[None] | None = None

    @property
    def id(self) -> str:
        return self.requests.id

    @property
    def options(self) -> Options:
        return self.requests.options

    @property
    def outcome(self) -> Outcome:
        return self.requests.outcome

    def is_inherited(self) -> bool:
        """Whether this is a forked child, and the permit its parent's."""
        return self._pid != os.getpid()

    def loss(self) -> str | None:
        """Why the work must stop, if it must. It reads the clock itself, because the loop may be starved."""
        driver = self.driver
        if self.is_inherited():
            return "it belongs to the parent process"
        if driver.loss is None and not self.is_released and now() >= driver.usable_until:
            driver.loss = UNRENEWED
        if driver.loss and self._enclosing_attempt:
            self._enclosing_attempt.has_lost_permit = True
        return driver.loss or ("it was released" if self.is_released else None)

    def lend(self) -> Lender:
        """Offers the slot to nested permits until the release."""

        def is_held() -> bool:
            return bool(self.driver.job) and self.loss() is None

        self._as_lender = Lender(
            self._quota_key(), self.id, is_held, self.driver.tenant(), self.options.borrow
        )
        return self._as_lender

    def _quota_key(self) -> QuotaKey:
        return self.cluster.config.quota_key(self.options.quota)

    def acquire(self) -> None:
        """Waits for the permit. Calling it again reports the vendor's refusal and waits for another turn."""
        try:
            if not self._acquire_directly():
                self.cluster.wait(self._acquire())
        except BaseException as error:
            self._has_given_up = True
            self.release(WITHDRAWN, wait=_withdrawal_wait(error))
            raise

    def _acquire_directly(self) -> bool:
        """Returns whether the caller's thread has got the permit without the loop."""
        return False

    async def aacquire(self) -> None:
        try:
            await self.cluster.arun(self._acquire())
        except BaseException as error:
            self._has_given_up = True
            await self.arelease(WITHDRAWN, wait=_withdrawal_wait(error))
            raise

    async def _acquire(self) -> None:
        cluster, quota = self.cluster, self.options.quota
        if self.driver.released:
            raise LeaseLost(f"permit {self.id} is not held: {self.loss()}")
        self._acquiring = asyncio.current_task()
        cluster.releases.add(self._close)
        try:
            if self._relatives:
                lookup, deadline = self._relatives.resolved, self._lookup_deadline()
                self.requests.options = await declared.with_quota(cluster, quota, lookup, deadline)
                self._relatives = None
            if (delay := self.outcome.retry_after) is not None:
                await self.driver.requeue(delay)
            await self._wait_for_slot()
        except QuotaTimeout as error:
            raise type(error)(f"quota {quota!r}: {error}", error.retry_after) from None
        except Unavailable as error:
            cluster.fail_open(quota, error)
            self.driver.fail_open()
        finally:
            self._acquiring = None

    async def _wait_for_slot(self) -> None:
        """Borrows from the innermost lender that the cluster accepts, or else waits for a slot of its own."""
        borrower = self.requests.borrower
        while borrower.choose_lender(self._quota_key()):
            try:
                return await self._wait_in_turn()
            except ApiError as error:
                if not is_refusal(error):
                    raise
            borrower.skip_lender(self.cluster.warn_once)
        await self._wait_in_turn()

    async def _wait_in_turn(self) -> None:
        options, requests = self.options, self.requests
        # Each lender's borrowers are a group, because the other waiters may be waiting for that lender.
        group = (options.tenant_name, options.priority or 0, requests.borrower.lender, requests.cost.group())
        turn = functools.partial(self.driver.acquire, self.deadline)
        wait = functools.partial(self.cluster.in_turn, options.quota, group, self.deadline, turn)
        await declared.with_quota(self.cluster, options.quota, wait, self._lookup_deadline())

    def _lookup_deadline(self) -> float:
        """A call that does not wait still has the whole unavailable timeout to find the leader."""
        return math.inf if self.options.timeout == 0 else self.deadline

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
        if self.driver.released and not self._is_failing_open():
            self.driver.released.add_done_callback(lambda _: loop().reply(caller))
        else:
            loop().reply(caller)

    def _is_failing_open(self) -> bool:
        return self.cluster.config.fail_open and self.cluster.sender.outage.is_confirmed()

    def _close(self) -> asyncio.Future[None]:
        if self.driver.released:
            return self.driver.released
        self.is_released = True
        self.cluster.releases.discard(self._close)
        if self._acquiring:
            self._acquiring.cancel()
        # A grant may have raced the caller's leaving. But an unreported refusal belongs to work that did run.
        return self.driver.release(is_used=not self._has_given_up or self.outcome.retry_after is not None)
