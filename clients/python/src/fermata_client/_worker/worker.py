"""Workers that run functions. The protocol runs on the background loop, so no handler can delay it."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, TypeVar

from .._base.importing import GUARD
from .._base.runtime import log, loop, spawn
from .._base.strict import strict
from .._cluster import Cluster
from .._context import propagation
from .._jobs.job import AsyncJob, Job, read_job
from .._jobs.running_job import RunningJob
from . import signals, takeover
from .handlers import descendants, task_handlers
from .handlers.asyncio_tasks import AsyncioTasks
from .handlers.execution import Executor, Threads
from .idle import IdleWait
from .options import Settings
from .protocol.registration import prepare_test_node
from .protocol.worker_loop import WorkerLoop

J = TypeVar("J", Job[Any], AsyncJob[Any])
V = TypeVar("V")
_Wait = Callable[[], Awaitable[None]]
Handler = Callable[[RunningJob], object]
AsyncHandler = Callable[[RunningJob], Awaitable[object]]


@strict
class _Worker:
    def __init__(self, cluster: Cluster, settings: Settings) -> None:
        self._cluster = cluster
        self._settings = settings
        self._worker_loop = WorkerLoop(settings)
        self._working: asyncio.Task[None] | None = None
        self._used = threading.Lock()
        takeover.note_worker(settings)

    def drain(self) -> None:
        """Accepts no more jobs, so that `run` returns once the running ones have ended. It is thread-safe."""
        loop().post(self._worker_loop.shut_down)

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        if not self._used.acquire(blocking=False):
            raise RuntimeError("a worker runs once; call worker() again")
        propagation.install()
        descendants.mark()
        with signals.listening(lambda: loop().post(self._worker_loop.on_signal)):
            yield

    async def _prepare(self) -> None:
        if self._cluster.is_on_test_node:
            await prepare_test_node(self._cluster, self._settings)

    async def _prepare_idle_wait(self) -> IdleWait:
        idle = IdleWait(self._cluster, self._settings.events, self._worker_loop.is_free)
        await idle.begin()
        await self._prepare()
        self._worker_loop.skips_child_delays = True
        return idle

    async def _ended(self, idle: IdleWait, kind: type[J]) -> list[J]:
        tasks = {task.name: task for task in self._settings.tasks}
        return [kind(self._cluster, job, tasks.get(job.get("event", ""))) for job in await idle.ended()]

    async def _work(self, executor: Executor, until: _Wait | None) -> None:
        # A task of its own, because it must enforce the lease for as long as any handler runs.
        working = self._working = spawn(self._worker_loop.run(self._cluster, executor))
        waiting = spawn(self._drain_after(until)) if until else None
        try:
            await asyncio.shield(working)
        except asyncio.CancelledError:
            self._worker_loop.stop("the worker was cancelled, or its client closed")
            raise
        finally:
            if waiting:
                waiting.cancel()
        if waiting and waiting.done() and not waiting.cancelled():
            waiting.result()

    async def _drain_after(self, wait: _Wait) -> None:
        try:
            await wait()
        finally:
            self._worker_loop.drain()


def _refuse_import(may_serve: bool) -> None:
    if takeover.skips_worker(may_serve):
        raise RuntimeError(f"a new process is importing this script; run the worker under `{GUARD}`")


def _submitted(job: object, kind: type[J]) -> J:
    if not isinstance(job, kind):
        raise TypeError(f"submit: expected a function that returns the submitted job, got {job!r}")
    return job


@strict
class Worker(_Worker):
    """Runs each job's function on a thread, or in a child process."""

    def run(self) -> None:
        """Works until it has drained, after SIGTERM, SIGHUP, Ctrl-C or `fermata workers drain`.

        Raises `FermataError` if a job that it interrupted was not requeued, or the cluster rejects it.
        If a handler on a thread does not stop when it must, the process exits.
        """
        if not takeover.skips_worker(may_serve=True):
            self._cluster.run(self._prepare())
            self._run(None)

    def run_until(self, submit: Callable[[], Job[V]]) -> Job[V]:
        """For tests: calls `submit`, works until its job has ended, and returns that job."""
        _refuse_import(may_serve=True)
        self._cluster.run(self._prepare())
        job = _submitted(submit(), Job)
        self._run(lambda: job._wait(None))
        # A wait reports only a summary.
        return Job(self._cluster, self._cluster.run(read_job(self._cluster, job.id)), job._task)

    def run_until_idle(self) -> list[Job]:
        """For a test node: runs jobs, retries and children until none is left, and returns those that ended.

        It skips delays and resets rates. If jobs still cannot start, it raises `FermataError` with the cause.
        """
        _refuse_import(may_serve=True)
        idle = self._cluster.run(self._prepare_idle_wait())
        self._run(idle.wait)
        return self._cluster.run(self._ended(idle, Job))

    def _run(self, until: _Wait | None) -> None:
        with self._running():
            self._cluster.run(self._work(self._executor(), until))

    def _executor(self) -> Executor:
        if not self._settings.processes:
            return Threads(self._settings.handlers or task_handlers.for_threads(self._settings.tasks))
        # Imported here, so that only such a worker loads multiprocessing's connections.
        from .processes.pool import Processes

        return Processes(self._cluster, self._settings)


@strict
class AsyncWorker(_Worker):
    """Runs each job's coroutine as an asyncio task, and a declared task's plain function on a thread."""

    async def run(self) -> None:
        """Like `Worker.run`. Cancelling it cancels the jobs, and waits for their handlers."""
        if not takeover.skips_worker(may_serve=False):
            await self._cluster.arun(self._prepare())
            await self._run(None)

    async def run_until(self, submit: Callable[[], Awaitable[AsyncJob[V]]]) -> AsyncJob[V]:
        """For tests: awaits `submit()`, works until its job has ended, and returns that job."""
        _refuse_import(may_serve=False)
        await self._cluster.arun(self._prepare())
        job = _submitted(await submit(), AsyncJob)
        await self._run(lambda: job._wait(None))
        return AsyncJob(self._cluster, await self._cluster.arun(read_job(self._cluster, job.id)), job._task)

    async def run_until_idle(self) -> list[AsyncJob]:
        """Like `Worker.run_until_idle`."""
        _refuse_import(may_serve=False)
        idle = await self._cluster.arun(self._prepare_idle_wait())
        await self._run(idle.wait)
        return await self._cluster.arun(self._ended(idle, AsyncJob))

    def _executor(self) -> Executor:
        if not (tasks := self._settings.tasks):
            return AsyncioTasks(self._settings.handlers)
        return AsyncioTasks(task_handlers.for_event_loop(tasks), Threads(task_handlers.for_threads(tasks)))

    async def _run(self, until: _Wait | None) -> None:
        with self._running():
            try:
                await self._cluster.arun(self._work(self._executor(), until))
            except asyncio.CancelledError:
                await self._cluster.arun(self._stop(), is_close=True)
                raise

    async def _stop(self) -> None:
        self._worker_loop.stop("the worker was cancelled")
        if self._working:
            (error,) = await asyncio.gather(asyncio.shield(self._working), return_exceptions=True)
            if isinstance(error, Exception):
                log.warning("%s", error)
