"""Recognizes failures that a child process may have caused.

A platform that signals all processes ends a handler's children, and the handler then raises.
"""

import math
import subprocess
import sys
from concurrent.futures import BrokenExecutor

from ..._base.runtime import now

# The most that a child's end, its handler's failure and the worker's own signal lie apart.
WINDOW_S = 1
CAUSES_MAX = 8

if sys.platform == "win32":

    def _usage() -> object:
        return None

else:
    import resource

    def _usage() -> object:
        """Changes when a child is waited for. A SIGCHLD handler would replace that of uvloop or gevent."""
        return resource.getrusage(resource.RUSAGE_CHILDREN)


class ChildProcesses:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._usage = _usage()
        self._ended_at = -math.inf

    def observe(self) -> None:
        """A child's end counts from the next call, so that must come soon."""
        if (usage := _usage()) != self._usage:
            self._usage, self._ended_at = usage, now()

    def has_one_just_ended(self) -> bool:
        self.observe()
        return now() < self._ended_at + WINDOW_S


def is_child_error(error: BaseException | None) -> bool:
    """Such an error counts however long the handler's cleanup has taken."""
    for _ in range(CAUSES_MAX):
        if isinstance(error, subprocess.CalledProcessError | BrokenExecutor):
            return True
        error = None if error is None else error.__cause__ or error.__context__
    return False
