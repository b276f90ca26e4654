"""Drives a worker's state machine on the background loop: feeds it events, and performs its orders."""

import asyncio
import dataclasses
import functools
import math
import random
import time
from typing import NoReturn

from ..._base.json import Json
from ..._base.runtime import log, loop, now, resolve, spawn, wait_until
from ..._cluster import Cluster
from ..._context.attempt import TIME_LIMIT
from ..._context.output import Budget
from ..._errors import ApiError, FermataError
from ..._http.call import Call, Failure, error_of, path
from ..._http.sender import Sender
from ..._jobs.spawned import without_delay
from ..handlers.child_processes import ChildProcesses
from ..handlers.errors import one_line
from ..handlers.execution import Execution, Executor
from ..handlers.stall import Stall
from ..handlers.values import encode_poll
from ..options import Settings
from . import orders, results, shutdown
from .admission import admission_for
from .events import MachineSettings
from .live import Live
from .machine import STOP_REASONS, Machine
from .orders import Key, PollKind
from .orphans import Orphans
from .registration import declare_tasks, register
from .uploads import upload

# Timers do not count a suspension of the machine, but the lease does.
SLEEP_MAX_S = 1
# A wrapper such as `timeout` can deliver one signal twice.
DEBOUNCE_S = 0.2
LINGER_S = 0.001
# Waking a process takes longer than waking a thread.
PROCESS_LINGER_S = 0.005


class WorkerLoop:
    def __init__(self, settings: Settings) -> None:
        self.skips_child_delays = False
        self._settings = settings
        self._machine = Machine(
            MachineSettings(
                events=frozenset(settings.events),
                grace=settings.grace,
                drain_timeout=settings.drain_timeout,
                requeue=settings.requeue_interrupted,
                linger=PROCESS_LINGER_S if settings.processes else LINGER_S,
                can_kill=settings.processes,
            )
        )
        self._running: dict[Key, Execution] = {}
        self._live = Live(self._running)
        self._budget = Budget()
        self._child_processes = ChildProcesses()
        self._orphans = Orphans()
        self._at_risk: dict[Key, dict[int, int]] = {}
        self._stall = Stall(settings.max_jobs)
        self._wakeup: asyncio.Future[None] | None = None
        self._registering: asyncio.Task[str] | None = None
        self._requests: dict[PollKind | Key, asyncio.Task[None]] = {}
        """The polls and the uploads."""
        self._end: orders.Exit | orders.Finish | None = None
        self._error: Exception | None = None
        """Why no further poll can succeed."""
        self._signals = 0
        self._signalled_at = -math.inf

    def is_free(self) -> bool:
        """Whether it is registered and has no job."""
        return bool(self._registering and self._registering.done()) and not self._machine.ledger.entries

    def drain(self) -> None:
        self._machine.on_drain(now())
        self._note_drain()

    def shut_down(self) -> None:
        self._machine.on_shut_down(now())
        self._note_drain()

    def stop(self, why: str) -> None:
        self._machine.on_stop(now(), why)
        self._note_drain()

    def on_signal(self) -> None:
        if self._machine.ledger.entries:
            self._executor.note_signal()
        if now() < self._signalled_at + DEBOUNCE_S:
            return
        self._signals, self._signalled_at = self._signals + 1, now()
        if self._signals == 1:
            if self._running:
                log.warning("draining; signal again to stop the running jobs (%d)", len(self._running))
            self.shut_down()
        elif self._signals == 2:
            self.stop("a second signal; signal again to exit at once")
        else:
            self._machine.on_stop(now(), "a third signal", grace=0, report=0)
            self._note_drain()

    def _note_drain(self) -> None:
        if self._registering:
            self._registering.cancel()
        self._perform()
        self._wake()

    def _wake(self) -> None:
        if self._wakeup:
            resolve(self._wakeup)

    async def run(self, cluster: Cluster, executor: Executor) -> None:
        self._cluster, self._executor = cluster, executor
        executor.attach(self._wake)
        self._admission = admission_for(executor, self._machine, self._wake)
        executor.open()
        try:
            if self._machine.phase == "working":
                await self._run()
        finally:
            await executor.close()

    async def _run(self) -> None:
        # Its own connections, which closing the client must not disturb.
        sender = self._sender = Sender(self._cluster.config)
        try:
            self._registering = spawn(self._register())
            await asyncio.wait([self._registering])
            if self._registering.cancelled():
                return
            self._worker_id = self._registering.result()
            self._incarnation, self._epoch = time.time_ns() // 1000, sender.epoch
            log.info("worker %s takes the jobs of %s", self._worker_id, ", ".join(self._settings.events))
            try:
                end = await self._work()
            finally:
                for task in self._requests.values():
                    task.cancel()
            if isinstance(end, orders.Exit):
                await self._exit(end)
            if self._error:
                raise self._error
            if end.outcome == "leave":
                await shutdown.leave(sender, self._worker_id, self._incarnation, end.holds)
        finally:
            sender.close()
        if end.failure or end.not_requeued or end.unreported:
            counts = (
                f"jobs stopped and not requeued: {end.not_requeued}, results not reported: {end.unreported}"
            )
            raise FermataError(f"{end.failure or 'the drain was incomplete'}; {counts}")

    async def _register(self) -> str:
        await self._executor.wait_until_ready()
        versions = await declare_tasks(self._cluster, self._settings)
        self._settings = dataclasses.replace(self._settings, task_versions=versions)
        return await register(self._sender, self._settings, self._settings.worker_id)

    async def _work(self) -> orders.Exit | orders.Finish:
        machine, executor, has_failed = self._machine, self._executor, False
        while True:
            # Read once, or a deadline that passes meanwhile would be neither due nor awaited.
            time = now()
            if executor.failure and not has_failed:
                has_failed = True
                log.error("%s; draining", executor.failure)
                machine.on_drain(time, executor.failure)
            self._child_processes.observe()
            self._stall.observe(self._running.values(), time)
            if self._live.has_new_progress(time):
                machine.on_progress()
            next_at = self._admission.update()
            machine.tick(time, jitter=random.uniform(0.5, 1))
            if machine.phase != "working":
                executor.drain()
            self._wakeup = loop().create_future()
            self._perform()
            if self._end:
                return self._end
            progress_at = self._live.next_progress_check if self._running else math.inf
            await wait_until(self._wakeup, min(machine.wake_at, next_at, progress_at, time + SLEEP_MAX_S))

    def _perform(self) -> None:
        pending = self._machine.orders.copy()
        self._machine.orders.clear()
        started = []
        for order in pending:
            match order:
                case orders.Start():
                    started.append(self._begin(order))
                case orders.Forget(key=key):
                    self._cancel_upload(key)
                    self._live.forget(key)
                case orders.Poll(kind=kind):
                    self._requests[kind] = spawn(self._poll(order, self._body(order)))
                case orders.Register(kind=kind):
                    self._requests[kind] = spawn(self._register_again(kind))
                case orders.Stop(key=key):
                    if not self._running[key].attempt.stop_reason and not self._settings.processes:
                        self._at_risk[key] = self._orphans.at_risk()
                    self._running[key].attempt.stop(STOP_REASONS[order.reason])
                case orders.Kill(key=key):
                    self._executor.kill(self._running[key])
                case orders.DeclineResult(key=key):
                    self._running[key].attempt.set_decline_result(order.is_stored)
                case orders.Upload(key=key):
                    self._requests[key] = spawn(self._upload(key, self._live.ended[key].result["children"]))
                case orders.FailUpload(key=key):
                    self._cancel_upload(key)
                    self._live.describe(order)
                case orders.Warn(topic="overdue"):
                    log.error("%s", order.message)
                case orders.Warn(topic="unreachable" | "standby" | "too_large"):
                    log.warning("worker %s %s", self._worker_id, order.message)
                case orders.Warn():
                    log.warning("%s", order.message)
                case orders.Exit(cause="lease"):
                    shutdown.exit_now(order.why)
                case orders.Exit() | orders.Finish():
                    self._end = order
        if started:
            self._executor.start(started)
            self._admission.note_start(sum(bool(it.offer.get("confirmed")) for it in started))

    def _body(self, poll: orders.Poll) -> Json:
        return self._live.complete(now(), poll) | {"incarnation": self._incarnation}

    async def _poll(self, poll: orders.Poll, body: Json) -> None:
        machine, kind, wait = self._machine, poll.kind, body["wait_ms"] / 1000
        try:
            call = Call("POST", path("servers", self._worker_id, "poll"), encode_poll(body), hold=wait)
            # The worker's jobs belong to this cluster, and not to one that replaces it.
            call.epoch, call.may_be_applied, call.response_timeout = self._epoch, True, poll.timeout
            status, response = await self._sender.attempt(call, is_urgent=not wait)
            if status < 300:
                machine.on_response(now(), kind, response)
                self._live.note_success(body)
                self._executor.renew(machine.lease.usable_until, machine.lease.exit_at)
            else:
                self._live.note_failure()
                error = error_of(status, response)
                code = error.code if isinstance(error, ApiError) else ""
                if not machine.on_rejected(now(), kind, status, code, str(error)):
                    self._error = error
            self._perform()
        except (Failure, ApiError) as failure:
            self._live.note_failure()
            machine.on_failed(now(), kind, str(failure))
        except Exception as error:
            self._on_fatal(error)
        self._wake()

    async def _register_again(self, kind: PollKind) -> None:
        try:
            await register(self._sender, self._settings, self._worker_id)
            self._machine.on_registered(now(), kind)
        except Exception as error:
            self._on_fatal(error)
        self._wake()

    def _on_fatal(self, error: Exception) -> None:
        self._error = error
        self._machine.on_fatal(now(), str(error))
        self._perform()

    async def _upload(self, key: Key, children: list[bytes]) -> None:
        cause = None
        try:
            if self.skips_child_delays:
                children = list(map(without_delay, children))
            await upload(self._sender, self._epoch, key, children)
        except Exception as error:
            log.error("job %s failed, because its children were rejected: %s", key[0], error)
            cause = one_line(error)
        del self._requests[key]
        self._machine.on_uploaded(key, cause)
        self._perform()
        self._wake()

    def _cancel_upload(self, key: Key) -> None:
        if task := self._requests.pop(key, None):
            task.cancel()

    def _begin(self, start: orders.Start) -> Execution:
        key, lease = start.key, self._machine.lease
        execution = self._running[key] = Execution.of(
            start.offer | {"traceparent": start.traceparent},
            self._cluster,
            lambda: lease.usable_until,
            functools.partial(loop().post, self._on_return, key),
        )
        # A reference to the execution would form a cycle, whose collection costs a fifth of an empty job.
        execution.attempt.on_report = functools.partial(loop().post, self._on_report, key)
        execution.attempt.buffer.budget = self._budget
        return execution

    def _on_report(self, key: Key) -> None:
        if not (execution := self._running.get(key)):
            return
        if execution.job.reported.get("retry") is False and execution.attempt.is_decline_stored is None:
            self._machine.on_declined(key)
            self._wake()

    def _on_return(self, key: Key, _: Execution) -> None:
        if at_risk := self._at_risk.pop(key, None):
            self._orphans.end(at_risk, lambda: self._on_end(key))
        else:
            self._on_end(key)

    def _on_end(self, key: Key) -> None:
        # An exit reports its handlers before they return.
        if not (execution := self._running.pop(key, None)):
            return
        self._live.ended[key] = execution
        ending, reason = results.ending_of(execution), execution.attempt.stop_reason
        if reason and "finished" in ending.completion:
            is_stale = "stale" in self._machine.ledger.running[key].stops
            outcome = "too late to count" if is_stale else "and is reported as finished"
            log.warning("job %s returned without noticing its stop, %s: %s", key[0], outcome, reason)
        if ending.completion["code"] and not ending.is_interrupted:
            ending.suspects_child = execution.has_child_error or self._child_processes.has_one_just_ended()
        self._machine.on_ended(now(), key, ending)
        if self._machine.orders:
            self._perform()
        self._wake()

    async def _exit(self, order: orders.Exit) -> NoReturn:
        reports_afterwards = shutdown.can_report_after_exit()
        for key, execution in list(self._running.items()):
            # An unreported job counts as lost, so one that is over its time limit would overrun again.
            if reports_afterwards or execution.attempt.stop_reason == TIME_LIMIT:
                whose = "the handler" if key in order.keys else "another handler"
                execution.result = {"code": 1, "description": f"{whose} did not stop, so its worker exited"}
                execution.attempt.is_interrupted = True
                execution.attempt.output.close()
                self._on_end(key)
        poll = self._machine.last_poll(now())
        self._perform()
        body = self._body(poll)
        results.fit_last_poll(body["completed"])
        if reports_afterwards:
            shutdown.exit_and_report(order.why, self._cluster.config, self._worker_id, body)
        await shutdown.report_and_exit(order.why, self._sender, self._worker_id, body)
