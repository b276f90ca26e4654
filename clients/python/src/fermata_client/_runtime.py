"""The background event loop, one per process, on which all requests to the cluster run.

The synchronous and asyncio interfaces only wait for it. Leases are thus renewed while the caller is
blocked, and an interrupted caller cannot interrupt the cleanup.
"""

import asyncio
import logging
import os
import selectors
import socket
import threading
import time
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

log = logging.getLogger("fermata_client")


def now() -> float:
    """Monotonic seconds. On Linux they include a suspension of the machine, as a lease does."""
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    return time.monotonic() if clock is None else time.clock_gettime(clock)


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        # A forked child would share an epoll instance with its parent.
        super().__init__(getattr(selectors, "PollSelector", selectors.SelectSelector)())
        self._tasks: set[asyncio.Task[Any]] = set()
        self.thread = threading.Thread(target=self.run_forever, name="fermata", daemon=True)
        self.thread.start()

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


def _after_fork() -> None:
    global _loop, _lock
    _inherited.append(_loop)
    _loop, _lock = None, threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
