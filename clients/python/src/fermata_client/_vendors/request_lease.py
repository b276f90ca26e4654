"""The permit of a limited HTTP request, whose release can also be caused or delayed by a timer."""

import asyncio
from collections.abc import Callable

from .._base.options import Options
from .._base.runtime import log, loop
from .._errors import ApiError
from .._quotas.lease import RELEASE_WAIT_S, Lease
from .._quotas.outcome import WITHDRAWN
from . import aliases
from .limiter import Limiter
from .metered_cost import MeteredCost, PresetCost
from .sdk_retries import SdkAttempt


class RequestLease(Lease):
    def __init__(
        self, limiter: Limiter, options: Options, estimate: PresetCost, sdk_attempt: SdkAttempt | None
    ) -> None:
        self.cost = MeteredCost(options.quota, estimate, limiter.cluster.warn_once)
        super().__init__(limiter.cluster, options, self.cost)
        self._sdk_retries = limiter.sdk_retries
        self._sdk_attempt = sdk_attempt
        self._retry_wait: float | None = None
        self._hold_timer: asyncio.TimerHandle | None = None
        self._end_trial: Callable[[], None] | None = None
        """Set if this is the trial call of the model's name."""

    def expect_sdk_retry(self, retry_after: float = 0) -> None:
        """Delays the release of a failed attempt until it is known whether the SDK retries it."""
        # The cluster must learn of a backoff at once.
        if not self._sdk_attempt or (self.outcome.retry_after is not None and self.outcome.shares_backoff):
            return
        wait = self._sdk_retries.retry_wait(self._sdk_attempt, retry_after)
        # The wrapper's next call must not time out waiting for this slot.
        if wait and (self.options.timeout is None or wait < self.options.timeout):
            self._retry_wait = wait

    def start_release(self, failure: str | None = None) -> bool:
        if not self._retry_wait or failure == WITHDRAWN or self.is_released or self.is_inherited():
            return super().start_release(failure)
        self.outcome.fail(failure)
        self.is_released = True
        loop().post(self._sdk_retries.hold, self._sdk_attempt, self._retry_wait, self._close_failed)
        return False

    def _close_failed(self, is_retried: bool) -> asyncio.Future[None]:
        if is_retried:
            self.outcome.failed_status, self.outcome.failure = None, WITHDRAWN
        return self._close()

    async def _acquire(self) -> None:
        is_first_turn = not self.id
        if self._sdk_attempt and is_first_turn:
            release = self._sdk_retries.release_previous(self._sdk_attempt)
            if release and not self._is_failing_open():
                await asyncio.wait([release], timeout=RELEASE_WAIT_S)
        untried = self.cost.estimate.untried
        if untried and not self.driver.released and (end_trial := aliases.start_trial(untried)):
            self._end_trial, self.cost.estimate.unpriced = end_trial, None
        try:
            await super()._acquire()
        except ApiError as error:
            if error.code != "no_price" or not untried:
                raise
            await aliases.await_trial(untried, self.deadline)
            raise aliases.TrialEnded from None

    def _close(self) -> asyncio.Future[None]:
        if self._end_trial:
            self._end_trial()
            self._end_trial = None
        if self._hold_timer:
            self._hold_timer.cancel()
        return super()._close()

    def limit_hold(self, seconds: float) -> None:
        """Releases the permit of a response that stays open."""

        def start() -> None:
            if self.driver.job and not self.driver.released:
                self._hold_timer = loop().call_later(seconds, self._end_hold, seconds)

        loop().post(start)

    def _end_hold(self, seconds: float) -> None:
        if not self.is_released:
            self.driver.loss = f"its response was left open for {seconds:g} s, which is max_hold"
            log.warning("releasing permit %s: %s", self.id, self.driver.loss)
        self._close()
