"""Accounts for every child, by comparing the handlers' records with the cluster's."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any

from .triggers import HANDLERS, has_failed_unexpectedly
from .values import expected_value

# The handlers fail every attempt of the last child in each group of this size.
FAILING_EVERY = 50


class Audit:
    def __init__(
        self, jobs: dict[str, Any], results: dict[str, list[Any]], records: list[Any]
    ) -> None:
        """Takes the cluster's jobs and each parent's children by ID, and the handlers' records."""
        self._jobs, self._results, self._records = jobs, results, records
        # The number of children by parent and attempt.
        self._spawned = {(it["job"], it["attempt"]): it["count"] for it in self._of("parent")}
        # By the parent, its attempt and the child's position. The order is that of their starts.
        self._runs: dict[tuple[str, int, int], list[Any]] = defaultdict(list)
        for run in self._of("child"):
            self._runs[run["parent"], run["parent_attempt"], run["number"]].append(run)

    def check(self) -> Iterator[str]:
        self._print_counts()
        accounted: set[tuple[str, int, int]] = set()
        for parent in self._jobs_of("parent"):
            if "child_counts" in parent:
                yield from self._check_parent(parent)
                numbers = range(self._spawned.get((parent["id"], parent["attempt"]), 0))
                accounted |= {(parent["id"], parent["attempt"], number) for number in numbers}
            elif has_failed_unexpectedly(parent) or parent.get("result") == "succeeded":
                yield f"parent {parent['id']} has no children: {parent.get('error')}"
        for id, attempt, number in self._runs.keys() - accounted:
            yield f"child {number} ran, which no successful attempt {attempt} of {id} spawned"
        listed = {child["id"] for children in self._results.values() for child in children}
        for job in self._jobs_of("child"):
            if job["id"] not in listed:
                yield f"no parent has a result for the child {job['id']}"
        yield from self._check_summaries()
        for event in ("parent", "child", "summary"):
            for language in HANDLERS.keys() - {it["language"] for it in self._of(event)}:
                yield f"no {event} ran in {language}"

    def _check_parent(self, parent: Any) -> Iterator[str]:
        id, attempt = parent["id"], parent["attempt"]
        children, spawned = self._results.get(id, []), self._spawned.get((id, attempt))
        if not spawned == len(children) == len({child["id"] for child in children}):
            yield f"attempt {attempt} of {id} spawned {spawned}, but lists {len(children)} children"
        results = Counter(child.get("result") for child in children)
        tally = {"total": spawned, "succeeded": results["succeeded"], "failed": results["failed"]}
        if parent["child_counts"] != tally:
            yield f"parent {id} counts {parent['child_counts']}, but the tally is {tally}"
        if parent.get("result") != ("failed" if results["failed"] else "succeeded"):
            yield f"parent {id} has the result {parent.get('result')} after {tally}"
        for number, child in enumerate(children):
            yield from self._check_child(child, number, self._runs.get((id, attempt, number), []))

    def _check_child(self, child: Any, number: int, runs: list[Any]) -> Iterator[str]:
        id, result = child["id"], child.get("result")
        job = self._jobs.get(id, {})
        if result not in ("succeeded", "failed") or job.get("result") != result:
            yield f"child {id} has the result {result}, and its job {job.get('result')}"
            return
        if number % FAILING_EVERY == FAILING_EVERY - 1:
            if result == "succeeded":
                yield f"child {id} succeeded, although its handler always fails"
        elif has_failed_unexpectedly(job):
            yield f"child {id} failed: {job.get('error')}"
        for other in {run["job"] for run in runs} - {id}:
            yield f"child {id} also ran as job {other}"
        # An attempt that was refunded or lost may have no run, but none has two.
        attempts = [run["attempt"] for run in runs]
        allowed = [attempt for attempt in range(1, job["attempt"] + 1) if attempt in attempts]
        has_last_run = job["attempt"] in attempts or job.get("reason") == "server_lost"
        if attempts != allowed or not has_last_run:
            yield f"child {id} {result} in attempt {job['attempt']}, but ran in {attempts}"

    def _check_summaries(self) -> Iterator[str]:
        parents = {job["workflow"]["job"]: job for job in self._jobs_of("parent")}
        summaries = {job["workflow"]["job"]: job for job in self._jobs_of("summary")}
        readers = {record["job"] for record in self._of("summary")}
        for run in (job["id"] for job in self._jobs.values() if job.get("run")):
            summary = summaries.get(run)
            if run not in parents or not summary:
                yield f"run {run} lacks a step"
            elif summary["id"] not in readers and summary.get("reason") != "server_lost":
                yield f"the summary of run {run} read no results: {summary.get('error')}"
        for record in self._of("summary"):
            if parent := parents.get(record["run"]):
                yield from self._check_summary(record, parent)
            else:
                yield f"summary {record['job']} ran without a parent"

    def _check_summary(self, record: Any, parent: Any) -> Iterator[str]:
        name, children = f"summary {record['job']}", self._results.get(parent["id"], [])
        has_succeeded = parent.get("result") == "succeeded"
        value = expected_value(parent["id"], len(children)) if has_succeeded else None
        if record["value"] != value:
            yield f"{name} read the parent's value {record['value']} instead of {value}"
        if len(record["children"]) != len(children):
            yield f"{name} read {len(record['children'])} of {len(children)} children"
        for number, (read, child) in enumerate(zip(record["children"], children, strict=False)):
            result = child.get("result")
            value = expected_value(parent["id"], number) if result == "succeeded" else None
            if read != (expected := [child["id"], result, value]):
                yield f"{name} read {read} instead of {expected}"

    def _print_counts(self) -> None:
        parents = self._jobs_of("parent")
        successful = {(job["id"], job["attempt"]) for job in parents if "child_counts" in job}
        spawned = sum(self._spawned.get(attempt, 0) for attempt in successful)
        print(
            f"parents: {dict(Counter(job.get('result') for job in parents))}; they spawned"
            f" {spawned} children, and {sum(self._spawned.values()) - spawned} in failed attempts"
        )
        results = Counter(it.get("result") for listed in self._results.values() for it in listed)
        runs = Counter(run["language"] for run in self._of("child"))
        print(f"children: {dict(results)}; their runs: {dict(runs)}")
        summaries = self._of("summary")
        values = sum(value is not None for it in summaries for _, _, value in it["children"])
        print(f"{len(summaries)} summaries read {values} values of children")

    def _of(self, event: str) -> list[Any]:
        return [record for record in self._records if record["event"] == event]

    def _jobs_of(self, event: str) -> list[Any]:
        return [job for job in self._jobs.values() if job["event"] == event]
