"""The background event loop, one per process, on which all requests to the cluster run.

The synchronous and asyncio interfaces only wait for it. Leases are thus renewed while the caller is
blocked, and an interrupted caller cannot interrupt the cleanup.
"""

import asyncio
import logging
import os
import selectors
import socket
import sys
import threading
import time
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

# The most that a busy loop adds to a timeout.
BUSY_MAX_S = 20

log = logging.getLogger("fermata_client")


def now() -> float:
    """Monotonic seconds. On Linux they include a suspension of the machine, as a lease does."""
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    return time.monotonic() if clock is None else time.clock_gettime(clock)


# A forked child would share an epoll instance with its parent.
if sys.platform == "win32":
    _BaseSelector = selectors.SelectSelector
else:
    _BaseSelector = selectors.PollSelector


class _Selector(_BaseSelector):
    idle_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        began = now()
        events = super().select(timeout)
        if timeout != 0:
            self.idle_s += now() - began
        return events


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._timed_selector = _Selector()
        super().__init__(self._timed_selector)
        self._tasks: set[asyncio.Task[Any]] = set()
        self.thread = threading.Thread(target=self.run_forever, name="fermata", daemon=True)
        self.thread.start()

    def idle_s(self) -> float:
        """How long the loop has had nothing to do."""
        return self._timed_selector.idle_s

    def keep(self, task: asyncio.Task[Any]) -> None:
        """Keeps a task alive until it ends. Its result may be ignored."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: task.cancelled() or task.exception())

    async def getaddrinfo(self, *args: Any, **kwargs: Any) -> Any:
        try:
            return await super().getaddrinfo(*args, **kwargs)
        except RuntimeError:
            # Executors stop when the main thread ends, but other threads and atexit still need names.
            return socket.getaddrinfo(*args, **kwargs)


_loop: Loop | None = None
_lock = threading.Lock()
# Collecting a parent's tasks in the child would run their cleanup on the parent's sockets.
_inherited: list[Loop | None] = []


def loop() -> Loop:
    """Returns this process's loop, and starts it on first use."""
    global _loop
    if _loop is None:
        with _lock:
            _loop = _loop or Loop()
    return _loop


def spawn(coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts a task. Must be called on the loop."""
    task = loop().create_task(coroutine)
    loop().keep(task)
    return task


class Timeout:
    """A timeout for a node, which does not count the time in which this process is the slow one.

    Otherwise a starved process would drop working connections, and get slower still by replacing them.
    """

    def __init__(self, seconds: float) -> None:
        self._idle_end = loop().idle_s() + seconds
        self._latest_end = now() + seconds + BUSY_MAX_S

    def left(self) -> float:
        seconds = min(self._idle_end - loop().idle_s(), self._latest_end - now())
        # Waking up takes some busy time, so the rest would shrink without ever reaching 0.
        return seconds if seconds > 0.01 else 0


def _after_fork() -> None:
    global _loop, _lock
    _inherited.append(_loop)
    _loop, _lock = None, threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
