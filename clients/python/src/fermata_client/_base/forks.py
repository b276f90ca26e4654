"""Resets this package's state in a forked child.

A fork from C, as uWSGI's, skips the interpreter's hooks, so each call of a client checks the process ID too.
"""

import _thread
import os
from collections.abc import Callable

_pid = os.getpid()
_resets: list[Callable[[], object]] = []
# By process, because a child may inherit a lock that is held.
_locks: dict[int, _thread.RLock] = {}


def in_child(reset: Callable[[], object]) -> None:
    _resets.append(reset)


def check() -> None:
    """Must precede any use of a connection or of the background loop."""
    if _pid != (pid := os.getpid()):
        with _locks.setdefault(pid, _thread.RLock()):
            if _pid != pid:
                _reset()


def _reset() -> None:
    global _pid
    for reset in _resets:
        reset()
    _pid = os.getpid()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset)
