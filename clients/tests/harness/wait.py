"""Polling with a deadline."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# Generous, because only a failing test waits this long.
TIMEOUT_S = 60.0
POLL_S = 0.05


def wait_for(condition: Callable[[], T | None], what: str, timeout_s: float = TIMEOUT_S) -> T:
    """Returns the first true value of `condition`."""
    started = time.monotonic()
    while not (value := condition()):
        waited_s = time.monotonic() - started
        if waited_s > timeout_s:
            raise TimeoutError(f"timed out waiting for {what}")
        # A poll is a quorum read on unoptimized nodes, so a long wait polls less often.
        time.sleep(min(max(POLL_S, waited_s / 20), 3 * POLL_S))
    return value


def keep_checking(check: Callable[[], None], seconds: float) -> None:
    """Repeats `check` for a time, and once more after it."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        check()
        time.sleep(5 * POLL_S)
    check()
