"""Raises `JobStopped` in a handler that has not noticed its stop, so that it can clean up."""

import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from .._attempt import Attempt
from .._running_job import RunningJob

# A signal also ends a blocking call. Applications use SIGALRM and SIGUSR1 themselves.
_SIGNAL = signal.SIGRTMIN + 7 if hasattr(signal, "SIGRTMIN") else signal.SIGUSR2
_PACKAGE = __name__.partition(".")[0]


class Interrupter:
    def __init__(self) -> None:
        self._running: Attempt | None = None
        self._due: Attempt | None = None
        signal.signal(_SIGNAL, self._on_signal)

    def around(self, handler: Callable[[RunningJob], Any]) -> Callable[[RunningJob], Any]:
        """Only the handler's own call can be interrupted, and not what precedes or follows it."""

        def call(job: RunningJob) -> Any:
            self._running = job._attempt
            try:
                return handler(job)
            finally:
                self._running = None

        return call

    def interrupt(self, attempt: Attempt) -> None:
        """Has no effect while this package's code runs, so repeat it until the attempt is interrupted."""
        self._due = attempt
        signal.pthread_kill(threading.main_thread().ident or 0, _SIGNAL)

    def _on_signal(self, _number: int, frame: FrameType | None) -> None:
        attempt = self._running
        if attempt and attempt is self._due and not attempt.is_interrupted and _is_application(frame):
            attempt.check()


def _is_application(frame: FrameType | None) -> bool:
    """The standard library and generated code count as the code that has called them."""
    while frame:
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if package not in sys.stdlib_module_names and not frame.f_code.co_filename.startswith("<"):
            return package != _PACKAGE
        frame = frame.f_back
    return False
