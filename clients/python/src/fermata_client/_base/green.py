"""Support for gevent and eventlet, whose monkey-patching turns threads into greenlets.

The background loop needs a real thread: in a greenlet, all others would see it as their running loop, and
any of them could block its renewals. A hub is not thread-safe, so that thread reaches it only through `Hub`.
Patching is detected on each use, because it may happen after the import.
"""

import contextlib
import importlib
import os
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextvars import Context
from typing import Any, Protocol

from . import forks

Function = Callable[[], object]


class Hub(Protocol):
    """The scheduler of one thread's greenlets."""

    def semaphore(self) -> Any:
        """A semaphore at 0 that blocks only a greenlet. Other threads must not touch it."""

    def call(self, function: Function) -> None:
        """From any thread, runs a function that does not block."""

    def spawn(self, function: Function) -> None:
        """From any thread, runs a function in a new greenlet."""


class _GeventHub:
    def __init__(self) -> None:
        self._gevent = sys.modules["gevent"]
        self._loop = self._gevent.get_hub().loop

    def semaphore(self) -> Any:
        return importlib.import_module("gevent.lock").Semaphore(0)

    def call(self, function: Function) -> None:
        # The hub is destroyed if its thread has ended.
        with contextlib.suppress(ValueError):
            self._loop.run_callback_threadsafe(function)

    def spawn(self, function: Function) -> None:
        self.call(lambda: self._gevent.spawn(function))


class _EventletHub:
    """eventlet has no thread-safe call, so a greenlet waits on a socket for them."""

    def __init__(self) -> None:
        self._eventlet = sys.modules["eventlet"]
        self._calls: deque[Function] = deque()
        self._reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)
        self._eventlet.spawn_n(self._serve, os.getpid())

    def _serve(self, pid: int) -> None:
        while True:
            self._eventlet.hubs.trampoline(self._reader.fileno(), read=True)
            # Greenlets survive a fork, and the child must not consume its parent's wakeups.
            if pid != os.getpid():
                return
            self._reader.recv(4096)
            while self._calls:
                self._calls.popleft()()

    def semaphore(self) -> Any:
        return self._eventlet.Semaphore(0)

    def call(self, function: Function) -> None:
        self._calls.append(function)
        with contextlib.suppress(BlockingIOError):
            self._writer.send(b"\0")

    def spawn(self, function: Function) -> None:
        self.call(lambda: self._eventlet.spawn_n(function))


_eventlet_hubs: dict[object, Hub] = {}
main_hub: Hub | None = None
"""The main thread's hub, once it has used a client."""


def _gevent_patcher() -> Any:
    patcher = sys.modules.get("gevent.monkey")
    return patcher if patcher and any(map(patcher.is_module_patched, ("socket", "threading"))) else None


def _eventlet_patcher() -> Any:
    patcher = sys.modules.get("eventlet.patcher")
    return patcher if patcher and any(map(patcher.is_monkey_patched, ("socket", "thread"))) else None


def is_patched() -> bool:
    return bool(_gevent_patcher() or _eventlet_patcher())


def current_hub() -> Hub | None:
    """None without monkey-patching, and in a finalizer that runs in the hub, which cannot switch."""
    global main_hub
    hub: Hub
    if _gevent_patcher():
        scheduler, hub = sys.modules["gevent"].get_hub(), _GeventHub()
    elif _eventlet_patcher():
        scheduler = sys.modules["eventlet.hubs"].get_hub().greenlet
        hub = _eventlet_hubs.get(scheduler) or _eventlet_hubs.setdefault(scheduler, _EventletHub())
    else:
        return None
    # Before Python 3.13, a forked child keeps its parent's `native_id`. On Linux it equals the process ID.
    if threading.get_native_id() in (os.getpid(), threading.main_thread().native_id):
        main_hub = hub
    return None if sys.modules["greenlet"].getcurrent() is scheduler else hub


def on_gevent_spawn(callback: Callable[[Any], None]) -> None:
    """Passes each greenlet that starts from now on to `callback`, in its spawner. It can be repeated."""
    if _gevent_patcher():
        sys.modules["gevent"].Greenlet.add_spawn_callback(callback)


def context_of(greenlet: Any) -> Context:
    """The context of a greenlet that has not started, which is empty unless its spawner has set one."""
    if greenlet.gr_context is None:
        greenlet.gr_context = Context()
    context: Context = greenlet.gr_context
    return context


def original(module: str, name: str) -> Any:
    """An attribute of the standard library as it is without monkey-patching."""
    if patcher := _gevent_patcher():
        return patcher.get_original(module, name)
    if patcher := _eventlet_patcher():
        return getattr(patcher.original(module), name)
    return getattr(sys.modules[module], name)


def start_thread(function: Function, name: str) -> None:
    """Starts a real daemon thread."""
    if is_patched():
        original("_thread", "start_new_thread")(function, ())
    else:
        threading.Thread(target=function, name=name, daemon=True).start()


def _after_fork() -> None:
    global main_hub
    main_hub = None
    _eventlet_hubs.clear()


forks.in_child(_after_fork)
