"""A job runs at least once unless it must not run twice, and its result is what happened."""

import os
import signal
import time
from typing import Any

import pytest

from harness.cluster import Cluster
from harness.handlers import Event, Worker, new_key
from harness.relay import Request
from harness.scenario import Case, Each
from harness.wait import wait_for
from test_children import App, step

WITH_PROCESSES = True
ONE_SECOND = [{"type": "time", "duration": 1}]


@pytest.fixture(autouse=True)
def current_packages(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--released"):
        pytest.skip("the released packages requeue only during a drain")


class Machine:
    """Restarts its worker under the same ID, so that the cluster need not wait for a lease."""

    def __init__(self, *events: Event, **options: Any) -> None:
        first = events[0]
        env = {"FERMATA_API_KEY": new_key(first.case, "worker")}
        options |= {"server": first.id, "events": [event.id for event in events]}
        self._start = lambda: first.worker(env, **options)
        self.workers = [self._start()]

    def kill_and_restart(self) -> None:
        self.workers[-1].kill()
        self.workers.append(self._start())

    def begun(self, job: str) -> int:
        return sum(len(worker.find("begin", job)) for worker in self.workers)


def wait_until_told(cluster: Cluster, job: str) -> None:
    wait_for(lambda: cluster.job(job).get("cancel"), f"the order to stop {job}")


def unnoticing(event: Event, worker: Worker, limits: Any = (), **params: Any) -> str:
    """Starts a job that nothing can interrupt until `release`."""
    event.gate.unlink(missing_ok=True)
    job = event.submit({"block_until": str(event.gate), **params}, limits=limits)
    worker.wait_for("begin", job)
    return job


def test_killed_workers_job_is_requeued_twice_without_a_retry(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        event = Event(case)
        machine = Machine(event)
        job = event.submit({"until": "/never"})
        for _ in range(3):
            machine.workers[-1].wait_for("begin", job)
            machine.kill_and_restart()
        assert event.wait_for(job)["reason"] == "server_lost" and machine.begun(job) == 3


def test_job_that_must_not_run_twice_stays_lost_after_a_kill(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        once, retried, other = Event(case, retries=0), Event(case, retries=3), Event(case)
        machine, careful = Machine(once, retried), Machine(other, requeue_interrupted=False)
        worker = machine.workers[0]
        repeatable = retried.running(worker)
        lost = {once.running(worker): machine, other.running(careful.workers[0]): careful}
        # Its worker is killed by the first statement after the decline.
        lost[retried.submit({"report": {"retry": False}, "kill_worker": True})] = machine
        assert worker.exit_code() == -signal.SIGKILL
        retried.release()
        for killed in (machine, careful):
            killed.kill_and_restart()
        assert retried.wait_for(repeatable)["result"] == "succeeded"
        for job, owner in lost.items():
            assert once.wait_for(job)["reason"] == "server_lost" and owner.begun(job) == 1


def test_decline_that_comes_too_late_stops_the_handler(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event = Event(case)
        worker = event.worker(grace=60)
        job = unnoticing(event, worker, decline=True)
        cluster.api("POST", f"/v1/jobs/{job}/cancel", {"force": True})
        event.release()
        worker.wait_for("end", job)
        assert not worker.find("declined")
        worker.wait_for("declined", event.submit({"decline": True}))


def test_kill_of_only_the_jobs_process_is_a_failure(cases: list[Case]) -> None:
    for case in (case for case in cases if case.kind == "processes"):
        event = Event(case)
        worker = event.worker()
        job = event.running(worker)
        os.kill(worker.wait_for("begin", job)["pid"], signal.SIGKILL)
        ended = event.wait_for(job)
        assert (ended["code"], ended["attempt"]) == (128 + signal.SIGKILL, 1)


def test_overrun_that_ends_its_process_is_no_loss(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        event = Event(case)
        worker = event.worker(grace=0.2)
        ended = event.wait_for(unnoticing(event, worker, ONE_SECOND))
        assert (ended["reason"], ended["attempt"]) == ("time_limit", 1)


def test_late_return_succeeds_unless_a_cancellation_stops_its_children(
    each: Each, cluster: Cluster
) -> None:
    @each
    def _(case: Case) -> None:
        event, child = Event(case, retries=2), Event(case)
        worker = event.worker(grace=60, events=[event.id, child.id])
        for is_cancelled in (False, True):
            for spawn in ([], [{"event": child.id}]):
                limits = [] if is_cancelled else ONE_SECOND
                job = unnoticing(event, worker, limits, spawn=spawn, value=7)
                if is_cancelled:
                    cluster.api("POST", f"/v1/jobs/{job}/cancel")
                wait_until_told(cluster, job)
                event.release()
                ended = event.wait_for(job)
                children = cluster.api("GET", f"/v1/jobs/{job}/children")["items"]
                seen = ended["result"], ended.get("value"), [it["result"] for it in children]
                if is_cancelled and spawn:
                    assert seen == ("cancelled", None, [])
                else:
                    assert seen == ("succeeded", 7, ["succeeded"] * len(spawn))
                assert len(worker.find("begin", job)) == 1
        assert len(worker.find("begin")) == 5


def test_rerun_of_a_parent_does_not_repeat_a_late_child(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event, slow = Event(case), Event(case, retries=2, limits=ONE_SECOND)
        worker = event.worker(grace=60, events=[event.id, slow.id])
        late = {"event": slow.id, "params": {"block_until": str(slow.gate)}}
        parent = event.submit({"spawn": [late, {"event": event.id, "params": {"raise": "bad"}}]})

        def begun(of: Event) -> list[str]:
            return [note["begin"] for note in worker.find("begin") if note["event"] == of.id]

        wait_until_told(cluster, wait_for(lambda: begun(slow), "the slow child")[0])
        slow.release()
        counts = {"total": 2, "succeeded": 1, "failed": 1}
        assert event.wait_for(parent)["child_counts"] == counts
        rerun = cluster.api("POST", f"/v1/jobs/{parent}/retry")["id"]
        assert event.wait_for(rerun)["child_counts"] == counts
        wait_for(lambda: len(begun(event)) == 3, "the second run of the failed child")
        assert len(begun(slow)) == 1


def test_return_after_a_noticed_stop_is_no_success(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event = Event(case)
        worker = event.worker(grace=60)
        cancelled = event.running(worker, on_stop="return")
        slow = event.submit({"until": "/never", "on_stop": "return"}, limits=ONE_SECOND)
        cluster.api("POST", f"/v1/jobs/{cancelled}/cancel")
        reasons = [event.wait_for(job)["reason"] for job in (cancelled, slow)]
        assert reasons == ["cancelled", "time_limit"]


def test_return_during_a_shutdown_is_not_requeued(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event, relay, worker_id = Event(case), case.relay(), case.name()
        env = {"FERMATA_URL": relay.url}
        worker = event.worker(env, server=worker_id, drain_timeout=0.001, grace=60)
        job = unnoticing(event, worker)
        cluster.api("POST", f"/v1/servers/{worker_id}/drain")

        def has_reported_drain() -> bool:
            """Its log may be waiting for the blocked event loop."""
            return any(it.status and b'"draining":true' in it.body for it in relay.requests)

        wait_for(has_reported_drain, "the drain")
        event.release()
        assert worker.exit_code() == 0 and cluster.job(job)["result"] == "succeeded"
        assert "reported as finished: the worker is shutting down" in worker.log()


def test_attempts_calls_outlast_a_proxys_429_and_an_outage(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        app, relay, outage_s = App(case, "act", "summary"), case.relay(), 1.5
        began: dict[str, float] = {}

        def status_of(request: Request) -> int | None:
            """The first of each kind gets a 429, and then the cluster is away."""
            is_completion = b'"completed":[{' in request.body
            if not (is_completion or request.path.startswith("/v1/jobs/")):
                return None
            kind = f"{request.method} {request.path.rpartition('/')[2]}"
            if kind not in began:
                began[kind] = time.monotonic()
                return 429
            return 502 if time.monotonic() < began[kind] + outage_s else None

        relay.refuse(status_of)
        app.worker({"FERMATA_URL": relay.url, "FERMATA_DEADLINE_S": "1"})
        child = {"event": app.ids["act"], "params": {"value": {"rows": 5}}}
        workflow = app.workflow(
            {"id": "sync", "event": app.ids["act"], "params": {"spawn": [child]}},
            {"id": "summary", "event": app.ids["summary"], "after": ["sync"]},
        )
        run = workflow.wait_for(workflow.submit({}))
        assert run["result"] == "succeeded" and step(cluster, run, "summary")["value"]["rows"] == 5
        assert began.keys() == {"POST children", "POST poll", "GET steps", "GET children"}


def test_repeated_id_returns_its_job_and_warns_if_that_failed(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        if case.kind == "processes":
            return
        event, (driver, relay) = Event(case), case.relayed_driver()
        event.worker()
        cases: dict[str, dict[str, Any]] = {
            "succeeded": {},
            "failed": {"params": {"raise": "bad"}},
            "cancelled": {"delay": 600},
        }
        for result, options in cases.items():
            submission = {"event": event.id, "id": case.name(), **options}
            relay.take_requests()
            first = driver.call("submit", **submission)
            # The client's own retry, as after a stall of the cluster, sets the mark too.
            assert "repeated" not in first or relay.routes().count("POST /v1/jobs") > 1
            if result == "cancelled":
                cluster.api("POST", f"/v1/jobs/{submission['id']}/cancel")
            event.wait_for(submission["id"])
            again = driver.call("submit", **submission)
            assert again["repeated"] and again["result"] == result
            has_warned = f"fermata job rerun {submission['id']}" in driver.log()
            assert has_warned == ("warnings" in again) == (result != "succeeded")


def test_child_has_its_events_tenant_and_priority_before_its_parents(
    each: Each, cluster: Cluster
) -> None:
    @each
    def _(case: Case) -> None:
        plain, own = Event(case), Event(case, tenant="events", priority=2)
        plain.worker(events=[plain.id, own.id])
        spawn = [{"event": own.id, "tenant": "childs", "priority": 3}, {"event": own.id}]
        parent = plain.submit(
            {"spawn": [*spawn, {"event": plain.id}]}, tenant="parents", priority=1
        )
        plain.wait_for(parent)
        listed = cluster.api("GET", f"/v1/jobs/{parent}/children")["items"]
        seen = [(it["tenant"], it["priority"]) for it in (cluster.job(it["id"]) for it in listed)]
        assert seen == [("childs", 3), ("events", 2), ("parents", 1)]
