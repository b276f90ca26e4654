"""Keeps a workflow with children running in each language, and copies its jobs for the audit."""

import json
import time
from collections.abc import Iterator
from random import Random
from typing import Any

from harness.wait import TIMEOUT_S, wait_for

from .children import Audit
from .nodes import SoakCluster
from .triggers import HANDLERS, RETRIED

CHILDREN_MIN, CHILDREN_MAX = 20, 300
# A child takes half a second, so its `max` holds the load at four children a second.
EVENTS = {"parent": RETRIED, "child": RETRIED | {"max": 2}, "summary": RETRIED}
WORKFLOWS = {f"fan-out-{language}": language for language in HANDLERS}
# Enough for two of the largest parents on a busy machine.
LAST_RUNS_TIMEOUT_S = CHILDREN_MAX + 2 * TIMEOUT_S


class FanOuts:
    def __init__(self, cluster: SoakCluster, random: Random) -> None:
        self._cluster, self._random = cluster, random
        self._jobs: dict[str, Any] = {}
        # What each parent lists as its children once it has ended.
        self._results: dict[str, list[Any]] = {}

    def define(self) -> None:
        for event, definition in EVENTS.items():
            self._cluster.api("PUT", f"/v1/events/{event}", definition)
        for workflow, language in WORKFLOWS.items():
            parent = {"id": "parent", "event": "parent"}
            summary = {"id": "summary", "event": "summary", "after": ["parent"], "always": True}
            nodes = [{**node, "targets": [language]} for node in (parent, summary)]
            definition = {"type": "workflow", "run": "cluster", "nodes": nodes}
            self._cluster.api("PUT", f"/v1/events/{workflow}", definition)

    def advance(self) -> None:
        """Submits each workflow again once its run has ended."""
        if not self._observe():
            return
        running = {job["event"] for job in self._jobs.values() if "result" not in job}
        for workflow in (workflow for workflow in WORKFLOWS if workflow not in running):
            count = self._random.randint(CHILDREN_MIN, CHILDREN_MAX)
            params = {"count": count, "failing_attempts": self._random.choice([0, 0, 1])}
            self._cluster.try_submit(workflow, params)

    def finish(self) -> Iterator[str]:
        """Waits for the last runs, and yields each failed check."""
        try:
            wait_for(self._is_idle, "the last runs with children", LAST_RUNS_TIMEOUT_S)
        except TimeoutError as error:
            yield str(error)
        copies = {"jobs": self._jobs, "results": self._results}
        (self._cluster.directory / "fan-outs.json").write_text(json.dumps(copies))
        records = self._cluster.records("fan-outs.jsonl")
        yield from Audit(self._jobs, self._results, records).check()

    def _observe(self) -> bool:
        """Copies jobs and results before they expire. Returns False during an outage."""
        # Runs come first, so that the jobs of a run that has ended are read in their final state.
        for event in (*WORKFLOWS, *EVENTS):
            jobs = self._cluster.try_list(f"job list --event {event}")
            if jobs is None:
                return False
            for job in jobs:
                # The first result stays, so that the audit notices if the cluster changes it.
                if "result" not in self._jobs.get(job["id"], {}):
                    self._jobs[job["id"]] = job
                if event == "parent" and "result" in job and job["id"] not in self._results:
                    children = self._cluster.try_list(f"job list --parent {job['id']}")
                    if children is None:
                        return False
                    self._results[job["id"]] = children
        return True

    def _is_idle(self) -> bool:
        time.sleep(1)
        return self._observe() and all("result" in job for job in self._jobs.values())
