"""Repairs what `fork` breaks in the objects that an application has made before its worker runs."""

import atexit
import gc
import os
import queue
import socket
import stat
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from logging.handlers import QueueListener
from typing import Any

# A queue of multiprocessing still reaches the worker's listener.
_LOCAL_QUEUES = (queue.Queue, queue.SimpleQueue)

_listeners: list[Any] = []


def reset_after_fork() -> None:
    """Runs once, in the fork server. None of these libraries keeps a list of its objects."""
    _disconnect_sockets()
    engine = getattr(sys.modules.get("sqlalchemy.engine"), "Engine", ())
    for found in gc.get_objects():
        # Not `isinstance`, which would evaluate lazy proxies.
        kind = type(found)
        if issubclass(kind, engine):
            # Its pool would otherwise hand out the closed connections. SQLite's have no socket.
            if found.dialect.name != "sqlite":
                found.dispose(close=False)
        elif issubclass(kind, ThreadPoolExecutor):
            # It would wait for threads that are gone.
            found._threads, found._idle_semaphore = set(), threading.Semaphore(0)
            found._work_queue = queue.SimpleQueue()
        elif issubclass(kind, QueueListener) and found._thread and isinstance(found.queue, _LOCAL_QUEUES):
            _listeners.append(found)


def restart_threads() -> None:
    """Runs in each child."""
    for listener in _listeners:
        # The worker writes the records that are left, and the thread that waited for them is gone.
        if isinstance(listener.queue, queue.Queue):
            queue.Queue.__init__(listener.queue, listener.queue.maxsize)
        while not listener.queue.empty():
            listener.queue.get()
        listener._thread = None
        listener.start()
        atexit.register(listener.stop)


def _disconnect_sockets() -> None:
    """Children that shared a connection would read each other's responses. A pool replaces a closed one."""
    timeout = socket.getdefaulttimeout()
    # With a default timeout, wrapping a descriptor would make it non-blocking for the worker too.
    socket.setdefaulttimeout(None)
    fds = list(map(int, os.listdir("/dev/fd")))
    closed, peer = socket.socketpair()
    with closed:
        peer.close()
        for fd in filter(_is_connection, fds):
            os.dup2(closed.fileno(), fd, inheritable=False)
    socket.setdefaulttimeout(timeout)


def _is_connection(fd: int) -> bool:
    """Excludes the standard streams, and socket pairs, whose peers have no name."""
    try:
        if not stat.S_ISSOCK(os.fstat(fd).st_mode) or any(os.path.sameopenfile(fd, it) for it in range(3)):
            return False
        with socket.socket(fileno=os.dup(fd)) as copy:
            return copy.type == socket.SOCK_STREAM and bool(copy.getpeername())
    except OSError:
        return False
