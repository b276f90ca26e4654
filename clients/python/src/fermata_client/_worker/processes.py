"""Runs each job in a child process, so that a crash or a kill ends only that job.

worker ──► fork server ──► a child for each place
   └────── jobs, stops, reports and results ──┘

A job's output and progress are in memory that the worker shares with its child.
"""

import asyncio
import contextlib
import functools
import signal
from dataclasses import dataclass
from multiprocessing.connection import Connection

from .._call import Json
from .._cluster import Cluster
from .._runtime import log, loop, now, resolve, wait_until
from . import shutdown
from .fork_server import NOT_STARTED, ForkServer
from .handlers import Execution, Executor, Handlers
from .job_process import (
    DeclineResult,
    Ended,
    JobProcess,
    Reported,
    SharedLease,
    Signalled,
    Start,
    Stop,
    Waiting,
)
from .options import Settings
from .shared_output import SharedOutput, create_file, map_file


@dataclass
class _Child:
    number: int
    connection: Connection
    output: SharedOutput
    execution: Execution | None = None
    has_result: bool = False
    is_killed: bool = False


class Processes(Executor):
    # Waking a process takes longer than waking a thread.
    linger_s = 0.005

    def __init__(self, handlers: Handlers, cluster: Cluster, settings: Settings) -> None:
        self._settings = settings
        lease = self._lease = SharedLease()
        self._server = ForkServer(
            lambda connection, output_fd: JobProcess(connection, output_fd, handlers, cluster, lease).run()
        )
        self._children: dict[int, _Child] = {}
        self._idle: dict[int, _Child] = {}
        self._busy: dict[Execution, _Child] = {}
        self._all_ended: asyncio.Future[None] | None = None

    def open(self) -> None:
        loop().add_reader(self._server.socket, self._on_exit)
        for _ in range(self._settings.max_jobs):
            self._add_child()

    def start(self, executions: list[Execution]) -> None:
        for execution in executions:
            if not self._idle:
                self._add_child()
            # The child that ran last has the warmest caches and connections.
            child = self._busy[execution] = self._idle.popitem()[1]
            child.execution = execution
            child.output.reset()
            execution.attempt.output = child.output
            execution.attempt.on_stop.add(functools.partial(self._stop, execution))
            execution.attempt.on_decline_result.add(functools.partial(self._pass_decline_result, execution))
            _send(child, Start(execution.offer, execution.attempt.stop_reason))

    def kill(self, execution: Execution) -> bool:
        if child := self._busy.get(execution):
            self._kill(child)
        return True

    def renew(self, usable_until: float, exit_at: float) -> None:
        self._lease.renew(usable_until, exit_at)

    def note_signal(self) -> None:
        for child in self._children.values():
            _send(child, Signalled())

    async def close(self) -> None:
        """Gives the children the grace period to exit."""
        self._all_ended = loop().create_future()
        self._server.spare_descendants()
        for child in self._children.values():
            self._disconnect(child)
        if self._children:
            await wait_until(self._all_ended, now() + self._settings.grace)
        loop().remove_reader(self._server.socket)
        self._server.close()

    def _add_child(self) -> None:
        output_fd = create_file()
        number, connection = self._server.start(output_fd)
        child = _Child(number, connection, SharedOutput(map_file(output_fd)))
        self._children[child.number] = self._idle[child.number] = child
        loop().add_reader(child.connection.fileno(), self._read, child)

    def _stop(self, execution: Execution) -> None:
        if (child := self._busy.get(execution)) and (reason := execution.attempt.stop_reason):
            _send(child, Stop(reason))

    def _pass_decline_result(self, execution: Execution) -> None:
        if child := self._busy.get(execution):
            _send(child, DeclineResult(bool(execution.attempt.is_decline_stored)))

    def _kill(self, child: _Child) -> None:
        self._idle.pop(child.number, None)
        if not child.is_killed:
            child.is_killed = True
            self._server.kill(child.number)

    def _disconnect(self, child: _Child) -> None:
        self._idle.pop(child.number, None)
        if not child.connection.closed:
            loop().remove_reader(child.connection.fileno())
            child.connection.close()

    def _read(self, child: _Child) -> None:
        try:
            message: Reported | Waiting | Ended = child.connection.recv()
        except (EOFError, OSError):
            # The fork server reports how it has ended. One that has replaced its program still runs.
            return self._disconnect(child)
        execution = child.execution
        assert execution
        if isinstance(message, Reported):
            execution.job.reported = message.reported
            execution.attempt.on_report()
            return
        if isinstance(message, Waiting):
            execution.attempt.job_waits = message.job_waits
            return
        execution.result, execution.attempt.is_interrupted, execution.has_child_error, must_be_killed = (
            message
        )
        # The kill of its commands may be why the handler has returned.
        execution.attempt.is_interrupted |= child.is_killed
        if must_be_killed or child.is_killed:
            child.has_result = True
            self._kill(child)
        else:
            child.execution = None
            self._idle[child.number] = self._busy.pop(execution)
            _end(execution)

    def _on_exit(self) -> None:
        ended = self._server.read_exit()
        if ended is None:
            shutdown.exit_now("the process that forks its children has ended")
        child = self._children.pop(ended[0])
        while not child.connection.closed and child.connection.poll():
            self._read(child)
        self._disconnect(child)
        if execution := child.execution:
            del self._busy[execution]
            if not child.has_result:
                self._fail(execution, ended[1], child.is_killed or now() >= self._lease.exit_at())
            _end(execution)
        if self._all_ended and not self._children:
            resolve(self._all_ended)

    def _fail(self, execution: Execution, code: int, was_stopped: bool) -> None:
        if was_stopped:
            execution.result = {
                "code": 1,
                "description": "the handler did not stop, so its process was killed",
            }
            execution.attempt.is_interrupted = True
        else:
            execution.result = _result_of(code)
            # A new child does not yet ignore the signals that drain its worker.
            execution.has_child_error = -code in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
        job = execution.job
        log.error("job %s of event %r failed: %s", job.id, job.event, execution.result["description"])


def _end(execution: Execution) -> None:
    """Saves the output, because the child's next job reuses the shared memory."""
    attempt = execution.attempt
    if attempt.output.end():
        attempt.buffer.copy_from(attempt.output)
    attempt.output = attempt.buffer
    execution.end()


def _send(child: _Child, message: Start | Stop | Signalled | DeclineResult) -> None:
    # If the child has ended, the fork server says so next.
    with contextlib.suppress(OSError):
        child.connection.send(message)


def _result_of(code: int) -> Json:
    """The handler has not returned, so even an exit code of 0 is a failure."""
    if code == NOT_STARTED:
        return {"code": 1, "description": "the worker could not start a process; its log has the cause"}
    if code >= 0:
        return {"code": code or 1, "description": f"the handler's process exited with code {code}"}
    name = {int(it): it.name for it in signal.Signals}.get(-code, f"signal {-code}")
    hint = ", perhaps for lack of memory" if -code == signal.SIGKILL else ""
    return {"code": 128 - code, "description": f"the handler's process was killed by {name}{hint}"}
