"""Schedules, a workflow and notifications, whose jobs run in handlers of both clients."""

import os
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from datetime import datetime, timedelta
from signal import SIGTERM, Signals
from typing import Any

from harness.wait import TIMEOUT_S, wait_for

from .nodes import SoakCluster

# Shorter than the retention of jobs, even with an outage in between.
OBSERVE_EVERY_S = 5
MINUTE = timedelta(minutes=1)
# Its jobs outlast the next due time, which is therefore skipped and notified.
SLOW_S = 70

SCHEDULE = {"schedule": ["* * * * *"]}
# The group keeps the jobs from the other workers, which take any event.
UNDER_QUOTA = {"targets": ["handlers"], "quota": "handlers", "params": {"seconds": 3}}
INLINE = {
    "targets": ["handlers"],
    "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 10}],
}
RETRIED: dict[str, Any] = {
    "targets": ["handlers"],
    "limits": [{"type": "retry", "amount": 2, "duration": 1}],
}
NODES = [
    {"id": "fetch", "event": "fetch"},
    {"id": "parse", "event": "parse"},
    {"id": "report", "event": "report", "after": ["fetch", "parse"]},
]
EVENTS: dict[str, dict[str, Any]] = {
    "alert": INLINE,
    "fetch": UNDER_QUOTA,
    "parse": UNDER_QUOTA,
    "report": INLINE,
    "sync": UNDER_QUOTA | SCHEDULE,
    "slow": INLINE | SCHEDULE | {"params": {"seconds": SLOW_S}, "notify": "alert"},
    "pipeline": SCHEDULE | {"type": "workflow", "run": "cluster", "nodes": NODES},
}
SCHEDULED = [event for event, definition in EVENTS.items() if "schedule" in definition]
HANDLERS = {"python": ["alert", "fetch", "report", "sync"], "typescript": ["parse", "slow"]}
NOT_RUN = ("missed", "skipped", "rejected")


class Triggers:
    def __init__(self, cluster: SoakCluster, commands: dict[str, list[str]]) -> None:
        self._cluster, self._commands = cluster, commands
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._jobs: dict[str, Any] = {}
        self._first_due: dict[str, datetime] = {}
        # The cluster keeps only the last ten of each event.
        self._not_run: dict[str, set[datetime]] = {event: set() for event in SCHEDULED}

    def start(self) -> None:
        cluster = self._cluster
        cluster.keys["handlers"] = cluster.run("key create handlers --role worker").strip()
        cluster.run("quota set handlers --max 2")
        for name in HANDLERS:
            self.start_handlers(name)
        for event, definition in EVENTS.items():
            saved = cluster.api("PUT", f"/v1/events/{event}?status=true", definition)
            if event in SCHEDULED:
                self._first_due[event] = parse(saved["schedule_status"]["next_runs"][0])

    def start_handlers(self, name: str) -> None:
        directory = self._cluster.directory
        env = self._cluster.env("handlers") | {"PATH": os.environ["PATH"]}
        with (directory / f"{name}-handlers.log").open("ab") as log:
            command = self._commands[name] + HANDLERS[name]
            self._processes[name] = subprocess.Popen(
                command, cwd=directory, env=env, stdout=log, stderr=log
            )

    def stop_handlers(self, how: Signals, name: str) -> None:
        self._processes[name].send_signal(how)
        code = self._processes[name].wait(TIMEOUT_S)
        assert code == (0 if how == SIGTERM else -how), f"the {name} worker exited with {code}"

    def observe(self) -> None:
        """Copies jobs and records before they expire. During a fault, the next call catches up."""
        for event in EVENTS:
            jobs = self._cluster.try_list(f"job list --event {event}") or []
            self._jobs |= {job["id"]: job for job in jobs}
        for event in self._cluster.try_list("event list") or []:
            for case in event.get("schedule_status", {}).get("not_run", []):
                self._not_run[event["id"]].add(parse(case["scheduled_at"]))

    def finish(self) -> Iterator[str]:
        """Ends the schedules, and yields each failed check."""
        ended_at = datetime.now().astimezone()
        for event in SCHEDULED:
            self._cluster.run(f"event disable {event}")
        # The last failure may have to wait a minute for its notification.
        wait_for(self._is_idle, "the last scheduled jobs and notifications", SLOW_S + 2 * TIMEOUT_S)
        for name in HANDLERS:
            self.stop_handlers(SIGTERM, name)
        handled = self._cluster.records("handled.jsonl")
        for event in SCHEDULED:
            yield from self._check_due_times(event, ended_at)
        self._print_failures()
        yield from self._check_handlers(Counter(record["job"] for record in handled))
        yield from self._check_steps([record["job"] for record in handled])
        yield from self._check_notifications({it["job"]: it["cases"] for it in handled})

    def close(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()

    def _status(self, event: str) -> Any:
        return self._cluster.api("GET", f"/v1/events/{event}?status=true")

    def _jobs_of(self, event: str) -> list[Any]:
        return [job for job in self._jobs.values() if job["event"] == event]

    def _is_idle(self) -> bool:
        time.sleep(1)
        self.observe()
        is_done = all("result" in job for job in self._jobs.values())
        if not is_done or self._status("alert").get("unreported"):
            return False
        # A notification may have come and gone since the first look.
        self.observe()
        return True

    def _print_failures(self) -> None:
        """A job whose handler is killed may fail, so the reasons are shown but not checked."""
        failed = [job for job in self._jobs.values() if job["result"] == "failed"]
        reasons = Counter((job["event"], job.get("error")) for job in failed)
        for (event, error), count in reasons.items():
            print(f"{event}: {count} failed with: {error}")

    def _check_due_times(self, event: str, ended_at: datetime) -> Iterator[str]:
        status, first = self._status(event)["schedule_status"], self._first_due[event]
        jobs = [job for job in self._jobs_of(event) if job["result"] != "rejected"]
        seen = Counter([parse(job["scheduled_at"]) for job in jobs] + list(self._not_run[event]))
        due = {first + minute * MINUTE for minute in range((max(seen) - first) // MINUTE + 1)}
        counts = {kind: status[kind] for kind in ("submitted", *NOT_RUN)}
        results = dict(Counter(job["result"] for job in jobs))
        print(f"{event}: {len(due)} due times, {counts}; its jobs: {results}")
        for at in sorted(due | set(seen)):
            if seen[at] != (at in due):
                yield f"{event} has {seen[at]} jobs and records for {at}"
        if counts["submitted"] != len(jobs) or sum(counts.values()) != len(due):
            yield f"{event} counts {counts}, but has {len(jobs)} jobs for {len(due)} due times"
        if max(seen) < ended_at - 2 * MINUTE:
            yield f"the schedule of {event} stopped at {max(seen)}"
        if not results.get("succeeded"):
            yield f"no job of {event} succeeded"

    def _check_handlers(self, runs: Counter[str]) -> Iterator[str]:
        yield from (f"a handler ran the unknown job {id}" for id in runs.keys() - self._jobs.keys())
        for id, job in self._jobs.items():
            allowed = [1] if job["result"] == "succeeded" else [0, 1]
            if job["event"] != "pipeline" and runs[id] not in allowed:
                yield f"job {id} of {job['event']} ran {runs[id]} times, and {job['result']}"

    def _check_steps(self, order: list[str]) -> Iterator[str]:
        for run in self._jobs_of("pipeline"):
            steps = [
                job
                for job in self._jobs.values()
                if job.get("workflow", {}).get("job") == run["id"]
            ]
            if len({job["event"] for job in steps}) < len(steps):
                yield f"run {run['id']} repeated a step"
            passed = {job["event"]: job["id"] for job in steps if job["result"] == "succeeded"}
            if (len(passed) == len(NODES)) != (run["result"] == "succeeded"):
                yield f"run {run['id']} {run['result']}, with the successful steps {list(passed)}"
            if "report" in passed:
                earlier = order[: order.index(passed["report"])]
                if not all(passed.get(step) in earlier for step in ("fetch", "parse")):
                    yield f"the report of run {run['id']} did not wait for its predecessors"

    def _check_notifications(self, cases: dict[str, int]) -> Iterator[str]:
        status = self._status("slow")["schedule_status"]
        failures = sum(job["result"] == "failed" for job in self._jobs_of("slow"))
        expected = failures + sum(status[kind] for kind in NOT_RUN)
        sent = [job["id"] for job in self._jobs_of("alert") if job["result"] == "succeeded"]
        reported = sum(cases[id] for id in sent)
        print(f"{len(sent)} notifications reported {reported} cases")
        if reported != expected:
            yield f"notifications reported {reported} of {expected} cases"


def has_failed_unexpectedly(job: Any) -> bool:
    """Killed workers can use up a job's retries. No other fault may fail it."""
    return job.get("result") != "succeeded" and job.get("reason") != "server_lost"


def parse(timestamp: str) -> datetime:
    return datetime.fromisoformat(timestamp)
