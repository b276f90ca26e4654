"""Runs each job in a child process, so that a crash or a kill ends only that job.

worker ──► supervisor ──► a child for each place
   └────── jobs, stops, reports and results ──┘

A job's output and progress are in memory that the worker shares with its child.
"""

import asyncio
import contextlib
import functools
import math
import multiprocessing.spawn
import os
import pickle
import signal
import socket
import sys
from collections.abc import Callable
from dataclasses import dataclass
from multiprocessing.connection import Connection

from ..._base.runtime import log, loop, now, resolve, wait_until
from ..._cluster import Cluster
from ..._context import defaults
from ..._context.attempt import SHUTDOWN
from ..._errors import FermataError
from ..handlers.execution import Execution, Executor
from ..options import Settings
from ..protocol import shutdown
from ..protocol.ledger import key_of
from .application import Application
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
from .shared_output import OUTPUT_BYTES, SharedOutput, create_file, map_file
from .supervisor import NOT_STARTED, Supervisor

# It holds any job, so that sending one never waits for the child.
BUFFER_BYTES = 256 * 1024
# How many children in a row may end without having got a job, once the worker has started.
FAILED_STARTS_MAX = 3
# The least time that a child gets for its `atexit` hooks, however short the grace period is.
EXIT_TIME_MIN_S = 10
SLOW_IMPORT_S = 60


@dataclass(eq=False)
class _Child:
    number: int
    jobs: Connection
    control: Connection
    output: SharedOutput
    failed_starts: int
    """Of the children before it in its place. -1 once it has got a job."""
    execution: Execution | None = None
    not_ready: NotReady | None = None
    is_killed: bool = False
    is_retired: bool = False


class Processes(Executor):
    def __init__(self, cluster: Cluster, settings: Settings) -> None:
        self._settings = settings
        self._setup = Setup(
            Application.of(settings, may_lack_tasks=cluster.is_fixture_client),
            sys.argv,
            os.getpid(),
            pickle.dumps(cluster),
            defaults.defaults(),
            settings.grace,
            settings.max_jobs_per_process,
            settings.max_memory_mib,
        )
        self._children: dict[int, _Child] = {}
        self._importing: set[_Child] = set()
        self._idle: dict[int, _Child] = {}
        self._busy: dict[Execution, _Child] = {}
        self._waiting: list[Execution] = []
        """Confirmed for a child that has ended since."""
        self._has_started = False
        self._is_draining = False
        self._changed: asyncio.Future[None] | None = None
        self._wake_worker: Callable[[], None] = lambda: None
        self.vacancies = self._vacancies

    def attach(self, wake: Callable[[], None]) -> None:
        self._wake_worker = wake

    def open(self) -> None:
        setup = pickle.dumps(self._setup)
        fds = create_file(len(setup)), create_file(SharedLease.BYTES)
        os.write(fds[0], setup)
        self._lease = SharedLease(map_file(os.dup(fds[1])))
        self._lease.renew()
        try:
            self._supervisor = Supervisor([*_child_command(), *map(str, fds)], fds)
        finally:
            for fd in fds:
                os.close(fd)
        loop().add_reader(self._supervisor.socket, self._on_exit)
        for _ in range(self._settings.max_jobs):
            self._add_child()

    async def wait_until_ready(self) -> None:
        if not await self._wait_for(lambda: not self._importing or self.failure, SLOW_IMPORT_S):
            log.warning(
                "the worker takes no jobs yet, because its processes are still importing the application"
            )
            await self._wait_for(lambda: not self._importing or self.failure, math.inf)
        if self.failure:
            raise FermataError(self.failure)
        self._has_started = True

    def start(self, executions: list[Execution]) -> None:
        self._waiting += executions
        self._dispatch()

    def kill(self, execution: Execution) -> None:
        if child := self._busy.get(execution):
            self._kill(child)
        elif execution in self._waiting:
            self._give_up(execution)

    def renew(self, usable_until: float, exit_at: float) -> None:
        self._lease.renew(usable_until, exit_at)

    def note_signal(self) -> None:
        for child in self._children.values():
            _send(child.control, Signalled())

    def drain(self) -> None:
        self._is_draining = True

    async def close(self) -> None:
        """Lets the children exit normally."""
        self._is_draining = True
        for child in self._children.values():
            self._kill(child) if child in self._importing else self._retire(child)
        await self._wait_for(lambda: not self._children, self._exit_time())
        loop().remove_reader(self._supervisor.socket)
        self._supervisor.close()
        for child in self._children.values():
            self._disconnect(child)

    def _exit_time(self) -> float:
        return max(self._settings.grace, EXIT_TIME_MIN_S)

    async def _wait_for(self, condition: Callable[[], object], seconds: float) -> bool:
        deadline = now() + seconds
        while not condition() and now() < deadline:
            self._changed = loop().create_future()
            await wait_until(self._changed, deadline)
        return bool(condition())

    def _notify(self) -> None:
        if self._changed:
            resolve(self._changed)
        self._wake_worker()

    def _vacancies(self) -> float:
        """How many jobs can begin now. While no child is missing, the cluster counts the places."""
        return len(self._idle) if self._importing else math.inf

    def _add_child(self, failed_starts: int = 0) -> None:
        (jobs, their_jobs), (control, their_control) = _connections(), _connections()
        output_fd = create_file(OUTPUT_BYTES)
        with their_jobs, their_control:
            number = self._supervisor.start([their_jobs.fileno(), their_control.fileno(), output_fd])
        child = _Child(number, jobs, control, SharedOutput(map_file(output_fd)), failed_starts)
        self._children[number] = child
        self._importing.add(child)
        loop().add_reader(jobs.fileno(), self._read, child)

    def _dispatch(self) -> None:
        while self._waiting and self._idle:
            # The child that ran last has the warmest caches and connections.
            self._give(self._waiting.pop(0), self._idle.popitem()[1])
        if self._waiting and not self._importing:
            if not self.failure:
                self._add_child()
            elif not self._busy:
                for execution in list(self._waiting):
                    self._give_up(execution)

    def _give(self, execution: Execution, child: _Child) -> None:
        self._busy[execution], child.execution, child.failed_starts = child, execution, -1
        child.output.reset()
        execution.attempt.output = child.output
        execution.attempt.on_stop.add(functools.partial(self._stop, execution))
        execution.attempt.on_decline_result.add(functools.partial(self._pass_decline_result, execution))
        _send(child.jobs, Start(execution.offer, execution.attempt.stop_reason))

    def _give_up(self, execution: Execution) -> None:
        self._waiting.remove(execution)
        execution.attempt.stop(SHUTDOWN)
        execution.result, execution.attempt.is_interrupted = {"code": 0}, True
        execution.end()

    def _stop(self, execution: Execution) -> None:
        if (child := self._busy.get(execution)) and (reason := execution.attempt.stop_reason):
            _send(child.control, Stop(key_of(execution.offer), reason))

    def _pass_decline_result(self, execution: Execution) -> None:
        if child := self._busy.get(execution):
            is_stored = bool(execution.attempt.is_decline_stored)
            _send(child.control, DeclineResult(key_of(execution.offer), is_stored))

    def _kill(self, child: _Child) -> None:
        self._idle.pop(child.number, None)
        if not child.is_killed:
            child.is_killed = True
            self._supervisor.kill(child.number)

    def _retire(self, child: _Child, spares_descendants: bool = True) -> None:
        """The child exits once its connections are closed."""
        if not child.is_retired:
            child.is_retired = True
            if spares_descendants:
                self._supervisor.spare_descendants(child.number)
            self._disconnect(child)

    def _kill_overdue(self, child: _Child) -> None:
        if child.number in self._children and not self._supervisor.is_closed():
            log.warning(
                "killing a process that has not exited; a thread that is no daemon may still run there"
            )
            self._kill(child)

    def _disconnect(self, child: _Child) -> None:
        self._idle.pop(child.number, None)
        if not child.jobs.closed:
            loop().remove_reader(child.jobs.fileno())
            child.jobs.close()
            child.control.close()

    def _read(self, child: _Child) -> None:
        try:
            message: ToWorker = child.jobs.recv()
        except (EOFError, OSError):
            # The supervisor reports how it has ended. One that has replaced its program still runs.
            return self._disconnect(child)
        execution = child.execution
        if isinstance(message, Ready):
            self._importing.discard(child)
            self._make_idle(child)
            self._notify()
        elif isinstance(message, NotReady):
            child.not_ready = message
            # A thread that its import has started could keep it from exiting.
            self._kill(child)
        elif execution and isinstance(message, Reported):
            execution.job.reported = message.reported
            execution.attempt.on_report()
        elif execution and isinstance(message, Waiting):
            execution.attempt.job_waits = message.job_waits
        elif execution and isinstance(message, Ended):
            self._on_ended(child, execution, message)

    def _make_idle(self, child: _Child) -> None:
        if not child.is_killed:
            self._idle[child.number] = child
            self._dispatch()

    def _on_ended(self, child: _Child, execution: Execution, ended: Ended) -> None:
        execution.result, execution.has_child_error = ended.result, ended.has_child_error
        # The kill of its commands may be why the handler has returned.
        execution.attempt.is_interrupted = ended.is_interrupted or child.is_killed
        if child.is_killed:
            # The job ends with the child's descendants.
            child.is_retired = True
            self._replace(child)
            return
        child.execution = None
        del self._busy[execution]
        _end(execution)
        if ended.reached_limit:
            job = execution.job
            log.info(
                "replacing a process after job %s of event %r: %s", job.id, job.event, ended.reached_limit
            )
        if ended.has_killed or ended.reached_limit:
            self._retire(child, spares_descendants=not ended.has_killed)
            loop().call_later(self._exit_time(), self._kill_overdue, child)
            self._replace(child)
        else:
            self._make_idle(child)

    def _on_exit(self) -> None:
        ended = self._supervisor.read_exit()
        if ended is None:
            shutdown.exit_now("the process that supervises its children has ended")
        child, code = self._children.pop(ended[0]), ended[1]
        while not child.jobs.closed and child.jobs.poll():
            self._read(child)
        self._disconnect(child)
        self._importing.discard(child)
        if execution := child.execution:
            del self._busy[execution]
            if not child.is_retired:
                self._fail(execution, code, child.is_killed or now() >= self._lease.exit_at())
            _end(execution)
        if not child.is_retired:
            self._note_failed_start(child, code)
            self._replace(child)
        self._notify()

    def _note_failed_start(self, child: _Child, code: int) -> None:
        is_last = child.failed_starts + 1 >= FAILED_STARTS_MAX or not self._has_started
        if child.failed_starts < 0 or self.failure or (child.is_killed and not child.not_ready):
            return
        cause, traceback = child.not_ready or (f"a new process {_result_of(code)[1]}", "")
        if traceback or not is_last:
            # Each line is an argument, because the log escapes the line breaks within one.
            lines = (traceback or cause).splitlines()
            log.error("\n".join(["%s"] * len(lines)), *lines)
        if is_last:
            self.failure = f"the worker's processes cannot start: {cause}"

    def _replace(self, child: _Child) -> None:
        if not self.failure and (self._waiting or not self._is_draining):
            self._add_child(child.failed_starts + 1)
        self._dispatch()

    def _fail(self, execution: Execution, code: int, was_stopped: bool) -> None:
        if was_stopped:
            code, description = 1, "the handler did not stop, so its process was killed"
            execution.attempt.is_interrupted = True
        else:
            code, how = _result_of(code)
            description = f"the handler's process {how}"
        execution.result = {"code": code, "description": description}
        log.error("job %s of event %r failed: %s", execution.job.id, execution.job.event, description)


def _child_command() -> list[str]:
    """The interpreter with this one's options, as multiprocessing would start it."""
    interpreter = map(os.fsdecode, multiprocessing.spawn.get_command_line()[:-3])
    unbuffered = ["-u"] if getattr(sys.__stdout__, "write_through", False) else []
    path = [os.path.abspath(it) for it in sys.path if isinstance(it, str)]
    code = f"import sys; sys.path[:] = {path!r}; from {__package__}.job_process import main"
    return [*interpreter, *unbuffered, "-c", f"{code}; main(*map(int, sys.argv[1:]))"]


def _connections() -> tuple[Connection, socket.socket]:
    ours, theirs = socket.socketpair()
    for end in (ours, theirs):
        end.setblocking(True)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER_BYTES)
    return Connection(ours.detach()), theirs


def _end(execution: Execution) -> None:
    """Saves the output, because the child's next job reuses the shared memory."""
    attempt = execution.attempt
    if attempt.output.end():
        attempt.buffer.copy_from(attempt.output)
    attempt.output = attempt.buffer
    execution.end()


def _send(connection: Connection, message: Start | ToChild) -> None:
    # If the child has ended, the supervisor says so next.
    with contextlib.suppress(OSError):
        connection.send(message)


def _result_of(code: int) -> tuple[int, str]:
    """A job's code, and how the process has ended. Its handler has not returned, so even 0 is a failure."""
    if code == NOT_STARTED:
        return 1, "could not be started"
    if code >= 0:
        return code or 1, f"exited with code {code}"
    name = {int(it): it.name for it in signal.Signals}.get(-code, f"signal {-code}")
    hint = ", perhaps for lack of memory" if -code == signal.SIGKILL else ""
    return 128 - code, f"was killed by {name}{hint}"
