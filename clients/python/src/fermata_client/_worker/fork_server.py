"""Forks the processes that run a worker's jobs, and ends them with all their descendants.

The server is a copy of the application from when `run()` was called. It has one thread, so no lock is
held when it forks, and it outlives a killed worker for long enough to end the children.
"""

import atexit
import contextlib
import enum
import multiprocessing
import os
import signal
import socket
import struct
import sys
import traceback
import warnings
from collections.abc import Callable
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import NoReturn

from . import descendants, inherited, signals

# Other forked processes can hold the descriptors that would show the end of the worker or of a child.
CHECK_INTERVAL_S = 0.25
# The exit code of a child that could not be forked.
NOT_STARTED = 256
# It holds any job, so that sending one never waits for the child.
BUFFER_BYTES = 256 * 1024

# A request and a child's number, or a child's number and its exit code.
_RECORD = struct.Struct("qq")

Serve = Callable[[Connection, int], None]


class _Request(enum.IntEnum):
    START = enum.auto()
    KILL = enum.auto()
    SPARE_DESCENDANTS = enum.auto()


class ForkServer:
    """The worker's side. Each child calls `serve` with its connection and the descriptor of its output."""

    def __init__(self, serve: Serve) -> None:
        self.socket, theirs = socket.socketpair()
        self.socket.setblocking(True)
        self._last_number = 0
        worker = os.getpid()
        flush_output()
        with warnings.catch_warnings():
            # It is about the client's own thread, whose state a child discards.
            warnings.simplefilter("ignore", DeprecationWarning)
            self._pid = os.fork()
        if not self._pid:
            self.socket.close()
            _Server(theirs, worker, serve).run()
        theirs.close()

    def start(self, output_fd: int) -> tuple[int, Connection]:
        """Returns the child's number. The connection can be used at once."""
        ours, theirs = socket.socketpair()
        self._last_number += 1
        with ours, theirs:
            for end in (ours, theirs):
                end.setblocking(True)
                end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER_BYTES)
            record = _RECORD.pack(_Request.START, self._last_number)
            socket.send_fds(self.socket, [record], [theirs.fileno(), output_fd])
            return self._last_number, Connection(ours.detach())

    def kill(self, number: int) -> None:
        self.socket.sendall(_RECORD.pack(_Request.KILL, number))

    def spare_descendants(self) -> None:
        """From now on, a child that exits by itself may leave processes behind, as any program may."""
        self.socket.sendall(_RECORD.pack(_Request.SPARE_DESCENDANTS, 0))

    def read_exit(self) -> tuple[int, int] | None:
        """A child that has ended with its descendants, and its exit code. None if the server has ended."""
        with contextlib.suppress(ConnectionError):
            if record := self.socket.recv(_RECORD.size, socket.MSG_WAITALL):
                return _RECORD.unpack(record)
        return None

    def close(self) -> None:
        """Kills the remaining children."""
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self._pid, 0)


class _Server:
    def __init__(self, control: socket.socket, worker: int, serve: Serve) -> None:
        self._control, self._worker, self._serve = control, worker, serve
        self._children: dict[int, BaseProcess] = {}
        self._spares_descendants = False
        self._start_method = multiprocessing.get_start_method(allow_none=True)

    def run(self) -> NoReturn:
        try:
            # A signal to the worker's process group must not end this process before its children.
            os.setsid()
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            # The application's hooks belong to the worker, and may remove its files.
            atexit._clear()
            multiprocessing.current_process().daemon = False
            self._control.setblocking(True)
            inherited.reset_after_fork()
            with signals.listening(lambda: None), contextlib.suppress(ConnectionError):
                self._work()
        except BaseException:
            traceback.print_exc()
        finally:
            for child in self._children.values():
                _kill(child)
            os._exit(0)

    def _work(self) -> None:
        while os.getppid() == self._worker:
            sentinels = [child.sentinel for child in self._children.values()]
            if self._control in wait([self._control, *sentinels], CHECK_INTERVAL_S):
                record, fds, _, _ = socket.recv_fds(self._control, _RECORD.size, 2)
                if not record:
                    return
                request, number = _RECORD.unpack(record)
                if request == _Request.START:
                    self._start(number, fds)
                elif request == _Request.SPARE_DESCENDANTS:
                    self._spares_descendants = True
                elif child := self._children.get(number):
                    _kill(child)
            self._reap()

    def _start(self, number: int, fds: list[int]) -> None:
        try:
            # A process at its limit of open files receives fewer descriptors.
            child = multiprocessing.get_context("fork").Process(target=self._be_child, args=[fds[0], fds[1]])
            child.start()
            self._children[number] = child
        except (IndexError, OSError):
            traceback.print_exc()
            self._control.sendall(_RECORD.pack(number, NOT_STARTED))
        finally:
            for fd in fds:
                os.close(fd)

    def _be_child(self, connection_fd: int, output_fd: int) -> None:
        os.setsid()
        self._control.close()
        multiprocessing.set_start_method(self._start_method, force=True)
        os.set_inheritable(connection_fd, False)
        self._serve(Connection(connection_fd), output_fd)

    def _reap(self) -> None:
        for number, child in list(self._children.items()):
            if (code := child.exitcode) is not None:
                if child.pid and not self._spares_descendants:
                    descendants.end(child.pid)
                    descendants.send(signal.SIGKILL, -child.pid)
                self._children.pop(number).close()
                self._control.sendall(_RECORD.pack(number, code))


def _kill(child: BaseProcess) -> None:
    if child.pid:
        descendants.end_with_root(child.pid)
        descendants.send(signal.SIGKILL, -child.pid)


def flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        # The application may have closed or removed it.
        with contextlib.suppress(Exception):
            stream.flush()
