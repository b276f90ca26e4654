"""A client's state in this process, and the bridge from callers to the background loop."""

import asyncio
import atexit
import os
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import Any, Protocol, TypeVar

from .._base import forks, green, routing, shared_loop
from .._base.json import Json
from .._base.runtime import Blocked, Caller, log, loop, now, spawn, wait_until
from .._config import Config, Portable
from .._context import origin
from .._context.lending import process_lenders
from .._errors import FermataError, QueueFull, QuotaTimeout, Unavailable
from .._http.call import Call
from .._http.sender import Sender
from .declared import Declarations
from .line import Line
from .long_waits import LongWaits
from .renewals import NewLeases, Renewals
from .take_lists import TakeLists

T = TypeVar("T")

# How long closing waits for releases. It covers giving up on a frozen leader.
CLOSE_WAIT_S = 5
WARNINGS_MAX = 1000
FAIL_OPEN_WARNING_INTERVAL_S = 10
# How many unpickled clients stay connected while nothing refers to them.
RECEIVED_MAX = 16


class Tasks(Protocol):
    """What a test node needs of the client's tasks."""

    async def prepare_test_node(self, cluster: "Cluster") -> None: ...

    def forget_test_node(self) -> None: ...


class Cluster:
    def __init__(self, config: Config, is_routable: bool, id: bytes | None = None) -> None:
        self.id = id or os.urandom(16)
        self.config = config
        self._is_routable = is_routable
        self.test_node: tuple[int, str] | None = None
        self.is_fixture_client = False
        self.is_closed = False
        self.declared = Declarations()
        self.tasks: Tasks | None = None
        self.reset()
        _clusters.add(self)
        _by_id[self.id] = self

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpickle, (self.id, self.config.portable, self._is_routable, self.declared.latest())

    def __deepcopy__(self, _: object) -> "Cluster":
        return self

    @property
    def is_on_test_node(self) -> bool:
        """Valid on the loop, where a client under pytest already has its node."""
        return self.is_fixture_client or self.test_node is not None

    def reset(self) -> None:
        """Starts with no connections, work or permits, as a forked child must."""
        self.sender = Sender(self.config)
        self.long_waits = LongWaits(self.sender.send, self.config)
        self.take_lists = TakeLists(self.sender)
        self.process_lenders = process_lenders(self.config)
        self.renewals = Renewals()
        self.new_leases = NewLeases()
        self.releases: set[Callable[[], object]] = set()
        self.lineages: dict[str, tuple[float, set[str]]] = {}
        """Each quota with its ancestors, and when they were read."""
        self.declared.reset()
        self._warnings: set[str] = set()
        self._muted_until: dict[tuple[str, str], float] = {}
        self._operations: dict[Caller, asyncio.Task[None]] = {}
        self._cleanups: set[asyncio.Future[None]] = set()
        self._lines: dict[str, Line] = {}
        self._is_exiting = False
        self._finalizer: weakref.finalize[Any, Any] | None = None

    def run(self, operation: Coroutine[Any, Any, T], is_close: bool = False) -> T:
        """Blocks for an operation. An exception such as KeyboardInterrupt cancels it."""
        forks.check()
        if self._is_routable and not is_close:
            self._route(operation)
        caller = Blocked()
        try:
            loop().post(self._start, operation, caller, is_close)
            result: T = shared_loop.result_of(caller)
            return result
        finally:
            if not caller.is_done:
                loop().post(self._cancel, caller)

    def wait(self, operation: Coroutine[Any, Any, T]) -> T:
        """Like `run`, for an operation that may wait long. In a handler, it ends when the job must stop."""
        attempt = origin.current().attempt
        return self.run(attempt.interruptible(operation) if attempt else operation)

    async def arun(self, operation: Coroutine[Any, Any, T], is_close: bool = False) -> T:
        """Awaits an operation from another event loop. Cancelling the caller cancels it."""
        forks.check()
        if self._is_routable and not is_close:
            self._route(operation)
        source = asyncio.get_running_loop()
        caller: asyncio.Future[T] = source.create_future()
        loop().post_from(source, self._start, operation, caller, is_close)
        try:
            return await caller
        except asyncio.CancelledError:
            loop().post(self._cancel, caller)
            raise

    def may_bypass_loop(self, quota: str) -> bool:
        """Whether a call may bypass the loop: it would overtake no other, and the loop has nothing to add."""
        forks.check()
        if self._operations:
            self.sender.direct.note_overlap()
            return False
        if self.sender.direct.route is None or self.is_closed or self._cleanups or loop().has_posts():
            return False
        is_declared = self.declared.is_stored(quota, self.sender.epoch)
        is_in_test = self.is_fixture_client or (self._is_routable and routing.router())
        return is_declared and not is_in_test and not green.is_patched()

    async def send(self, call: Call) -> Json:
        """Chooses the sender only once it runs, which is after `_route`."""
        return await self.sender.send(call)

    async def send_for_attempt(self, call: Call) -> Json:
        """In a handler, repeats the call until the job must stop, as it must before its lease ends."""
        attempt = origin.current().attempt
        if attempt is None or attempt.has_ended:
            return await self.send(call)
        return await attempt.interruptible(self.sender.persist(call))

    def _route(self, operation: Coroutine[Any, Any, object]) -> None:
        """Under pytest, moves this client to the current test node before the operation starts."""
        if router := routing.router():
            try:
                node = router.route()
            except BaseException:
                operation.close()
                raise
            if node and node != self.test_node:
                loop().post(self._move, node)

    def _move(self, node: tuple[int, str]) -> None:
        if node == self.test_node:
            return
        if self._finalizer:
            self._finalizer.detach()
        self.sender.close()
        self.test_node, self.config = node, self.config.for_test_node(node[1])
        self.sender, self._finalizer = Sender(self.config), None
        self.long_waits = LongWaits(self.sender.send, self.config)
        self.take_lists = TakeLists(self.sender)
        self.process_lenders = process_lenders(self.config)
        self.lineages.clear()
        self.declared.reset()
        if self.tasks:
            self.tasks.forget_test_node()
        self._warnings.clear()
        self._muted_until.clear()

    def _start(self, operation: Coroutine[Any, Any, T], caller: Caller, is_close: bool) -> None:
        if self._finalizer is None:
            self._finalizer = weakref.finalize(self, _disconnect, self.sender, os.getpid())
            self._finalizer.atexit = False
        if is_close:
            spawn(self._serve(operation, caller))
        elif self.is_closed:
            operation.close()
            self._reply_closed(caller)
        else:
            self._operations[caller] = loop().create_task(self._serve(operation, caller))

    async def _serve(self, operation: Coroutine[Any, Any, T], caller: Caller) -> None:
        try:
            try:
                result = await operation
            finally:
                # Before the reply, so that the caller's next call finds the client idle.
                self._operations.pop(caller, None)
            loop().reply(caller, result)
        except asyncio.CancelledError:
            self._reply_closed(caller)
        except Exception as error:
            loop().reply(caller, error=error)

    def _reply_closed(self, caller: Caller) -> None:
        # At exit only daemon threads still wait, and an error would just print a traceback.
        if not self._is_exiting:
            loop().reply(caller, error=FermataError("the client was closed"))

    def _cancel(self, caller: Caller) -> None:
        if task := self._operations.get(caller):
            # A task that is cancelled before its first step would skip all of `_serve`.
            loop().call_soon(task.cancel)

    def clean_up(self, what: str, cleanup: Coroutine[Any, Any, object]) -> None:
        """Runs a cleanup that outlives its caller, and that closing the client waits for."""

        async def logged() -> None:
            try:
                await cleanup
            except FermataError as error:
                log.warning("cannot %s: %s", what, error)

        self.await_at_close(spawn(logged()))

    def await_at_close(self, cleanup: asyncio.Future[None]) -> None:
        self._cleanups.add(cleanup)
        cleanup.add_done_callback(self._cleanups.discard)

    def warn_once(self, message: str) -> None:
        if message not in self._warnings and len(self._warnings) < WARNINGS_MAX:
            self._warnings.add(message)
            log.warning("%s", message)

    def fail_open(self, quota: str, error: Unavailable) -> None:
        """Raises the error unless the client fails open."""
        if not self.config.fail_open:
            raise error
        self.sender.outage.confirm(str(error))
        self.warn_failing_open(quota, "continuing without quota %r: %s", quota, error)

    def warn_failing_open(self, quota: str, template: str, *args: object) -> None:
        """Logs each kind of warning rarely for each quota, because an outage affects every call."""
        if now() < self._muted_until.get((quota, template), 0):
            return
        if len(self._muted_until) >= WARNINGS_MAX:
            self._muted_until.clear()
        self._muted_until[quota, template] = now() + FAIL_OPEN_WARNING_INTERVAL_S
        log.warning("failing open: " + template, *args)

    async def in_turn(
        self, quota: str, group: Hashable, deadline: float, wait: Callable[[bool], Awaitable[None]]
    ) -> None:
        """Admits waiters in order, and tells `wait` whether it may queue.

        One whose deadline has passed goes ahead, to ask the cluster once.
        """
        if deadline <= now():
            return await wait(True)
        line = self._lines.get(quota) or self._lines.setdefault(quota, Line())
        ticket, is_granted = line.join(group), False
        long_waits = self.long_waits
        long_waits.begin(quota, ticket)
        try:
            while not is_granted:
                if not (ticket.is_admitted or ticket.has_trial):
                    ticket.wakeup = loop().create_future()
                    await wait_until(ticket.wakeup, deadline)
                is_trial, ticket.has_trial = ticket.has_trial and not ticket.is_admitted, False
                try:
                    await wait(not is_trial)
                    is_granted = True
                except QuotaTimeout as error:
                    if is_trial:
                        continue
                    if not isinstance(error, QueueFull) or now() >= deadline:
                        raise
                    if not line.step_back(ticket, error.is_tenant_limit):
                        raise
        finally:
            long_waits.end(quota, ticket)
            line.leave(ticket, is_granted)
            if line.is_empty():
                del self._lines[quota]

    async def close(self) -> None:
        """Ends all waits, releases all permits and closes the connections."""
        operations = [*self._operations.values(), *self.declared.tasks()]
        for operation in operations:
            loop().call_soon(operation.cancel)
        self.long_waits.close()
        for release in list(self.releases):
            release()
        await asyncio.gather(*operations, return_exceptions=True)
        if self._cleanups:
            await asyncio.wait(self._cleanups, timeout=CLOSE_WAIT_S)
        self.sender.close()

    def close_at_exit(self) -> None:
        if self._operations or self.releases or self._cleanups:
            self._is_exiting = True
            self.run(self.close(), is_close=True)


_clusters: weakref.WeakSet[Cluster] = weakref.WeakSet()
_by_id: weakref.WeakValueDictionary[bytes, Cluster] = weakref.WeakValueDictionary()
_received: deque[Cluster] = deque(maxlen=RECEIVED_MAX)


def _unpickle(id: bytes, config: Portable, is_routable: bool, declared: dict[str, Json]) -> Cluster:
    """A pool unpickles a client for each task. They share one, with its connections and known outage."""
    cluster = _by_id.get(id)
    if cluster is None or cluster.is_closed:
        cluster = Cluster(config.load(), is_routable, id)
        _received.append(cluster)
    for quota, limits in declared.items():
        if quota not in cluster.declared:
            cluster.declared.add(quota, limits)
    return cluster


def routable_clusters() -> list[Cluster]:
    """Those of the open clients without a URL, which use the test node under pytest."""
    return [cluster for cluster in list(_clusters) if cluster._is_routable and not cluster.is_closed]


def leave_test_node() -> None:
    """Ends the waits and permits that a test left, while its node can still respond."""
    for cluster in list(_clusters):
        if cluster.test_node:
            cluster.run(cluster.close(), is_close=True)


def _disconnect(sender: Sender, pid: int) -> None:
    if pid == os.getpid():
        loop().post(sender.close)


@atexit.register
def close_all_at_exit() -> None:
    for cluster in list(_clusters):
        cluster.close_at_exit()


def _after_fork() -> None:
    for cluster in list(_clusters):
        # Collecting the parent's connections and tasks here could disturb its requests.
        _inherited.append(vars(cluster).copy())
        cluster.reset()


_inherited: list[object] = []

forks.in_child(_after_fork)
