"""Raises `JobStopped` in a handler that has not noticed its stop, so that it can clean up."""

import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from ..._context.attempt import Attempt
from ..._jobs.running_job import RunningJob

# A signal also ends a blocking call. Applications use SIGALRM and SIGUSR1 themselves.
_SIGNAL = signal.SIGRTMIN + 7 if hasattr(signal, "SIGRTMIN") else signal.SIGUSR2
_PACKAGE = __name__.partition(".")[0]
# How soon a signal is repeated if it has had no effect.
_REPEAT_S = 0.02


class Interrupter:
    def __init__(self) -> None:
        self._running: Attempt | None = None
        self._due: Attempt | None = None
        self._pause_s = _REPEAT_S
        signal.signal(_SIGNAL, self._on_signal)

    def around(self, handler: Callable[[RunningJob], Any]) -> Callable[[RunningJob], Any]:
        """Only the handler's own call can be interrupted, and not what precedes or follows it."""

        def call(job: RunningJob) -> Any:
            self._running = job._attempt
            try:
                return handler(job)
            finally:
                self._running = None
                if sys.gettrace() is _trace_no_calls:
                    sys.settrace(None)

        return call

    def interrupt(self, attempt: Attempt) -> float:
        """Returns the seconds after which to repeat it, unless the attempt is interrupted by then."""
        # An extension such as psycopg restarts its wait at each signal, and handles them only at its end.
        pause_s = self._pause_s
        self._due, self._pause_s = attempt, 2 * pause_s
        signal.pthread_kill(threading.main_thread().ident or 0, _SIGNAL)
        return pause_s

    def _on_signal(self, _number: int, frame: FrameType | None) -> None:
        self._pause_s = _REPEAT_S
        is_in_package = False
        while frame and (package := _package_of(frame)) in (None, _PACKAGE):
            is_in_package |= package == _PACKAGE
            frame = frame.f_back
        if not is_in_package:
            self._raise_if_due()
        elif frame and self._running and sys.gettrace() is None:
            # This package's code must not be cut short, so the application's next line raises.
            frame.f_trace = self._on_trace
            sys.settrace(_trace_no_calls)

    def _on_trace(self, _frame: FrameType, event: str, _argument: object) -> None:
        if event == "line":
            self._raise_if_due()

    def _raise_if_due(self) -> None:
        attempt = self._running
        if attempt and attempt is self._due and not attempt.is_interrupted:
            attempt.check()


def _trace_no_calls(*_: object) -> None:
    """A frame's own trace function runs only while the thread has one."""


def _package_of(frame: FrameType) -> str | None:
    """None for the standard library and generated code, which count as the code that has called them."""
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    is_generated = frame.f_code.co_filename.startswith("<")
    return None if is_generated or package in sys.stdlib_module_names else package
