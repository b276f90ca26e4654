"""Workers that run functions. The protocol runs on the background loop, so no handler can delay it."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import TypeVar

from .._cluster import Cluster
from .._job import AsyncJob, Job, read_job
from .._running_job import RunningJob
from .._runtime import log, loop, spawn
from .._strict import strict
from . import descendants, propagation, signals
from .handlers import Executor, Threads
from .options import Settings
from .registration import prepare_test_node
from .tasks import Tasks
from .worker_loop import WorkerLoop

J = TypeVar("J", Job, AsyncJob)
Handler = Callable[[RunningJob], object]
AsyncHandler = Callable[[RunningJob], Awaitable[object]]


@strict
class _Worker:
    def __init__(self, cluster: Cluster, handlers: Mapping[str, Handler], settings: Settings) -> None:
        self._cluster = cluster
        self._handlers = dict(handlers)
        self._settings = settings
        self._worker_loop = WorkerLoop(settings)
        self._working: asyncio.Task[None] | None = None
        self._used = threading.Lock()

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
        """Runs on the loop, where a client under pytest already has its node."""
        if self._cluster.test_node or self._cluster.is_fixture_client:
            await prepare_test_node(self._cluster.sender, self._handlers)

    async def _work(self, executor: Executor, until: Job | AsyncJob | None) -> None:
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

    async def _drain_after(self, job: Job | AsyncJob) -> None:
        try:
            await job._wait(None)
        finally:
            self._worker_loop.drain()


def _submitted(job: object, kind: type[J]) -> J:
    if not isinstance(job, kind):
        raise TypeError(f"submit: expected a function that returns the submitted job, got {job!r}")
    return job


@strict
class Worker(_Worker):
    """Runs each job's function on a thread, or in a child process."""

    def run(self) -> None:
        """Works until it has drained, after SIGTERM, Ctrl-C or `fermata workers drain`.

        Raises `FermataError` if a job that it interrupted was not requeued, or the cluster rejects it.
        If a handler on a thread does not stop when it must, the process exits.
        """
        self._cluster.run(self._prepare())
        self._run(None)

    def run_until(self, submit: Callable[[], Job]) -> Job:
        """For tests: calls `submit`, works until its job has ended, and returns that job."""
        self._cluster.run(self._prepare())
        job = _submitted(submit(), Job)
        self._run(job)
        # A wait reports only a summary.
        return Job(self._cluster, self._cluster.run(read_job(self._cluster, job.id)))

    def _run(self, until: Job | None) -> None:
        with self._running():
            self._cluster.run(self._work(self._executor(), until))

    def _executor(self) -> Executor:
        if not self._settings.processes:
            return Threads(self._handlers)
        # Imported here, so that only such a worker loads multiprocessing's connections.
        from .processes import Processes

        return Processes(self._handlers, self._cluster, self._settings)


@strict
class AsyncWorker(_Worker):
    """Runs each job's coroutine as a task."""

    async def run(self) -> None:
        """Like `Worker.run`. Cancelling it cancels the jobs, and waits for their handlers."""
        await self._cluster.arun(self._prepare())
        await self._run(None)

    async def run_until(self, submit: Callable[[], Awaitable[AsyncJob]]) -> AsyncJob:
        """For tests: awaits `submit()`, works until its job has ended, and returns that job."""
        await self._cluster.arun(self._prepare())
        job = _submitted(await submit(), AsyncJob)
        await self._run(job)
        return AsyncJob(self._cluster, await self._cluster.arun(read_job(self._cluster, job.id)))

    async def _run(self, until: AsyncJob | None) -> None:
        with self._running():
            try:
                await self._cluster.arun(self._work(Tasks(self._handlers), until))
            except asyncio.CancelledError:
                await self._cluster.arun(self._stop(), is_close=True)
                raise

    async def _stop(self) -> None:
        self._worker_loop.stop("the worker was cancelled")
        if self._working:
            (error,) = await asyncio.gather(asyncio.shield(self._working), return_exceptions=True)
            if isinstance(error, Exception):
                log.warning("%s", error)
