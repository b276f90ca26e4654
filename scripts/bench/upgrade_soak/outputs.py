"""Follows jobs that print numbered lines, and checks those lines and the jobs' values."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from random import Random
from typing import Any

from .load import PATIENCE_S
from .nodes import SoakCluster
from .triggers import HANDLERS, RETRIED, has_failed_unexpectedly
from .values import expected_value

FOLLOW_EVERY_S = 1
# They take 20 seconds and exceed the 4 KiB that a finished job keeps, so only live output has all.
LINES = 200
FOLLOW_TIMEOUT_S = 300
LINE = re.compile(r"line (\d+) of attempt (\d+) of (\S+)\.")
GAP_MARKS = ("[some output is missing]", "[earlier output was cut]")
# A cluster that always reported a gap would otherwise pass.
GAP_SHARE_MAX = 0.25


class Outputs:
    def __init__(self, cluster: SoakCluster, random: Random) -> None:
        self._cluster, self._random = cluster, random

    def define(self) -> None:
        self._cluster.api("PUT", "/v1/events/print", RETRIED)

    def follow(self, language: str) -> None:
        """Submits a job, and records what a reader gets until it has ended."""
        params = {"lines": LINES, "number": self._random.randrange(10**6)}
        if not (id := self._cluster.try_submit("print", params, "--target", language)):
            return
        patience = f"--deadline-s {PATIENCE_S}"
        commands = (f"logs --follow --timeout {FOLLOW_TIMEOUT_S}s", "show --output json")
        logs, show = (self._cluster.cli(*f"job {it} {id} {patience}".split()) for it in commands)
        record = {
            "id": id,
            "output": logs.stdout,
            "job": json.loads(show.stdout or "{}"),
            "errors": [result.stderr for result in (logs, show) if result.returncode],
            "number": params["number"],
        }
        with (self._cluster.directory / f"followed-{language}.jsonl").open("a") as file:
            print(json.dumps(record), file=file)

    def check(self) -> Iterator[str]:
        for language in HANDLERS:
            yield from check_records(language, self._cluster.records(f"followed-{language}.jsonl"))


def check_records(language: str, records: list[Any]) -> Iterator[str]:
    for record in records:
        id, job = record["id"], record["job"]
        if record["errors"]:
            yield f"the reader of job {id} failed: {record['errors']}"
            continue
        yield from check_lines(job, record["output"])
        if has_failed_unexpectedly(job):
            yield f"job {id} failed: {job.get('error')}"
        value = expected_value(id, record["number"]) if job["result"] == "succeeded" else None
        if job.get("value") != value:
            yield f"job {id} has the value {job.get('value')} instead of {value}"
    results = Counter(record["job"].get("result") for record in records)
    lines = sum(len(LINE.findall(record["output"])) for record in records)
    gaps = sum(any(mark in record["output"] for mark in GAP_MARKS) for record in records)
    print(
        f"followed jobs in {language}: {dict(results)}, with {lines} lines and"
        f" {sum('value' in record['job'] for record in records)} values; {gaps} reported a gap"
    )
    if not results["succeeded"]:
        yield f"no followed job succeeded in {language}"
    # One is allowed even in a short run, because a killed worker causes one.
    if gaps > 1 + GAP_SHARE_MAX * len(records):
        yield f"{gaps} of {len(records)} followed jobs in {language} reported a gap"


def check_lines(job: Any, output: str) -> Iterator[str]:
    """An attempt that the worker stopped says so in place of its next line."""
    id = job["id"]
    # The attempt and number of the last line, and whether lines may be missing after it.
    last, is_gap_reported = (0, LINES - 1), False
    for line in output.splitlines():
        is_gap_reported |= line in GAP_MARKS
        if match := re.fullmatch(r"stopped before line (\d+)", line):
            if int(match[1]) == (last[1] + 1) % LINES:
                last = (last[0], LINES - 1)
        elif match := LINE.fullmatch(line):
            attempt, number = int(match[2]), int(match[1])
            is_next_attempt = number == 0 and last[1] == LINES - 1
            is_next = (attempt, number - 1) == last or is_next_attempt
            if match[3] != id or (attempt, number) <= last:
                yield f"job {id}: {line!r} is repeated or misplaced after line {last[1]}"
            elif not (is_next or is_gap_reported):
                yield f"job {id}: output is missing before {line!r}"
            last, is_gap_reported = (attempt, number), False
    is_complete = last == (job["attempt"], LINES - 1)
    if job["result"] == "succeeded" and not (is_complete or is_gap_reported):
        yield f"job {id}: output is missing at the end"
