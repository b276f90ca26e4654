"""A worker's child: a new interpreter that imports the application, and then runs one job at a time.

Handlers run on the main thread. Another thread listens for stops, and watches the lease.
"""

import contextlib
import contextvars
import faulthandler
import math
import os
import pickle
import resource
import signal
import sys
import threading
import traceback
from multiprocessing.connection import Connection
from typing import NoReturn

from ... import _cluster
from ..._base import importing
from ..._base.runtime import loop, now
from ..._context import origin, propagation
from ..._context.attempt import Attempt
from .. import signals, takeover
from ..handlers import descendants
from ..handlers.child_processes import WINDOW_S, ChildProcesses
from ..handlers.errors import one_line
from ..handlers.execution import Execution, Handlers, call_handler
from ..protocol.ledger import key_of
from .application import NotFound
from .interruption import Interrupter
from .messages import (
    DeclineResult,
    Ended,
    NotReady,
    Ready,
    Reported,
    Setup,
    SharedLease,
    Signalled,
    Start,
    Stop,
    ToChild,
    ToWorker,
    Waiting,
)
from .shared_output import SharedOutput, map_file
from .supervisor import DRAIN_SIGNALS

_MIB_PER_MAXRSS = 2**-20 if sys.platform == "darwin" else 2**-10

# It stays open until the interpreter has ended.
_signal_handlers = contextlib.ExitStack()


def main(setup_fd: int, lease_fd: int, jobs_fd: int, control_fd: int, output_fd: int) -> None:
    _ignore_drain_signals()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, DRAIN_SIGNALS)
    if not faulthandler.is_enabled():
        faulthandler.enable(2)
    for fd in (jobs_fd, control_fd):
        os.set_inheritable(fd, False)
    setup: Setup = pickle.loads(map_file(setup_fd))
    sys.argv[:] = setup.argv
    descendants.continue_marks(setup.worker_pid)
    descendants.mark()
    lease, output = SharedLease(map_file(lease_fd)), map_file(output_fd)
    JobProcess(setup, lease, Connection(jobs_fd), Connection(control_fd), output).run()


def _ignore_drain_signals() -> None:
    """The worker decides what a signal to all processes means."""
    _signal_handlers.enter_context(signals.listening(lambda: None))


class JobProcess:
    def __init__(
        self, setup: Setup, lease: SharedLease, jobs: Connection, control: Connection, output: memoryview
    ) -> None:
        self._setup, self._lease, self._output = setup, lease, output
        self._jobs, self._control = jobs, control
        self._pid = os.getpid()
        self._is_ready = False
        self._child_processes = ChildProcesses()
        self._lock = threading.Lock()
        self._execution: Execution | None = None
        self._stop: Stop | None = None
        """The last one, whose job may have yet to arrive."""
        self._interrupt_at = math.inf
        self._jobs_run = 0

    def run(self) -> None:
        importing.pid, takeover.serve = self._pid, self._serve
        try:
            self._setup.application.import_main()
            self._serve()
        except BaseException as error:
            if self._is_ready or self._pid != os.getpid():
                raise
            self._fail_import(error)

    def _fail_import(self, error: BaseException) -> NoReturn:
        cause = one_line(error)
        if not isinstance(error, NotFound):
            cause = f"importing the application raised {type(error).__name__}: {cause}"
        self._jobs.send(NotReady(cause, "" if isinstance(error, NotFound) else traceback.format_exc()))
        sys.exit(1)

    def _serve(self) -> NoReturn:
        """Ends the import, which may be the caller if the script has no guard."""
        found = self._setup.application.find_handlers(takeover.built)
        self._cluster = pickle.loads(self._setup.client)
        importing.pid = None
        # The application may have set handlers of its own.
        _ignore_drain_signals()
        propagation.install()
        self._interrupter = Interrupter()
        handlers = {event: self._interrupter.around(handler) for event, handler in found.items()}
        threading.Thread(target=self._listen, name="fermata-stops", daemon=True).start()
        _flush_output()
        self._is_ready = True
        with contextlib.suppress(EOFError, ConnectionError):
            self._jobs.send(Ready())
            self._run_jobs(handlers)
        sys.exit(0)

    def _run_jobs(self, handlers: Handlers) -> NoReturn:
        """Raises once the worker has closed the connection."""
        origin.variable.set(origin.Origin(None, defaults=self._setup.defaults))
        while True:
            contextvars.copy_context().run(call_handler, handlers, self._begin(self._jobs.recv()))

    def _begin(self, start: Start) -> Execution:
        execution = Execution.of(start.offer, self._cluster, self._lease.usable_until, self._on_end)
        attempt = execution.attempt
        attempt.output = SharedOutput(self._output)
        attempt.on_report = lambda: self._send(execution, Reported(execution.job.reported))
        attempt.on_job_wait = lambda: self._send(execution, Waiting(attempt.job_waits))
        self._child_processes.reset()
        with self._lock:
            early = self._stop.reason if self._stop and self._stop.key == key_of(start.offer) else None
            attempt.stop_reason = start.stop_reason or early
            self._execution, self._interrupt_at = execution, math.inf
        return execution

    def _on_end(self, execution: Execution) -> None:
        # An alarm that the handler has left would end the next job.
        signal.alarm(0)
        attempt, result = execution.attempt, execution.result
        has_child_error = bool(result["code"]) and (
            execution.has_child_error or self._child_processes.has_one_just_ended()
        )
        is_cut_short = attempt.stop_reason or attempt.is_interrupted or result["code"]
        has_killed = bool(is_cut_short and descendants.find(self._pid))
        if has_killed:
            descendants.end(self._pid)
            _cluster.close_all_at_exit()
        _flush_output()
        self._jobs_run += 1
        limit = self._reached_limit()
        self._send(execution, Ended(result, attempt.is_interrupted, has_child_error, has_killed, limit))

    def _reached_limit(self) -> str | None:
        if self._setup.memory_mib_max < math.inf:
            mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * _MIB_PER_MAXRSS
            if mib > self._setup.memory_mib_max:
                return f"it has used {mib:.0f} MiB"
        return f"it has run {self._jobs_run} jobs" if self._jobs_run >= self._setup.jobs_max else None

    def _send(self, execution: Execution, message: ToWorker) -> None:
        # A forked child is no worker, and a thread may outlive its job.
        if self._pid == os.getpid():
            with self._lock, contextlib.suppress(OSError):
                if execution is self._execution:
                    if isinstance(message, Ended):
                        self._execution = None
                    self._jobs.send(message)

    def _listen(self) -> None:
        """Ends the process if a job still runs when the worker has gone, or at the end of its lease."""
        with contextlib.suppress(EOFError, OSError):
            while not (self._execution and now() >= self._lease.exit_at()):
                due = min(self._lease.exit_at(), self._interrupt_at) if self._execution else math.inf
                if self._control.poll(min(WINDOW_S, due - now())):
                    self._on_message(self._control.recv())
                self._watch_job()
        if execution := self._execution:
            # Its handler could take the end of its commands for the end of its work.
            execution.attempt.is_interrupted = True
            descendants.end(self._pid)
            descendants.send(signal.SIGKILL, -self._pid)

    def _on_message(self, message: ToChild) -> None:
        if isinstance(message, Signalled):
            return signals.leave_closed_terminal()
        with self._lock:
            attempt = self._attempt_of(message)
            if isinstance(message, Stop):
                self._stop = message
                self._interrupt_at = now() + self._setup.grace / 2 if attempt else math.inf
        if attempt and isinstance(message, Stop):
            loop().post(attempt.stop, message.reason)
        elif attempt and isinstance(message, DeclineResult):
            loop().post(attempt.set_decline_result, message.is_stored)

    def _attempt_of(self, message: Stop | DeclineResult) -> Attempt | None:
        execution = self._execution
        return execution.attempt if execution and key_of(execution.offer) == message.key else None

    def _watch_job(self) -> None:
        with self._lock:
            if not (execution := self._execution):
                return
            self._child_processes.observe()
            if execution.attempt.is_interrupted:
                self._interrupt_at = math.inf
            elif now() >= self._interrupt_at:
                self._interrupt_at = now() + self._interrupter.interrupt(execution.attempt)


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        # The application may have closed or removed it.
        with contextlib.suppress(Exception):
            stream.flush()
