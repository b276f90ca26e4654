"""Handlers return values, spawn children and read earlier steps. drivers/fan_out.* has them."""

import signal
from collections import Counter
from typing import Any

from harness.cluster import Cluster
from harness.handlers import Event, Worker
from harness.relay import Request
from harness.scenario import Case, Each
from harness.wait import wait_for

WITH_PROCESSES = True
# Unoptimized nodes take about 10 ms of CPU for a job, so one kind of each language has them all.
CUSTOMERS = {"processes": 2000, "typescript": 2000, "sync": 100, "asyncio": 100}
THIRD_TIMEOUT_S = 180


class App:
    """An event for each of the named handlers."""

    def __init__(self, case: Case, *names: str, retries: int = 0, **fields: Any) -> None:
        self.case, self.workers = case, list[Worker]()
        self.events = {name: Event(case, retries, **fields) for name in names}
        self.ids = {name: event.id for name, event in self.events.items()}

    def worker(self, env: dict[str, str] | None = None, max_jobs: int = 4) -> Worker:
        key = self.case.cluster.keys["submitter"]
        options = {"events": self.ids, "reader_key": key, "max_jobs": max_jobs}
        self.workers.append(Worker(self.case, env or {}, options, program="fan_out"))
        return self.workers[-1]

    def begun(self, name: str) -> list[dict[str, Any]]:
        notes = (note for worker in self.workers for note in worker.find("begin"))
        return [note for note in notes if note["event"] == self.ids[name]]

    def read(self, **params: Any) -> Any:
        """What the package shows of a job of `act`, once it has waited for it."""
        reader = self.events["read"]
        ended = reader.wait_for(reader.submit({"event": self.ids["act"], "params": params}))
        assert ended["result"] == "succeeded", ended
        return ended["value"]

    def child(self, tenant: str = "acme", **params: Any) -> dict[str, Any]:
        return {"event": self.ids["act"], "params": params, "tenant": tenant}

    def workflow(self, *nodes: dict[str, Any]) -> Event:
        return Event(self.case, type="workflow", run="cluster", nodes=nodes)


def step(cluster: Cluster, run: Any, node: str) -> Any:
    return cluster.job(next(it["job"] for it in run["steps"] if it["node"] == node))


def test_nightly_sync_outlasts_a_leader_and_a_deploy_and_reruns_its_failures(
    each: Each, cluster: Cluster
) -> None:
    @each
    def _(case: Case) -> None:
        app = App(case, "sync_all", "sync", "summary")
        nightly = app.workflow(
            {"id": "sync", "event": app.ids["sync_all"]},
            {"id": "summary", "event": app.ids["summary"], "after": ["sync"], "always": True},
        )
        customers, directory = CUSTOMERS[case.kind], nightly.gate.parent
        failing = range(1, customers, customers // 20)
        failures = [directory / f"fail-{id}" for id in failing]
        # Each disruption has its third of the customers, so that no worker can run ahead.
        holds = {third: directory / f"hold-{third}" for third in (1, 2)}
        for file in [*holds.values(), *failures]:
            file.touch()

        def wait_for_third(third: int) -> None:
            def has_begun() -> bool:
                ids = (int(note["tenant"][1:]) for note in app.begun("sync"))
                return 3 * max(ids, default=0) // customers >= third

            wait_for(has_begun, f"third {third} of the customers", THIRD_TIMEOUT_S)

        old = app.worker(max_jobs=25)
        first = nightly.submit({"customers": customers, "dir": str(directory)})
        wait_for_third(1)
        case.barrier.wait(THIRD_TIMEOUT_S)
        holds[1].unlink()
        case.once_for_all(lambda: cluster.fail_leader(signal.SIGKILL))
        wait_for_third(2)
        app.worker(max_jobs=25)
        old.process.terminate()
        old.wait_for_log("draining")
        holds[2].unlink()
        assert old.exit_code() == 0
        wait_for(lambda: app.begun("summary"), "the summary", THIRD_TIMEOUT_S)

        run = nightly.wait_for(first)
        parent, total = step(cluster, run, "sync"), sum(range(customers))
        assert run["result"] == "failed"
        counts = {"total": customers, "succeeded": customers - 20, "failed": 20}
        assert parent["child_counts"] == counts
        assert parent["error"].startswith(f"20 of {customers:,} children failed")
        assert "the vendor is down" in parent["error"]
        failed = [f"c{id}" for id in failing]
        summary = {"rows": total - sum(failing), "failed": failed, "first_run": first}
        assert step(cluster, run, "summary")["value"] == summary

        for file in failures:
            file.unlink()
        rerun = nightly.wait_for(cluster.api("POST", f"/v1/jobs/{first}/retry")["id"])
        assert rerun["result"] == "succeeded"
        assert step(cluster, rerun, "summary")["value"] == summary | {"rows": total, "failed": []}
        wait_for(lambda: len(app.begun("summary")) == 2, "the last note")
        runs = Counter(note["tenant"] for note in app.begun("sync"))
        assert runs == Counter([f"c{id}" for id in range(customers)] + failed)
        assert len(app.begun("sync_all")) == 1


def test_wait_returns_the_value_or_raises_the_cause(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        app = App(case, "act", "read", retries=1)
        app.worker()
        for value in ({"rows": [1, "é", None]}, 0, None):
            assert app.read(value=value)["value"] == value
        causes = {"large": "65536", "set": "JSON", "nan": "JSON", "broken": "broken"}
        for unusable, cause in causes.items():
            job = app.read(unusable=unusable)
            assert job["result"] == "succeeded" and case.cluster.job(job["id"])["attempt"] == 1
            assert "was not stored" in job["raised"] and cause in job["raised"]
        job = app.read(value=1, failures=2)
        assert "it went wrong" in job["error"] and job["error"] in job["raised"]


def test_parent_ends_after_its_children_although_responses_are_lost(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        app, relay, uploads = App(case, "act", "read"), case.relay(), Counter[str]()

        def is_first_upload(request: Request) -> bool:
            if request.method != "POST" or not request.path.endswith("/children"):
                return False
            uploads[request.path] += 1
            return uploads[request.path] == 1

        relay.lose_responses(is_first_upload)
        app.worker({"FERMATA_URL": relay.url})
        delayed = app.child("a", value=1) | {"priority": 7, "delay": 1}
        job = app.read(spawn=[delayed, app.child("b", value=2, spawn=[app.child()])], value="done")
        assert job["value"] == "done"
        assert job["child_counts"] == {"total": 2, "succeeded": 2, "failed": 0}
        children = [(it["tenant"], it["value"], it["parent"]) for it in job["children"]]
        assert children == [("a", 1, job["id"]), ("b", 2, job["id"])]
        assert job["children"][1]["child_counts"]["succeeded"] == 1
        assert case.cluster.api("GET", f"/v1/jobs?parent={job['id']}")["items"][0]["priority"] == 7
        wait_for(lambda: len(app.begun("act")) == 4, "each job to have run once")


def test_parent_never_succeeds_with_only_some_of_its_children(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        app, missing = App(case, "act", "read"), case.name()
        app.worker()
        # The handler swallows the first error. The cluster finds the second.
        bad = {
            "a child cannot have one": app.child() | {"dedup_key": "k"},
            missing: {"event": missing},
        }
        for cause, child in bad.items():
            job = app.read(spawn=[app.child(), child])
            assert (job["result"], job["children"]) == ("failed", []) and cause in job["error"]
        assert not any(note["tenant"] for note in app.begun("act"))


def test_failed_attempt_leaves_no_children(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        app = App(case, "act", "read", retries=1)
        app.worker()
        job = app.read(spawn=[app.child("never")], failures=2)
        assert (job["result"], job["child_counts"], job["children"]) == ("failed", None, [])
        job = app.read(spawn=[app.child("once")], failures=1)
        assert job["result"] == "succeeded" and len(job["children"]) == 1
        tenants = wait_for(
            lambda: [it["tenant"] for it in app.begun("act") if it["tenant"]], "a child"
        )
        assert tenants == ["once"]


def test_step_reads_the_steps_before_it(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        app = App(case, "act", "steps")
        act, steps = app.ids["act"], app.ids["steps"]
        workflow = app.workflow(
            {"id": "count", "event": act, "params": {"value": 7, "spawn": [app.child()]}},
            {"id": "broken", "event": act, "params": {"failures": 1}, "after": ["count"]},
            {"id": "skipped", "event": act, "after": ["broken"]},
            {"id": "unrelated", "event": steps},
            {"id": "last", "event": steps, "after": ["skipped"], "always": True},
        )
        app.worker()
        run = workflow.wait_for(workflow.submit({}))
        assert step(cluster, run, "unrelated")["value"] == {}
        seen = step(cluster, run, "last")["value"]
        results = {node: it["result"] for node, it in seen.items()}
        assert results == {"count": "succeeded", "broken": "failed", "skipped": "skipped"}
        assert (seen["count"]["value"], seen["count"]["child_counts"]["total"]) == (7, 1)
        assert "it went wrong" in seen["broken"]["error"] in seen["broken"]["raised"]
        assert "skipped" in seen["skipped"]["raised"]
