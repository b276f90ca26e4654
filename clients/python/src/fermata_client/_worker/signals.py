"""Passes SIGTERM and Ctrl-C on to every worker of the process."""

import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from typing import Any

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


def _on_signal(number: int, _: object) -> None:
    if _pid == os.getpid():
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
    _restore()
    _listeners.clear()
    _pid, _main_thread_workers = os.getpid(), 0


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
