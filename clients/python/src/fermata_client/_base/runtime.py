"""The background event loop, one per process, on which all requests to the cluster run.

The synchronous and asyncio interfaces only wait for it. Leases are thus renewed while the caller is
blocked, and an interrupted caller cannot interrupt the cleanup.
"""

import asyncio
import contextlib
import contextvars
import functools
import logging
import math
import os
import select
import selectors
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar

from . import forks, green
from .log_text import escape_record

T = TypeVar("T")

# The most that a busy loop adds to a timeout.
BUSY_MAX_S = 20
IDS_PER_READ = 64

log = logging.getLogger("fermata_client")


def _log_in_hub(record: logging.LogRecord) -> bool:
    """With monkey-patching, the handlers' locks and sockets belong to the main thread's hub."""
    if green.main_hub is None or not is_on_loop():
        return True
    green.main_hub.spawn(functools.partial(log.handle, record))
    return False


log.addFilter(escape_record)
log.addFilter(_log_in_hub)

# Monotonic seconds. On Linux they include a suspension of the machine, as a lease does.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", None)
now: Callable[[], float] = time.monotonic if _CLOCK is None else functools.partial(time.clock_gettime, _CLOCK)


class Selector(selectors.SelectSelector):
    """Uses `poll`, because a forked child would share an epoll instance with its parent.

    `PollSelector` will not do: gevent patches it, and eventlet removes it.
    """

    def __init__(self) -> None:
        super().__init__()
        self.idle_s = 0.0
        self._poll: Any = None if sys.platform == "win32" else green.original("select", "poll")()
        self._keys: dict[int, selectors.SelectorKey] = {}

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().register(fileobj, events, data)
        if self._poll:
            reads, writes = events & selectors.EVENT_READ, events & selectors.EVENT_WRITE
            self._poll.register(key.fd, (reads and select.POLLIN) | (writes and select.POLLOUT))
            self._keys[key.fd] = key
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        key = super().unregister(fileobj)
        if self._keys.pop(key.fd, None):
            self._poll.unregister(key.fd)
        return key

    def modify(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self.unregister(fileobj)
        return self.register(fileobj, events, data)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        began = now()
        events = self._ready(timeout) if self._poll else super().select(timeout)
        if timeout != 0:
            self.idle_s += now() - began
        return events

    def _ready(self, timeout: float | None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = []
        for fd, flags in self._poll.poll(None if timeout is None else math.ceil(timeout * 1000)):
            # An error or a hangup wakes both the reader and the writer.
            reads, writes = flags & ~select.POLLOUT, flags & ~select.POLLIN
            events = (reads and selectors.EVENT_READ) | (writes and selectors.EVENT_WRITE)
            if key := self._keys.get(fd):
                ready.append((key, events & key.events))
        return ready


class Blocked:
    """A future for one thread or greenlet, at a tenth of the cost of `concurrent.futures.Future`."""

    def __init__(self) -> None:
        self.is_done = False
        self._result: Any = None
        self._error: BaseException | None = None
        self._hub = green.current_hub()
        if self._hub:
            self._pending = self._hub.semaphore()
        else:
            self._pending = green.original("_thread", "allocate_lock")()
            self._pending.acquire()

    def complete(self, result: object, error: BaseException | None) -> None:
        self._result, self._error, self.is_done = result, error, True
        if self._hub:
            self._hub.call(self._pending.release)
        else:
            self._pending.release()

    def wait(self, timeout: float | None = None) -> None:
        if timeout is not None:
            self._pending.acquire(timeout=timeout)
            return
        # gevent takes a wait without a timer for a deadlock, because it cannot see the loop's thread.
        while not self.is_done:
            self._pending.acquire(timeout=3600)

    def result(self, timeout: float | None = None) -> Any:
        """Returns None after the timeout."""
        self.wait(timeout)
        if self._error:
            raise self._error
        return self._result


Caller = Blocked | asyncio.Future[Any]
_Reply = tuple[asyncio.Future[Any], object, BaseException | None]


class Loop(asyncio.SelectorEventLoop):
    """Waking a thread costs more than a call, so work arrives and results leave in groups."""

    def __init__(self) -> None:
        self._timed_selector = Selector()
        super().__init__(self._timed_selector)
        self._tasks: set[asyncio.Task[Any]] = set()
        self._inbox: deque[tuple[contextvars.Context, Callable[..., object], tuple[object, ...]]] = deque()
        self._drains = 0
        self._woken_after = -1
        self._waker: asyncio.AbstractEventLoop | None = None
        self._replies: dict[asyncio.AbstractEventLoop, list[_Reply]] = {}
        self._ids: list[str] = []
        green.start_thread(self.run_forever, "fermata")

    def post(self, callback: Callable[..., object], *args: object) -> None:
        """Runs a callback on this loop, in the order of posting. It takes no lock, as finalizers need."""
        self._inbox.append((contextvars.copy_context(), callback, args))
        self._wake()

    def post_from(
        self, source: asyncio.AbstractEventLoop, callback: Callable[..., object], *args: object
    ) -> None:
        """Like `post`, but first lets the source's other ready tasks add theirs."""
        self._inbox.append((contextvars.copy_context(), callback, args))
        if self._waker is not source:
            source.call_soon(self._wake_for_source)
            self._waker = source

    def _wake_for_source(self) -> None:
        self._waker = None
        self._wake()

    def _wake(self) -> None:
        drains = self._drains
        if self._woken_after != drains:
            self.call_soon_threadsafe(self._drain)
            # Set last, so that an interrupt cannot leave it set without a wakeup.
            self._woken_after = drains

    def _drain(self) -> None:
        self._drains += 1
        self._ids.clear()
        for _ in range(len(self._inbox)):
            context, callback, args = self._inbox.popleft()
            try:
                context.run(callback, *args)
            except Exception:
                log.exception("internal error")

    def reply(self, caller: Caller, result: object = None, error: BaseException | None = None) -> None:
        """Completes a caller's future. Must be called on this loop."""
        if isinstance(caller, Blocked):
            caller.complete(result, error)
            return
        if not self._replies:
            self.call_soon(self._send_replies)
        self._replies.setdefault(caller.get_loop(), []).append((caller, result, error))

    def _send_replies(self) -> None:
        replies, self._replies = self._replies, {}
        for target, group in replies.items():
            # The caller's loop may have been closed.
            with contextlib.suppress(RuntimeError):
                target.call_soon_threadsafe(_complete, group)

    def new_id(self) -> str:
        """A random ID.

        Reading the system's randomness gives up the GIL, so a group of calls shares one read. The rest
        is not kept for later calls, which copies of a machine's snapshot would then have in common.
        """
        if asyncio._get_running_loop() is not self:
            return os.urandom(16).hex()
        if not self._ids:
            self._ids = os.urandom(16 * IDS_PER_READ).hex(" ", 16).split()
        return self._ids.pop()

    def has_posts(self) -> bool:
        """Whether callbacks wait to run. Any thread may ask."""
        return bool(self._inbox)

    def idle_s(self) -> float:
        """How long the loop has had nothing to do."""
        return self._timed_selector.idle_s

    def keep(self, task: asyncio.Task[Any]) -> None:
        """Keeps a task alive until it ends. Its result may be ignored."""
        self._tasks.add(task)
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        """Uses no executor, whose threads may be greenlets, and stop when the main thread ends."""
        lookup = functools.partial(green.original("socket", "getaddrinfo"), host, port, **options)
        addresses = self.create_future()

        def look_up() -> None:
            try:
                self.call_soon_threadsafe(_complete, [(addresses, lookup(), None)])
            except Exception as error:
                self.call_soon_threadsafe(_complete, [(addresses, None, error)])

        try:
            green.start_thread(look_up, "fermata-resolver")
        except RuntimeError:
            # Since Python 3.12 no thread starts at exit, but releases still need names.
            return lookup()
        return await addresses


def _complete(replies: Sequence[_Reply]) -> None:
    for future, result, error in replies:
        if error is None:
            resolve(future, result)
        elif not future.done():
            future.set_exception(error)


def resolve(future: asyncio.Future[Any], result: object = None) -> None:
    """Completes a future, unless it was cancelled or has a result."""
    if not future.done():
        future.set_result(result)


async def wait_until(future: asyncio.Future[T], deadline: float) -> T | None:
    """Awaits a future of the running loop, and completes it with None at the deadline."""
    if deadline == math.inf:
        return await future
    timer = future.get_loop().call_later(deadline - now(), resolve, future)
    try:
        return await future
    finally:
        timer.cancel()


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


def is_on_loop() -> bool:
    return isinstance(asyncio._get_running_loop(), Loop)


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


forks.in_child(_after_fork)
