"""The Python worker. Its arguments name the events that only sleep and record their end."""

import json
import logging
import sys
import time
from typing import Any

from fermata_client import Fermata, JobStopped, RunningJob


class PlannedFailure(Exception):
    pass


def append(file: str, record: dict[str, Any]) -> None:
    # One write for each record, so that those of other jobs cannot split it.
    with open(file, "ab", buffering=0) as records:
        records.write(json.dumps(record).encode() + b"\n")


def record_run(job: RunningJob, **fields: Any) -> None:
    run = {"event": job.event, "job": job.id, "attempt": job.attempt, "language": "python"}
    append("fan-outs.jsonl", run | fields)


def value(key: str, number: int) -> dict[str, Any]:
    return {"square": number * number, "text": f"{key} é " * (number % 12)}


def handle(job: RunningJob) -> None:
    for _ in range(job.params.get("seconds", 0)):
        job.check()
        time.sleep(1)
    cases = job.params.get("notification", {}).get("count", 0)
    append("handled.jsonl", {"job": job.id, "cases": cases})


def parent(job: RunningJob) -> dict[str, Any]:
    count, origin = job.params["count"], {"parent": job.id, "parent_attempt": job.attempt}
    for number in range(count):
        job.spawn("child", params=origin | {"number": number})
    record_run(job, count=count)
    # Lets a fault strike between the spawning and the result.
    time.sleep(2)
    if job.attempt <= job.params["failing_attempts"]:
        raise PlannedFailure
    return value(job.id, count)


def child(job: RunningJob) -> dict[str, Any]:
    number = job.params["number"]
    record_run(job, **job.params)
    time.sleep(0.5)
    if number % 50 == 49 or (number % 20 == 3 and job.attempt == 1):
        raise PlannedFailure
    return value(job.params["parent"], number)


def summary(job: RunningJob) -> None:
    step = job.steps["parent"]
    children = [[it.id, it.result, it.value if it.succeeded else None] for it in step.children()]
    returned = step.value if step.succeeded else None
    record_run(job, run=job.first_run, value=returned, children=children)


def print_lines(job: RunningJob) -> dict[str, Any]:
    for number in range(job.params["lines"]):
        time.sleep(0.1)
        try:
            job.check()
        except JobStopped:
            job.log(f"stopped before line {number}")
            raise
        job.log(f"line {number} of attempt {job.attempt} of {job.id}.")
    return value(job.id, job.params["number"])


def is_unplanned(entry: logging.LogRecord) -> bool:
    return not (entry.exc_info and entry.exc_info[0] is PlannedFailure)


# The check of the logs compares each line's time with those of the faults, in RFC 3339 and UTC.
logging.Formatter.converter = time.gmtime
logging.basicConfig(format="%(asctime)s.%(msecs)03dZ %(levelname)s %(message)s", datefmt="%FT%T")
logging.root.handlers[0].addFilter(is_unplanned)
handlers = {"parent": parent, "child": child, "summary": summary, "print": print_lines}
handlers |= dict.fromkeys(sys.argv[1:], handle)
Fermata().worker(handlers, server="python", groups=["handlers"], max_jobs=12).run()
