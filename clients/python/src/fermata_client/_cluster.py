"""A client's state in this process, and the bridge from callers to the background loop."""

import asyncio
import atexit
import concurrent.futures
import contextlib
import math
import os
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine, Hashable
from typing import Any, TypeVar

from ._config import Config
from ._errors import FermataError, Unavailable
from ._http import Http, Json, path
from ._line import Line
from ._runtime import log, loop, now, spawn

T = TypeVar("T")

# How long closing waits for releases. It covers giving up on a frozen leader.
CLOSE_WAIT_S = 5


class Cluster:
    def __init__(self, config: Config) -> None:
        self.config = config
        self.is_closed = False
        self.reset()
        _clusters.add(self)

    def reset(self) -> None:
        """Starts with no connections, work or permits, as a forked child must."""
        self.http = Http(self.config)
        self.releases: set[Callable[[], object]] = set()
        self.definitions: dict[str, tuple[float, Json]] = {}
        self.refreshes: dict[str, asyncio.Task[None]] = {}
        self.mismatched: set[str] = set()
        self._operations: set[asyncio.Task[Any]] = set()
        self._cleanups: set[asyncio.Task[None]] = set()
        self._lines: dict[str, Line] = {}
        self._is_exiting = False
        self._finalizer: weakref.finalize[Any, Any] | None = None

    def run(self, operation: Coroutine[Any, Any, T], is_close: bool = False) -> T:
        """Blocks for an operation. An exception such as KeyboardInterrupt cancels it."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        try:
            loop().call_soon_threadsafe(self._start, operation, future, is_close)
            return future.result()
        finally:
            future.cancel()

    async def arun(self, operation: Coroutine[Any, Any, T], is_close: bool = False) -> T:
        """Awaits an operation from another event loop. Cancelling the caller cancels it."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        loop().call_soon_threadsafe(self._start, operation, future, is_close)
        return await asyncio.wrap_future(future)

    def _start(
        self, operation: Coroutine[Any, Any, T], future: concurrent.futures.Future[T], is_close: bool
    ) -> None:
        def cancel(_: object) -> None:
            if future.cancelled():
                loop().call_soon_threadsafe(task.cancel)

        def finish(_: object) -> None:
            self._operations.discard(task)
            if not future.set_running_or_notify_cancel():
                return
            if task.cancelled():
                # At exit only daemon threads still wait, and an error would just print a traceback.
                if not self._is_exiting:
                    future.set_exception(FermataError("the client was closed"))
            elif error := task.exception():
                future.set_exception(error)
            else:
                future.set_result(task.result())

        if self._finalizer is None:
            self._finalizer = weakref.finalize(self, _disconnect, self.http, os.getpid())
            self._finalizer.atexit = False
        task = spawn(operation)
        if not is_close:
            self._operations.add(task)
            if self.is_closed:
                task.cancel()
        task.add_done_callback(finish)
        future.add_done_callback(cancel)

    def clean_up(self, what: str, cleanup: Coroutine[Any, Any, object]) -> asyncio.Task[None]:
        """Runs a cleanup that outlives its caller, and that closing the client waits for."""

        async def logged() -> None:
            try:
                await cleanup
            except FermataError as error:
                log.warning("cannot %s: %s", what, error)

        task = spawn(logged())
        self._cleanups.add(task)
        task.add_done_callback(self._cleanups.discard)
        return task

    def fail_open(self, quota: str, error: Unavailable) -> None:
        """Raises the error unless the client fails open."""
        if not self.config.fail_open:
            raise error
        self.http.note_outage(error, path("quotas", quota))
        log.warning("failing open: continuing without quota %r: %s", quota, error)

    @contextlib.asynccontextmanager
    async def turn(self, quota: str, group: Hashable, deadline: float) -> AsyncIterator[None]:
        """Admits waiters in order. One whose deadline has passed goes ahead, to ask the cluster once."""
        line, ticket = self._lines.setdefault(quota, Line()), loop().create_future()
        line.join(group, ticket)
        try:
            if not ticket.done():
                await asyncio.wait([ticket], timeout=deadline - now() if deadline < math.inf else None)
            yield
        finally:
            line.leave(group, ticket)
            if line.is_empty():
                del self._lines[quota]

    async def close(self) -> None:
        """Ends all waits, releases all permits and closes the connections."""
        operations = [*self._operations, *self.refreshes.values()]
        for operation in operations:
            operation.cancel()
        for release in list(self.releases):
            release()
        await asyncio.gather(*operations, return_exceptions=True)
        if self._cleanups:
            await asyncio.wait(self._cleanups, timeout=CLOSE_WAIT_S)
        await self.http.close()

    def close_at_exit(self) -> None:
        if self._operations or self.releases or self._cleanups:
            self._is_exiting = True
            self.run(self.close(), is_close=True)


_clusters: weakref.WeakSet[Cluster] = weakref.WeakSet()


def _disconnect(http: Http, pid: int) -> None:
    if pid == os.getpid():
        loop().call_soon_threadsafe(lambda: spawn(http.close()))


@atexit.register
def _at_exit() -> None:
    for cluster in list(_clusters):
        cluster.close_at_exit()


def _after_fork() -> None:
    for cluster in list(_clusters):
        # Closing the parent's connections here could disturb its requests.
        _inherited.append(cluster.http)
        cluster.reset()


_inherited: list[Http] = []

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
