"""What the calls that a handler makes know of its job, and how the handler is told to stop."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from ._errors import JobStopped
from ._output import Output, OutputBuffer
from ._runtime import now

T = TypeVar("T")

SHUTDOWN = "the worker is shutting down"
LEASE_ENDING = "the worker's lease could not be renewed in time"


class Attempt:
    def __init__(self, job: str) -> None:
        self.job = job
        self.traceparent: str | None = None
        self.usable_until: Callable[[], float] = lambda: math.inf
        """When the handler must stop unless the lease is renewed. A job in a unit test has no lease."""
        self.stop_reason: str | None = None
        self.has_ended = False
        self.is_interrupted = False
        """Whether the handler has learned of the stop. One that has not, and returns, has done its work."""
        self.on_stop: set[Callable[[], object]] = set()
        self.on_report: Callable[[], object] = lambda: None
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
        reason = self.stop_reason or (LEASE_ENDING if now() >= self.usable_until() else None)
        if reason:
            self.is_interrupted = True
            raise JobStopped(f"job {self.job} must stop: {reason}")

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
