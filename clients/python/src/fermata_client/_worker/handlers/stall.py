"""Warns when handlers that wait for jobs fill the worker, so that those jobs may never start."""

import math
from collections.abc import Collection

from ..._base.runtime import log
from .execution import Execution

WARN_AFTER_S = 30


class Stall:
    def __init__(self, max_jobs: int) -> None:
        self._max_jobs = max_jobs
        self._since = math.inf
        self._has_warned = False

    def observe(self, running: Collection[Execution], time: float) -> None:
        if len(running) < self._max_jobs or not all(execution.attempt.job_waits for execution in running):
            self._since = math.inf
            return
        self._since = min(self._since, time)
        if time >= self._since + WARN_AFTER_S and not self._has_warned:
            self._has_warned = True
            log.warning(
                "every handler of this worker (max_jobs=%d) has waited for other jobs for %d s, and those "
                "may need this worker; use job.spawn() instead, whose parent waits without a worker",
                self._max_jobs,
                WARN_AFTER_S,
            )
