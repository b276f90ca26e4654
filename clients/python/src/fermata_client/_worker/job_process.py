"""A child process that runs one job at a time.

The handler runs on a new thread, so it inherits no thread-local connection. The main thread listens to the
worker.
"""

import atexit
import contextlib
import contextvars
import faulthandler
import logging
import math
import mmap
import os
import signal
import sys
import threading
from multiprocessing.connection import Connection
from typing import NamedTuple

from .. import _cluster
from .._call import Json
from .._cluster import Cluster
from .._runtime import loop, now
from . import descendants, inherited, signals
from .children import WINDOW_S, ChildProcesses
from .fork_server import flush_output
from .handlers import Execution, Handlers, Threads
from .shared_output import SharedOutput, map_file


class Start(NamedTuple):
    offer: Json
    stop_reason: str | None


class Stop(NamedTuple):
    reason: str


class Signalled(NamedTuple):
    """A child has a session of its own, so it gets no SIGHUP from the worker's terminal."""


class DeclineResult(NamedTuple):
    is_stored: bool


class Reported(NamedTuple):
    """Sent at once, because a crash must not lose a cost, and a declined retry waits for its result."""

    reported: Json


class Waiting(NamedTuple):
    job_waits: int


class Ended(NamedTuple):
    result: Json
    is_interrupted: bool
    has_child_error: bool
    must_be_killed: bool
    """The job has failed or was told to stop, and processes that it may have started still run."""


class SharedLease:
    """The times of the worker's lease, which a child can read while the worker is suspended."""

    def __init__(self) -> None:
        self._times = memoryview(mmap.mmap(-1, 16)).cast("d")
        self.renew(math.inf, math.inf)

    def renew(self, usable_until: float, exit_at: float) -> None:
        self._times[0], self._times[1] = usable_until, exit_at

    def usable_until(self) -> float:
        return self._times[0]

    def exit_at(self) -> float:
        return self._times[1]


class JobProcess:
    def __init__(
        self, connection: Connection, output_fd: int, handlers: Handlers, cluster: Cluster, lease: SharedLease
    ) -> None:
        self._connection, self._cluster, self._lease = connection, cluster, lease
        self._memory = map_file(output_fd)
        self._threads = Threads(handlers, contextvars.copy_context())
        self._child_processes = ChildProcesses()
        self._execution: Execution | None = None
        self._pid = os.getpid()
        self._sending = threading.Lock()

    def run(self) -> None:
        descendants.mark()
        if not faulthandler.is_enabled():
            faulthandler.enable(2)
        # Otherwise every child would draw the same numbers.
        if numpy_random := sys.modules.get("numpy.random"):
            numpy_random.seed()
        atexit.register(logging.shutdown)
        inherited.restart_threads()
        atexit.register(_cluster.close_all_at_exit)
        # The worker decides what a signal to all processes means.
        with signals.listening(lambda: None):
            with contextlib.suppress(EOFError, OSError):
                self._listen()
            if execution := self._execution:
                # Its handler could take the end of its commands for the end of its work.
                execution.attempt.is_interrupted = True
                descendants.end(self._pid)
                descendants.send(signal.SIGKILL, -self._pid)
            atexit._run_exitfuncs()

    def _listen(self) -> None:
        """Returns if a job still runs at the end of the lease, and raises once the worker has gone."""
        while True:
            while self._execution and not self._connection.poll(min(WINDOW_S, self._lease.exit_at() - now())):
                self._child_processes.observe()
                if self._execution and now() >= self._lease.exit_at():
                    return
            message = self._connection.recv()
            if isinstance(message, Start):
                self._start(message)
            elif isinstance(message, Signalled):
                signals.leave_closed_terminal()
            elif (execution := self._execution) and isinstance(message, Stop):
                loop().post(execution.attempt.stop, message.reason)
            elif execution:
                loop().post(execution.attempt.set_decline_result, message.is_stored)

    def _start(self, start: Start) -> None:
        execution = Execution.of(start.offer, self._cluster, self._lease.usable_until, self._on_end)
        execution.attempt.stop_reason = start.stop_reason
        execution.attempt.output = SharedOutput(self._memory)
        execution.attempt.on_report = lambda: self._send(execution, Reported(execution.job.reported))
        execution.attempt.on_job_wait = lambda: self._send(execution, Waiting(execution.attempt.job_waits))
        self._execution = execution
        self._child_processes.reset()
        self._threads.start([execution])

    def _on_end(self, execution: Execution) -> None:
        attempt, result = execution.attempt, execution.result
        has_child_error = bool(result["code"]) and (
            execution.has_child_error or self._child_processes.has_one_just_ended()
        )
        is_cut_short = attempt.stop_reason or attempt.is_interrupted or result["code"]
        must_be_killed = bool(is_cut_short and descendants.find(self._pid))
        # An alarm that the handler has left would end the next job.
        signal.alarm(0)
        if must_be_killed:
            _cluster.close_all_at_exit()
        flush_output()
        self._send(execution, Ended(result, attempt.is_interrupted, has_child_error, must_be_killed))

    def _send(self, execution: Execution, message: Reported | Waiting | Ended) -> None:
        # A forked child is no worker, and a thread may outlive its job.
        if self._pid == os.getpid():
            with self._sending, contextlib.suppress(OSError):
                if execution is self._execution:
                    if isinstance(message, Ended):
                        self._execution = None
                    self._connection.send(message)
