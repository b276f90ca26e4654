"""Runs the jobs of the events that its arguments name, and records each one that finishes."""

import json
import logging
import sys
import time

from fermata_client import Fermata, RunningJob


def handle(job: RunningJob) -> None:
    for _ in range(job.params.get("seconds", 0)):
        job.check()
        time.sleep(1)
    cases = job.params.get("notification", {}).get("count", 0)
    with open("handled.jsonl", "a") as records:
        records.write(json.dumps({"job": job.id, "cases": cases}) + "\n")


logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
handlers = dict.fromkeys(sys.argv[1:], handle)
Fermata().worker(handlers, server="python", groups=["handlers"], max_jobs=8).run()
