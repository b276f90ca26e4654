"""Starts the processes that run a worker's jobs, and ends them with all their descendants.

The supervisor is a small interpreter of its own, without the application. It outlives a killed worker for
long enough to end the children, even one that holds the GIL.
"""

import contextlib
import ctypes
import enum
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import traceback
from collections.abc import Sequence

from ..handlers import descendants

# A process that the application has forked can hold the descriptor that would show the end of the worker.
CHECK_INTERVAL_S = 0.25
# The exit code of a child that could not be started.
NOT_STARTED = 256
# The descriptors that each child gets for itself.
CHILD_FDS = 3
# They stay blocked in the supervisor, and in a child until it can ignore them.
DRAIN_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)

_PR_SET_CHILD_SUBREAPER = 36
# A request and a child's number, or a child's number and its exit code.
_RECORD = struct.Struct("qq")
# Loads this module as part of an empty package, because the real one takes ten times as long to import.
_MAIN = """import sys
sys.path[:] = filter(None, sys.path)
sys.modules["fermata"] = package = type(sys)("fermata")
package.__path__ = [sys.argv[1]]
from fermata.processes.supervisor import main
main(int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])"""


class _Request(enum.IntEnum):
    START = enum.auto()
    KILL = enum.auto()
    SPARE_DESCENDANTS = enum.auto()


class Supervisor:
    """The worker's side."""

    def __init__(self, command: Sequence[str], shared_fds: Sequence[int]) -> None:
        """Each child runs `command`, followed by the numbers of its own descriptors."""
        self.socket, theirs = socket.socketpair()
        self.socket.setblocking(True)
        self._last_number = 0
        worker_package = os.path.dirname(os.path.dirname(__file__))
        arguments = [worker_package, str(theirs.fileno()), str(os.getpid()), *command]
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, DRAIN_SIGNALS)
        try:
            self._process = subprocess.Popen(
                [sys.executable, "-S", "-c", _MAIN, *arguments],
                stdin=subprocess.DEVNULL,
                pass_fds=[theirs.fileno(), *shared_fds],
                # A signal to the worker's process group must not end it before its children.
                start_new_session=True,
            )
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            theirs.close()

    def start(self, fds: Sequence[int]) -> int:
        """Returns the child's number."""
        self._last_number += 1
        self._send(_Request.START, self._last_number, fds)
        return self._last_number

    def kill(self, number: int) -> None:
        self._send(_Request.KILL, number)

    def spare_descendants(self, number: int) -> None:
        """If that child exits by itself, it may leave processes behind, as any program may."""
        self._send(_Request.SPARE_DESCENDANTS, number)

    def read_exit(self) -> tuple[int, int] | None:
        """A child that has ended with its descendants, and its exit code. None if the supervisor has."""
        with contextlib.suppress(ConnectionError):
            if record := self.socket.recv(_RECORD.size, socket.MSG_WAITALL):
                return _RECORD.unpack(record)
        return None

    def is_closed(self) -> bool:
        return self.socket.fileno() < 0

    def close(self) -> None:
        """Kills the remaining children."""
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()
        self._process.wait()

    def _send(self, request: _Request, number: int, fds: Sequence[int] = ()) -> None:
        # If the supervisor has ended, `read_exit` says so next.
        with contextlib.suppress(ConnectionError):
            record = _RECORD.pack(request, number)
            socket.send_fds(self.socket, [record], fds) if fds else self.socket.sendall(record)


class _Server:
    def __init__(self, control: socket.socket, command: list[str]) -> None:
        self._control, self._command = control, command
        self._children: dict[int, subprocess.Popen[bytes]] = {}
        self._spared: set[int] = set()

    def serve(self, worker: int) -> None:
        exits, wakeup = os.pipe()
        os.set_blocking(wakeup, False)
        signal.set_wakeup_fd(wakeup, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        # `select` cannot take a descriptor with a number from 1,024.
        poller = select.poll()
        for fd in (exits, self._control):
            poller.register(fd, select.POLLIN)
        while os.getppid() == worker:
            for fd, _ in poller.poll(CHECK_INTERVAL_S * 1000):
                if fd == exits:
                    os.read(exits, 4096)
                elif not self._handle_request():
                    return
            self._reap()

    def end_children(self) -> None:
        for child in self._children.values():
            _kill(child.pid)
        for child in self._children.values():
            child.wait()

    def _handle_request(self) -> bool:
        record, fds, _, _ = socket.recv_fds(self._control, _RECORD.size, CHILD_FDS)
        if not record:
            return False
        request, number = _RECORD.unpack(record)
        if request == _Request.START:
            self._start(number, fds)
        elif request == _Request.KILL and number in self._children:
            _kill(self._children[number].pid)
        elif number in self._children:
            self._spared.add(number)
        return True

    def _start(self, number: int, fds: list[int]) -> None:
        try:
            command = [*self._command, *map(str, fds)]
            # Not `posix_spawn`, which lacks `setsid` in portable builds of Python, such as conda's.
            self._children[number] = subprocess.Popen(command, close_fds=False, start_new_session=True)
        except OSError:
            traceback.print_exc()
            self._control.sendall(_RECORD.pack(number, NOT_STARTED))
        finally:
            for fd in fds:
                os.close(fd)

    def _reap(self) -> None:
        """Also takes the orphans among the children's descendants."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                for number in [it for it, child in self._children.items() if child.pid == ended[0]]:
                    self._report(number, os.waitstatus_to_exitcode(ended[1]))

    def _report(self, number: int, code: int) -> None:
        child = self._children.pop(number)
        # Otherwise `subprocess` would wait for its PID again, which may by then be another child's.
        child.returncode = code
        if number not in self._spared:
            descendants.end(child.pid)
            descendants.send(signal.SIGKILL, -child.pid)
        self._spared.discard(number)
        self._control.sendall(_RECORD.pack(number, code))


def _kill(pid: int) -> None:
    descendants.end_with_root(pid)
    descendants.send(signal.SIGKILL, -pid)


def main(control_fd: int, worker: int, command: list[str]) -> None:
    descendants.continue_marks(worker)
    if sys.platform == "linux":
        # Otherwise orphans stay zombies if the worker is a container's first process.
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    control = socket.socket(fileno=control_fd)
    control.setblocking(True)
    control.set_inheritable(False)
    server = _Server(control, command)
    try:
        with contextlib.suppress(ConnectionError):
            server.serve(worker)
    finally:
        server.end_children()
