"""Passes SIGTERM, Ctrl-C and SIGHUP on to every worker of the process."""

import contextlib
import errno
import os
import signal
import stat
from collections.abc import Callable, Iterator
from typing import Any

from .._base import forks

# Windows has none.
_HANGUP = getattr(signal, "SIGHUP", None)

_pid = os.getpid()
_listeners: list[Callable[[], None]] = []
_main_thread_workers = 0
_previous: dict[int, Any] = {}


@contextlib.contextmanager
def listening(listener: Callable[[], None]) -> Iterator[None]:
    """Only the main thread can handle signals, so some worker must run there."""
    global _main_thread_workers
    pid, is_on_main_thread = os.getpid(), False
    _listeners.append(listener)
    with contextlib.suppress(ValueError):
        for number in (signal.SIGTERM, signal.SIGINT):
            _previous.setdefault(number, signal.signal(number, _on_signal))
        # One that is ignored, as under nohup, or that the application handles, ends no job.
        if _HANGUP and signal.getsignal(_HANGUP) == signal.SIG_DFL:
            _previous[_HANGUP] = signal.signal(_HANGUP, _on_signal)
        is_on_main_thread = True
        _main_thread_workers += 1
    try:
        yield
    finally:
        if pid == os.getpid():
            _listeners.remove(listener)
            if is_on_main_thread:
                _main_thread_workers -= 1
                if not _main_thread_workers:
                    _restore()


def leave_closed_terminal() -> None:
    """Discards the output to a terminal that has gone, because each `print` would fail its job."""
    for fd in (1, 2):
        try:
            if stat.S_ISCHR(os.fstat(fd).st_mode):
                os.write(fd, b"")
        except OSError as error:
            if error.errno == errno.EIO:
                with contextlib.suppress(OSError), open(os.devnull, "wb") as null:
                    os.dup2(null.fileno(), fd)


def _on_signal(number: int, _: object) -> None:
    if _pid == os.getpid():
        if number == _HANGUP:
            leave_closed_terminal()
        for listener in list(_listeners):
            listener()
    else:
        # The signal has reached a forked child before `_after_fork`.
        _after_fork()
        signal.raise_signal(number)


def _restore() -> None:
    while _previous:
        number, handler = _previous.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _after_fork() -> None:
    """A forked child is no worker, and must end when it is terminated."""
    global _pid, _main_thread_workers
    # After a fork from C, the interpreter may not regard this thread as its main one.
    with contextlib.suppress(ValueError):
        _restore()
    _listeners.clear()
    _pid, _main_thread_workers = os.getpid(), 0


forks.in_child(_after_fork)
