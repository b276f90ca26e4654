"""What the calls that a handler makes know of its job, and how the handler is told to stop."""

import asyncio
import functools
import math
import os
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, NoReturn, TypeVar

from .._base.runtime import Blocked, now
from .._errors import JobStopped
from .output import Output, OutputBuffer

T = TypeVar("T")

SHUTDOWN = "the worker is shutting down"
LEASE_ENDING = "the worker's lease could not be renewed in time"
TIME_LIMIT = "it exceeded its time limit"
STALE = "the attempt is no longer current"

# How often a handler that waits for its declined retry to be stored looks at the lease.
LEASE_CHECK_S = 0.05


class Attempt:
    def __init__(self, job: str) -> None:
        self.job = job
        self.traceparent: str | None = None
        self.usable_until: Callable[[], float] = lambda: math.inf
        """When the handler must stop unless the lease is renewed. A job in a unit test has no lease."""
        self.stop_reason: str | None = None
        self.has_newer_code = False
        """Whether code that is newer than this worker's may have submitted the job."""
        self.has_begun = self.has_ended = False
        self.is_interrupted = False
        """Whether the handler has learned of the stop. One that has not, and returns, has done its work."""
        self.has_lost_permit = False
        """The loss of a permit tells the handler to stop too, so its return proves nothing."""
        self.on_stop: set[Callable[[], object]] = set()
        self.on_report: Callable[[], object] = lambda: None
        self.pid: int | None = None
        """Of the process that runs the handler. A job in a unit test has none."""
        self.is_decline_stored: bool | None = None
        """Whether the cluster has stored that the job declines a retry. None until that is decided."""
        self.on_decline_result: set[Callable[[], object]] = set()
        self.job_waits = 0
        """How many of the handler's calls wait for a job to end."""
        self.on_job_wait: Callable[[], object] = lambda: None
        self.threads: set[Future[Any]] = set()
        """What an asyncio handler runs on other threads."""
        self.processes: set[asyncio.subprocess.Process] = set()
        """The processes that an asyncio handler waited for when it was cancelled."""
        self.has_subtasks = False
        self.subtask_error: BaseException | None = None
        """It fails the job, whether or not the handler awaits that task."""
        self.buffer = OutputBuffer()
        self.output: Output = self.buffer
        """The buffer, except while the handler runs in a child process."""

    def stop(self, reason: str) -> None:
        if self.stop_reason is None:
            self.stop_reason = reason
            for listener in list(self.on_stop):
                listener()

    def begin(self) -> None:
        """Precedes the call of the handler."""
        self.check()
        self.has_begun = True

    def end(self) -> None:
        """A pool's task that outlives the handler does not depend on the worker's lease."""
        self.has_ended, self.usable_until = True, lambda: math.inf
        self.output.close()

    def log(self, text: str) -> None:
        self.output.write(f"{text}\n".encode(errors="replace"))

    def count_job_wait(self, change: int) -> None:
        self.job_waits += change
        self.on_job_wait()

    def check(self) -> None:
        # After a pause of the process, the handler may run before the background loop does.
        if reason := self.stop_reason or self._lease_end():
            self._interrupt(reason)

    def _lease_end(self) -> str | None:
        return LEASE_ENDING if now() >= self.usable_until() else None

    def _interrupt(self, reason: str) -> NoReturn:
        self.is_interrupted = True
        raise JobStopped(f"job {self.job} must stop: {reason}")

    def set_decline_result(self, is_stored: bool) -> None:
        if self.is_decline_stored is None:
            self.is_decline_stored = is_stored
            for listener in list(self.on_decline_result):
                listener()

    def wait_for_decline(self) -> None:
        """Blocks until the cluster has stored the declined retry, and raises if it cannot.

        A stop does not end the wait, because a handler may decline a retry during its cleanup.
        """
        if self.pid is None or self.is_decline_stored:
            return
        if self.pid != os.getpid():
            raise RuntimeError("a forked process cannot decline a retry; do so in the handler's own process")
        waiter = Blocked()
        wake = functools.partial(waiter.complete, None, None)
        self.on_decline_result.add(wake)
        try:
            while self.is_decline_stored is None:
                if reason := "its handler has returned" if self.has_ended else self._lease_end():
                    self._interrupt(reason)
                waiter.result(LEASE_CHECK_S)
        finally:
            self.on_decline_result.discard(wake)
        if not self.is_decline_stored:
            self._interrupt(self.stop_reason or STALE)

    async def interruptible(self, wait: Coroutine[Any, Any, T]) -> T:
        """Ends a wait on the background loop at a stop, because a blocked thread cannot call `check`."""
        task = asyncio.current_task()
        assert task
        self.on_stop.add(task.cancel)
        try:
            self.check()
            return await wait
        except asyncio.CancelledError:
            self.check()
            raise
        finally:
            self.on_stop.discard(task.cancel)
            wait.close()
