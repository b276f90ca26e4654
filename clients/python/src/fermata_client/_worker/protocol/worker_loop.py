"""A worker's event loop, a task on the background loop: it starts and stops handlers, and drains.

working ──► draining: jobs finish ──► stopping: handlers are told ──► one that goes on loses its process
"""

import asyncio
import dataclasses
import functools
import math
from typing import NoReturn

from ..._base.json import Json
from ..._base.runtime import log, loop, now, resolve, spawn, wait_until
from ..._cluster import Cluster
from ..._context.attempt import LEASE_ENDING, SHUTDOWN, STALE, TIME_LIMIT
from ..._context.output import Budget
from ..._errors import FermataError
from ..._http.sender import Sender
from ..._jobs.spawned import without_delay
from ..._quotas.completion import ENDED_CODES
from ..handlers.child_processes import WINDOW_S, ChildProcesses
from ..handlers.errors import one_line
from ..handlers.execution import CODE_INTERRUPTED, Execution, Executor
from ..handlers.stall import Stall
from ..options import Settings
from . import shutdown
from .admission import BLOCKED_S, admission_for
from .ledger import Key, Ledger, key_of, references
from .orphans import Orphans
from .polls import Polls
from .registration import declare_tasks, register
from .uploads import upload

# How long a worker that has stopped its jobs tries to report them.
REPORT_TIME_S = 10
# Timers do not count a suspension of the machine, but the lease does.
SLEEP_MAX_S = 1
# A wrapper such as `timeout` can deliver one signal twice.
DEBOUNCE_S = 0.2

_STOP_REASONS = {"cancelled": "it was cancelled", "time_limit": TIME_LIMIT, "stale": STALE}
# The cluster has not asked for these. A handler can notice the lease's end before a reason is set.
_OWN_STOPS = (SHUTDOWN, LEASE_ENDING, None)


class WorkerLoop:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.skips_child_delays = False
        self._ledger = Ledger()
        self._budget = Budget()
        self._wakeup: asyncio.Future[None] | None = None
        self._registering: asyncio.Task[str] | None = None
        self._drain_ends: float | None = None
        self._reports_end: float | None = None
        """Set once the worker stops its jobs."""
        self._grace_ends: dict[Execution, float] = {}
        self._stale: set[Execution] = set()
        self._last_started: set[Execution] = set()
        """Those of the last start that still run."""
        self._linger_ends = -math.inf
        self._failure: str | None = None
        self._child_processes = ChildProcesses()
        self._orphans = Orphans()
        self._stall = Stall(settings.max_jobs)
        self._at_risk: dict[Execution, dict[int, int]] = {}
        self._outside_retry_on: set[Key] = set()
        """The failures whose retry only a task's `retry_on` has declined. An interruption undoes that."""
        self._is_shutting_down = False
        self._not_requeued = 0
        self._signals = 0
        self._signalled_at = -math.inf

    def is_free(self) -> bool:
        """Whether it is registered and has no job."""
        return bool(self._registering and self._registering.done()) and self._ledger.is_empty()

    def drain(self) -> None:
        if self._drain_ends is None:
            self._drain_ends = now() + self._settings.drain_timeout
            self._ledger.drop_offers()
            if self._registering:
                self._registering.cancel()
            self._wake()

    def shut_down(self) -> None:
        """Drains because the process is to end. Its children may have got the same signal."""
        self._is_shutting_down = True
        self.drain()
        while self._ledger.withheld:
            self._interrupt(self._ledger.withheld.popitem()[0])
        self._wake()

    def stop(self, why: str) -> None:
        self.drain()
        if self._reports_end is None:
            if self._ledger.running:
                log.warning("telling %d jobs to stop: %s", len(self._ledger.running), why)
            self._reports_end = now() + self._settings.grace + REPORT_TIME_S
            for execution in self._ledger.running.values():
                self._tell(execution, SHUTDOWN)
            self._wake()

    def on_signal(self) -> None:
        if not self._ledger.is_empty():
            self._executor.note_signal()
        if now() < self._signalled_at + DEBOUNCE_S:
            return
        self._signals, self._signalled_at = self._signals + 1, now()
        if self._signals == 1:
            if self._ledger.running:
                log.warning("draining; signal again to stop the running jobs (%d)", len(self._ledger.running))
            self.shut_down()
        elif self._signals == 2:
            self.stop("a second signal; signal again to exit at once")
        else:
            self._grace_ends, self._reports_end = dict.fromkeys(self._grace_ends, now()), now()
            self._wake()

    async def run(self, cluster: Cluster, executor: Executor) -> None:
        self._cluster, self._config, self._executor = cluster, cluster.config, executor
        executor.attach(self._wake)
        self._admission = admission_for(executor, self._ledger, self._wake)
        executor.open()
        try:
            if self._drain_ends is None:
                await self._run()
        finally:
            await executor.close()

    async def _run(self) -> None:
        # Its own connections, which closing the client must not disturb.
        sender = self._sender = Sender(self._config)
        try:
            self._registering = spawn(self._register())
            await asyncio.wait([self._registering])
            if self._registering.cancelled():
                return
            worker_id = self._registering.result()
            log.info("worker %s takes the jobs of %s", worker_id, ", ".join(self._settings.events))
            polls = self._polls = Polls(
                sender, self._settings, worker_id, self._ledger, self._admission, self._apply, self._wake
            )
            try:
                await self._work()
            finally:
                polls.close()
                for task in self._ledger.uploads.values():
                    task.cancel()
            if polls.error:
                raise polls.error
            if not polls.is_on_standby:
                await shutdown.leave(sender, worker_id, polls.incarnation, references(self._ledger.holds()))
        finally:
            sender.close()
        unreported = len(self._ledger.ended)
        if self._failure or self._not_requeued or unreported:
            counts = (
                f"jobs stopped and not requeued: {self._not_requeued}, results not reported: {unreported}"
            )
            raise FermataError(f"{self._failure or 'the drain was incomplete'}; {counts}")

    async def _register(self) -> str:
        await self._executor.wait_until_ready()
        versions = await declare_tasks(self._cluster, self._settings)
        self._settings = dataclasses.replace(self._settings, task_versions=versions)
        return await register(self._sender, self._settings, self._settings.worker_id)

    async def _work(self) -> None:
        ledger, polls = self._ledger, self._polls
        while True:
            if polls.error:
                self.stop(str(polls.error))
                while ledger.declining:
                    ledger.declining.popitem()[1].attempt.set_decline_result(False)
            if self._executor.failure and not self._failure:
                self._failure = self._executor.failure
                log.error("%s; draining", self._failure)
                self.drain()
            if self._drain_ends is not None:
                self._executor.drain()
            self._child_processes.observe()
            self._stall.observe(ledger.running.values(), now())
            next_at = min(await self._enforce_deadlines(), self._ledger.release_withheld(now()))
            next_at = min(next_at, self._admission.update(bool(self._grace_ends)))
            polls.is_draining, polls.is_busy = self._drain_ends is not None, self._admission.is_busy()
            gives_up = polls.error or (self._reports_end is not None and now() >= self._reports_end)
            if polls.is_draining and (ledger.is_empty() or (gives_up and not ledger.running)):
                return
            if not polls.error:
                lingers = self._is_lingering()
                next_at = min(next_at, polls.send(not lingers), self._linger_ends if lingers else math.inf)
            self._wakeup = loop().create_future()
            await wait_until(self._wakeup, next_at)

    def _is_lingering(self) -> bool:
        """A report also waits for the event loop's response, without which it cannot ask for more jobs."""
        is_awaited = self._last_started or self._admission.is_probing()
        return (
            bool(self._ledger.ended and is_awaited and not self._ledger.declining)
            and now() < self._linger_ends
        )

    def _wake(self) -> None:
        if self._wakeup:
            resolve(self._wakeup)

    async def _enforce_deadlines(self) -> float:
        """Returns the next one."""
        running, polls = self._ledger.running, self._polls
        # Read once, or a deadline that passes during this call would be neither due nor awaited.
        time = now()
        if time >= polls.usable_until:
            # No grace applies, because a handler may go on if the lease is renewed after all.
            for execution in running.values():
                self._stop_handler(execution, LEASE_ENDING)
        if time >= polls.exit_at and not all(map(self._executor.kill, running.values())):
            shutdown.exit_now(f"{LEASE_ENDING}, and these jobs still run: {', '.join(running)}")
        if self._drain_ends is not None and time >= self._drain_ends:
            self.stop("the drain timeout has expired")
        if self._reports_end is not None and time >= self._reports_end - REPORT_TIME_S:
            self._interrupt_uploads()
        overdue = [execution for execution, ends in self._grace_ends.items() if time >= ends]
        if not all(map(self._executor.kill, overdue)):
            await self._on_overdue(overdue)
        times = (polls.usable_until, polls.exit_at, self._drain_ends or 0, *self._grace_ends.values())
        return min([time + SLEEP_MAX_S, *(due for due in times if due > time)])

    async def _on_overdue(self, overdue: list[Execution]) -> None:
        """Only the end of the process stops a function, so that waits for the other jobs."""
        jobs = ", ".join(execution.job.id for execution in overdue)
        why = f"these jobs did not stop within the grace period: {jobs}"
        if not self._failure:
            self._failure = why
            log.error("%s; draining", why)
            self.drain()
        # The others cannot finish either while the event loop is blocked.
        is_blocked = self._admission.blocked_s() >= max(self._settings.grace, BLOCKED_S)
        if is_blocked or (len(overdue) == len(self._ledger.running) and not self._ledger.uploads):
            await self._exit(why, overdue)

    async def _exit(self, why: str, overdue: list[Execution]) -> NoReturn:
        polls, reports_afterwards = self._polls, shutdown.can_report_after_exit()
        for execution in list(self._ledger.running.values()):
            # An unreported job counts as lost, so one that is over its time limit would overrun again.
            if reports_afterwards or execution.attempt.stop_reason == TIME_LIMIT:
                whose = "the handler" if execution in overdue else "another handler"
                execution.result = {"code": 1, "description": f"{whose} did not stop, so its worker exited"}
                execution.attempt.is_interrupted = True
                execution.attempt.output.close()
                self._on_end(execution)
        self._interrupt_uploads()
        polls.is_draining = True
        polls.close()
        report = polls.body({"completed": self._ledger.last_completions()})
        if reports_afterwards:
            shutdown.exit_and_report(why, self._config, polls.worker_id, report)
        await shutdown.report_and_exit(why, self._sender, polls.worker_id, report)

    def _tell(self, execution: Execution, reason: str) -> bool:
        is_new = execution not in self._grace_ends
        self._grace_ends.setdefault(execution, now() + self._settings.grace)
        self._stop_handler(execution, reason)
        return is_new

    def _stop_handler(self, execution: Execution, reason: str) -> None:
        if not execution.attempt.stop_reason and not self._settings.processes:
            self._at_risk[execution] = self._orphans.at_risk()
        execution.attempt.stop(reason)

    def _apply(self, response: Json, forgotten: set[Key]) -> bool:
        """Returns whether the response has changed anything."""
        self._executor.renew(self._polls.usable_until, self._polls.exit_at)
        changes = [self._on_completed(result) for result in response["completed"]]
        changes += [self._on_decline_result(result) for result in response.get("no_retry", ())]
        started: list[Execution] = []
        traces = response.get("traceparents", {})
        for result in response["started"]:
            changes.append(self._on_confirmed(result, traces.get(result["job"]), started))
        changes += [
            self._on_stop_order(order) for order in response["stop"] if key_of(order) not in forgotten
        ]
        if response.get("drain"):
            self.drain()
        admitted = len(started)
        for offer in response["launches"]:
            if key_of(offer) not in forgotten:
                self._on_offer(offer, traces.get(offer["job"]), started)
        if started:
            self._last_started, self._linger_ends = set(started), now() + self._executor.linger_s
            self._executor.start(started)
            self._admission.note_start(len(started) - admitted)
        # The cluster holds a long poll back while it has only the same offers.
        return any(changes) or bool(response["launches"])

    def _on_completed(self, result: Json) -> bool:
        error, key = result.get("error"), key_of(result)
        if error == "invalid_request":
            return self._on_invalid(key)
        if error is None or error in (*ENDED_CODES, "not_active"):
            # A repeated completion is stale if the first one has requeued the job.
            has_ended = error != "stale_attempt" and result.get("state") in ("complete", "aborted")
            if has_ended and self._ledger.awaits_requeue(key):
                self._note_not_requeued()
            self._ledger.forget(key)
            return True
        return False

    def _on_report(self, execution: Execution) -> None:
        job = execution.job
        is_undecided = job.reported.get("retry") is False and execution.attempt.is_decline_stored is None
        if is_undecided and self._ledger.running.get(job.id) is execution:
            self._ledger.declining[job.id, job.attempt] = execution
            self._wake()

    def _on_decline_result(self, result: Json) -> bool:
        error, key = result.get("error"), key_of(result)
        if error not in (None, *ENDED_CODES) or not (execution := self._ledger.declining.pop(key, None)):
            return False
        if error:
            self._on_stop_order(result | {"reason": "stale"})
        execution.attempt.set_decline_result(error is None)
        return True

    def _on_invalid(self, key: Key) -> bool:
        """The attempt stays listed, or the cluster could deliver it again as one that has not begun."""
        if self._ledger.drop_cost(key):
            log.warning("the cluster rejected the cost of job %s; reporting its result without it", key[0])
        elif self._ledger.drop_value(key):
            log.warning("the cluster rejected the value of job %s; reporting its result without it", key[0])
        elif self._ledger.drop_details(key):
            log.warning("the cluster rejected the result of job %s; reporting only its code", key[0])
        else:
            return False
        return True

    def _on_offer(self, offer: Json, traceparent: str | None, started: list[Execution]) -> None:
        """A confirmed offer may come more than once, and only this worker can prevent a second run."""
        key = key_of(offer)
        if self._drain_ends is not None or self._ledger.has_begun(key):
            return
        if offer.get("event") not in self._settings.events:
            # Only a drain returns an offer without a failure or a timeout.
            self._failure = f"job {offer['job']} is of an event without a handler; check the worker's filter"
            self.drain()
        elif offer.get("confirmed") and offer["job"] not in self._ledger.running:
            self._ledger.take_offer(key)
            started.append(self._begin(offer, traceparent))
        else:
            self._ledger.offers.setdefault(key, offer)

    def _on_confirmed(self, result: Json, traceparent: str | None, started: list[Execution]) -> bool:
        error, key = result.get("error"), key_of(result)
        if error in ENDED_CODES:
            self._ledger.forget(key)
            return True
        offer = self._ledger.take_offer(key) if error is None and result.get("state") == "active" else None
        if offer:
            execution = self._begin(offer, traceparent)
            started.append(execution)
            if self._reports_end is not None:
                self._tell(execution, SHUTDOWN)
        return offer is not None

    def _begin(self, offer: Json, traceparent: str | None) -> Execution:
        execution = self._ledger.running[offer["job"]] = Execution.of(
            offer | {"traceparent": traceparent},
            self._cluster,
            lambda: self._polls.usable_until,
            functools.partial(loop().post, self._on_return),
        )
        execution.attempt.on_report = lambda: loop().post(self._on_report, execution)
        execution.attempt.buffer.budget = self._budget
        return execution

    def _on_stop_order(self, order: Json) -> bool:
        key, reason = key_of(order), str(order["reason"])
        is_stale = reason == "stale"
        if execution := self._ledger.execution(key):
            if is_stale:
                self._stale.add(execution)
            return self._tell(execution, _STOP_REASONS.get(reason, reason))
        # After a time limit the children still start, because the handler has finished.
        if key in self._ledger.uploads and reason == "cancelled":
            self._ledger.fail_upload(key, CODE_INTERRUPTED, f"stopped: {_STOP_REASONS[reason]}")
            return True
        # Only the completion's result says whether the job was requeued.
        if not is_stale or self._ledger.awaits_requeue(key):
            return False
        self._ledger.forget(key)
        return True

    def _on_return(self, execution: Execution) -> None:
        if at_risk := self._at_risk.pop(execution, None):
            self._orphans.end(at_risk, lambda: self._on_end(execution))
        else:
            self._on_end(execution)

    def _on_end(self, execution: Execution) -> None:
        job, attempt, result = execution.job, execution.attempt, execution.result
        del self._ledger.running[job.id]
        self._last_started.discard(execution)
        self._grace_ends.pop(execution, None)
        if attempt.is_interrupted and result["code"] == 0:
            result = {
                "code": CODE_INTERRUPTED,
                "description": f"stopped: {attempt.stop_reason or LEASE_ENDING}",
            }
        elif "throttled" in job.reported and result["code"] == 0:
            # It is the job's error if the cluster cannot requeue it.
            result = {"code": 0, "description": "refused by the vendor"}
        elif "finished" in result and attempt.stop_reason:
            outcome = "too late to count" if execution in self._stale else "and is reported as finished"
            log.warning(
                "job %s returned without noticing its stop, %s: %s", job.id, outcome, attempt.stop_reason
            )
        key = job.id, job.attempt
        if "retry" in result:
            if attempt.is_interrupted or job.reported.keys() & {"retry", "throttled"}:
                del result["retry"]
            else:
                self._outside_retry_on = {key, *(self._outside_retry_on & self._ledger.withheld.keys())}
        completion = job.reported | {"job": job.id, "attempt": job.attempt} | result
        self._ledger.end(key, completion, attempt.buffer)
        if execution in self._stale:
            self._stale.remove(execution)
            self._ledger.forget(key)
        elif attempt.is_interrupted:
            if attempt.stop_reason in _OWN_STOPS:
                self._interrupt(key)
        elif children := result.get("children"):
            self._ledger.ended[key]["children"] = len(children)
            if self.skips_child_delays:
                children = list(map(without_delay, children))
            self._ledger.uploads[key] = spawn(self._upload(key, children))
        elif result["code"] and attempt.stop_reason in _OWN_STOPS and self._suspects_child(execution):
            if self._is_shutting_down:
                self._interrupt(key)
            else:
                self._ledger.withheld[key] = now() + WINDOW_S
        self._wake()

    async def _upload(self, key: Key, children: list[bytes]) -> None:
        try:
            await upload(self._sender, self._polls.epoch, key, children)
        except Exception as error:
            log.error("job %s failed, because its children were rejected: %s", key[0], error)
            self._ledger.fail_upload(key, 1, f"cannot spawn: {one_line(error)}")
        else:
            del self._ledger.uploads[key]
        self._wake()

    def _interrupt_uploads(self) -> None:
        for key in list(self._ledger.uploads):
            self._ledger.fail_upload(key, CODE_INTERRUPTED, f"stopped: {SHUTDOWN}")
            self._interrupt(key)

    def _suspects_child(self, execution: Execution) -> bool:
        return execution.has_child_error or self._child_processes.has_one_just_ended()

    def _interrupt(self, key: Key) -> None:
        if key in self._outside_retry_on:
            self._ledger.ended[key].pop("retry", None)
        if self._settings.requeue_interrupted:
            self._ledger.ended[key]["requeue"] = True
        else:
            self._note_not_requeued()

    def _note_not_requeued(self) -> None:
        # What an earlier outage has interrupted says nothing about the drain.
        if self._drain_ends is not None:
            self._not_requeued += 1
