"""Workers that run functions."""

import json
import os
import signal
import subprocess
import time
from datetime import datetime

import pytest

from harness.cluster import running_cluster
from harness.handlers import Event, Worker, is_alive, new_key
from harness.scenario import Case, Each
from harness.wait import keep_checking, wait_for

WITH_PROCESSES = True
WORKER_TIMEOUT_S, LEASE_S = 4, 12
TRACE = "0af7651916cd43dd8448eb211c80319c"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of its own, with a lease that is short enough to wait for."""
    with running_cluster(tmp_path_factory.mktemp("handlers")) as cluster:
        timeouts = {
            "server_timeout_s": WORKER_TIMEOUT_S,
            "job_timeout_s": LEASE_S - WORKER_TIMEOUT_S,
        }
        cluster.api("PUT", "/v1/settings", cluster.api("GET", "/v1/settings") | timeouts)
        yield cluster


def test_handler_returns_or_fails_and_is_retried(each: Each, cluster):
    @each
    def _(case: Case):
        event, other = Event(case, retries=1), Event(case)
        worker = event.worker(events=[event.id, other.id])
        jobs = [event.submit(tenant="acme"), other.submit()]
        assert [event.wait_for(job)["result"] for job in jobs] == ["succeeded"] * 2
        seen = [worker.wait_for("begin", job) for job in jobs]
        assert [(it["event"], it["tenant"]) for it in seen] == [
            (event.id, "acme"),
            (other.id, None),
        ]

        messages = ["account 7 is gone", "account 81 is gone\nsee above\n" + "é" * 5000]
        failed = [event.wait_for(event.submit({"raise": text})) for text in messages]
        assert [(job["code"], job["attempt"]) for job in failed] == [(1, 2)] * 2
        assert failed[0]["error"] == "WorkError: account 7 is gone"
        assert failed[0]["error_group"] == failed[1]["error_group"]
        assert "/handlers." in failed[0]["description"]
        assert "account 7 is gone" in worker.log()


def test_error_that_cannot_be_formatted_fails_only_its_job(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker(max_jobs=1)
        failed = event.wait_for(event.submit({"raise": "account 7 is gone", "broken": True}))
        assert (failed["code"], failed["error"]) == (1, "BrokenError: account 7 is gone")
        assert event.wait_for(event.submit())["code"] == 0
        assert "account 7 is gone" in worker.log()


def test_report_settles_declines_a_retry_and_throttles(each: Each, cluster):
    @each
    def _(case: Case):
        quota = case.quota(tokens=1000)
        event = Event(case, retries=3, quota=quota)
        event.worker()
        settled = event.submit({"report": {"cost": {"tokens": 90}}}, cost={"tokens": 500})
        assert event.wait_for(settled)["code"] == 0 and cluster.used(quota)["tokens"] == 90
        declined = event.wait_for(event.submit({"report": {"retry": False}, "raise": "bad"}))
        assert (declined["code"], declined["attempt"]) == (1, 1)

        report = {"throttled": "Fri, 01 Jan 2100 00:00:00 GMT", "tenant_only": True}
        held = event.submit({"report": report}, tenant="acme")
        wait_for(lambda: cluster.job(held)["attempt"] == 1, "the first attempt")
        event.wait_for(held, "queued")
        again = event.wait_for(event.submit({"report": {"throttled": 0.5}}, tenant="other"))
        assert (again["code"], again["attempt"]) == (0, 2)
        assert cluster.job(held)["state"] == "queued"


def test_permit_borrows_the_jobs_slot_and_gets_its_tenant_and_trace(each: Each, cluster):
    @each
    def _(case: Case):
        quota = case.quota(max=1)
        event = Event(case, quota=quota)
        keys = {role: new_key(case, role, owner=event.id) for role in ("worker", "submitter")}
        env = {"FERMATA_URL": (relay := case.relay()).url, "FERMATA_API_KEY": keys["worker"]}
        worker = event.worker(env, permit_key=keys["submitter"])
        job, params = case.name(), json.dumps({"permit": quota})
        submit = ["job", "submit", event.id, "--id", job, "--tenant", "acme", "--params", params]
        traced = cluster.env() | {"TRACEPARENT": f"00-{TRACE}-b7ad6b7169203331-01"}
        subprocess.run([cluster.binary, *submit], env=traced, check=True, capture_output=True)
        assert event.wait_for(job)["code"] == 0
        assert cluster.job(worker.wait_for("permit", job)["id"])["tenant"] == "acme"
        assert any(TRACE.encode() in it.body for it in relay.requests if it.path == "/v1/batch")
        assert cluster.used(quota) == {"requests": 2} and "cannot borrow" not in worker.log()


def test_stopped_job_keeps_its_slot_until_the_handler_returns(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case, max=1)
        worker = event.worker(grace=60)
        job = event.running(worker, on_stop="linger")
        later = event.submit()
        cluster.api("POST", f"/v1/jobs/{job}/cancel")
        assert "cancelled" in worker.wait_for("told", job)["why"]

        def is_held():
            assert [cluster.job(id)["state"] for id in (job, later)] == ["active", "queued"]

        keep_checking(is_held, 1)
        event.release()
        assert event.wait_for(job)["reason"] == "cancelled" and event.wait_for(later)["code"] == 0

        limits = [{"type": "time", "duration": 1}]
        slow = event.submit({"until": "/never"}, limits=limits)
        assert "time limit" in worker.wait_for("told", slow)["why"]
        assert event.wait_for(slow)["reason"] == "time_limit"
        wait_for(lambda: "exceeded its time limit" in worker.log(), "the failure in the log")
        assert worker.process.poll() is None and f"{job} of event" not in worker.log()


def test_cancellation_ends_a_handlers_wait_for_a_permit(each: Each, cluster):
    @each
    def _(case: Case):
        event, quota = Event(case), case.full_quota()
        worker = event.worker(cluster.env(), grace=60)
        job = event.submit({"permit": quota})
        cluster.wait_for_usage(quota, queued=1)
        cluster.api("POST", f"/v1/jobs/{job}/cancel")
        assert event.wait_for(job)["reason"] == "cancelled"
        cluster.wait_for_usage(quota, queued=0)
        assert event.wait_for(event.submit())["code"] == 0 and worker.process.poll() is None


def test_handler_that_ignores_a_stop_ends_the_process_after_the_other_jobs(each: Each, cluster):
    @each
    def _(case: Case):
        if case.kind == "processes":
            return
        event = Event(case)
        worker = event.worker(grace=0.2)
        deaf, other = event.running(worker, on_stop="deaf", until="/never"), event.running(worker)
        cluster.api("POST", f"/v1/jobs/{deaf}/cancel")
        worker.wait_for_log("did not stop within the grace period")
        assert cluster.job(deaf)["state"] == "active"
        event.release()
        assert worker.exit_code() == 1
        # Both are reported, without a wait for the end of the lease.
        assert cluster.job(other)["result"] == "succeeded"
        assert "did not stop" in cluster.job(deaf)["description"]


def last_seen_alive(pid: int) -> float:
    """Waits for the end of a process. A delay of this thread only makes the result earlier."""
    times = [0.0]

    def has_ended() -> bool:
        times.append(time.time())
        return not is_alive(pid)

    wait_for(has_ended, "the end of the handler's process")
    return times[-2]


@pytest.mark.parametrize("block_s", [0, 600], ids=["deaf", "blocking"])
def test_process_exits_before_its_lease_ends(each: Each, cluster, block_s):
    @each
    def _(case: Case):
        event, relay = Event(case, retries=0), case.relay()
        worker = event.worker({"FERMATA_URL": relay.url})
        told = event.running(worker)
        deaf = event.running(worker, on_stop="deaf", block_s=block_s)
        pid = worker.wait_for("begin", deaf)["pid"]
        with relay.partitioned():
            alive_at = last_seen_alive(pid)
            lost = event.wait_for(deaf)
            assert lost["reason"] == "server_lost"
            assert alive_at < datetime.fromisoformat(lost["ended_at"]).timestamp()
            if case.kind == "processes":
                assert worker.process.poll() is None
                return
            assert worker.exit_code() in (1, -signal.SIGKILL)
        assert block_s or "lease" in worker.wait_for("told", told)["why"]
        assert deaf in worker.log()


def test_blocked_event_loop_keeps_the_lease(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        event.worker()
        job = event.wait_for(event.submit({"block_s": LEASE_S + 2}))
        assert (job["result"], job["attempt"]) == ("succeeded", 1)


def test_drain_finishes_running_jobs_and_takes_no_more(each: Each, cluster):
    @each
    def _(case: Case):
        for how in (signal.SIGTERM, signal.SIGINT, None):
            event, worker_id = Event(case), case.name()
            worker = event.worker(server=worker_id)
            job = event.running(worker)
            if how:
                worker.process.send_signal(how)
            else:
                cluster.api("POST", f"/v1/servers/{worker_id}/drain")
            path = f"/v1/servers/{worker_id}"
            wait_for(lambda path=path: cluster.api("GET", path)["draining"], "the drain")
            later = event.submit()
            event.release()
            assert worker.exit_code() == 0
            assert cluster.job(job)["code"] == 0 and cluster.job(later)["state"] == "queued"
            assert not cluster.api("GET", path)["online"]


@pytest.mark.parametrize("requeue", [False, True])
def test_handler_that_a_drain_stops_has_not_succeeded(each: Each, cluster, requeue):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker(drain_timeout=0.2, grace=3, requeue_interrupted=requeue)
        jobs = [event.running(worker, on_stop=how) for how in ("raise", "return", "deaf")]
        worker.process.terminate()
        # Only a worker with processes can end a handler without ending itself.
        assert worker.exit_code() == (0 if requeue and case.kind == "processes" else 1)
        ends = [(job["state"], job.get("code")) for job in map(cluster.job, jobs)]
        # In a process of its own, the deaf handler is interrupted.
        deaf = 75 if case.kind == "processes" else 1
        failed = [("complete", 75), ("complete", 75), ("complete", deaf)]
        assert ends == ([("queued", None)] * 3 if requeue else failed)


def test_drain_that_requeues_its_jobs_is_no_error(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker(drain_timeout=0.2)
        job = event.running(worker)
        worker.process.terminate()
        assert worker.exit_code() == 0 and cluster.job(job)["state"] == "queued"


@pytest.mark.parametrize(
    ("retries", "report"), [(0, {}), (None, {"retry": False})], ids=["no_retries", "declined"]
)
def test_drain_whose_job_is_not_requeued_is_an_error(each: Each, cluster, retries, report):
    @each
    def _(case: Case):
        event = Event(case, retries=retries)
        worker = event.worker(drain_timeout=0.2)
        job = event.running(worker, report=report)
        worker.process.terminate()
        assert worker.exit_code() == 1 and "not requeued: 1" in worker.log()
        assert cluster.job(job)["code"] == 75


def reported_drain(relay, declined: list[str]) -> bool:
    polls = [it for it in relay.requests if it.path.endswith("/poll") and it.status == 200]
    bodies = [json.loads(poll.body) for poll in polls]
    stored = {it["job"] for body in bodies for it in body.get("no_retry", [])}
    return any(body["draining"] for body in bodies) and stored == set(declined)


@pytest.mark.parametrize("requeue", [{}, {"requeue_interrupted": False}], ids=["default", "off"])
def test_kill_during_a_drain_requeues_jobs_that_allow_it(each: Each, cluster, requeue):
    @each
    def _(case: Case):
        event, relay, worker_id = Event(case), case.relay(), case.name()
        worker = event.worker({"FERMATA_URL": relay.url}, server=worker_id, **requeue)
        decline = event.gate.with_name("decline")
        job = event.running(worker)
        early = event.running(worker, report={"retry": False})
        late = event.running(worker, decline_at=str(decline))
        worker.process.terminate()
        wait_for(lambda: reported_drain(relay, [early]), "the drain")
        decline.touch()
        wait_for(lambda: reported_drain(relay, [early, late]), "the declined retry")
        worker.process.kill()
        for lost in [early, late, job] if requeue else [early, late]:
            assert event.wait_for(lost)["reason"] == "server_lost"
        if not requeue:
            event.release()
            event.worker(server=worker_id)
            assert event.wait_for(job)["result"] == "succeeded"


def test_lost_workers_jobs_run_again_although_a_time_limit_has_passed(each: Each, cluster, request):
    if request.config.getoption("--released"):
        pytest.skip("the released packages requeue only during a drain")

    @each
    def _(case: Case):
        event, other, relay = Event(case), Event(case), case.relay()
        killed, cut_off = event.worker(), other.worker({"FERMATA_URL": relay.url})
        deaf = other.running(cut_off, on_stop="deaf")
        limits = [{"type": "time", "duration": WORKER_TIMEOUT_S}]
        limited = event.submit({"until": str(event.gate)}, limits=limits)
        killed.wait_for("begin", limited)
        killed.kill()
        jobs = [limited, deaf]
        with relay.partitioned():
            for job in jobs:
                event.wait_for(job, "queued", "aborted")
        cut_off.kill()
        event.release()
        other.release()
        event.worker(events=[event.id, other.id])
        ends = [(job["result"], job["attempt"]) for job in map(event.wait_for, jobs)]
        assert ends == [("succeeded", 2)] * 2


@pytest.mark.parametrize("how", ["raise", "block", "wait"])
@pytest.mark.parametrize("first", ["worker", "child"])
def test_signal_to_all_processes_requeues_the_job_of_a_child(each: Each, cluster, how, first):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        job = event.submit({"child": how})
        child = worker.wait_for("child", job)["pid"]
        if first == "child":
            os.kill(child, signal.SIGTERM)
            worker.wait_for("end", job)
        worker.process.terminate()
        if first == "worker":
            os.kill(child, signal.SIGTERM)
        assert worker.exit_code() == 0 and cluster.job(job)["state"] == "queued"


def test_failure_without_both_a_signal_and_a_child_is_ordinary(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        killed = event.submit({"child": "wait"})
        os.kill(worker.wait_for("child", killed)["pid"], signal.SIGTERM)
        assert event.wait_for(killed)["code"] == 1
        job = event.running(worker, **{"raise": "bad"})
        worker.process.terminate()
        worker.wait_for_log("stop the running jobs (1)")
        event.release()
        assert worker.exit_code() == 0 and cluster.job(job)["code"] == 1


def test_exit_from_the_applications_signal_listener_requeues(cluster, installed):
    """A Python worker replaces the application's handler."""
    case = Case("typescript", installed.driver_command("typescript"), cluster)
    with case.cleanup:
        event = Event(case)
        worker = event.worker(exit_on_signal=True)
        job, declined = event.running(worker), event.running(worker, report={"retry": False})
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert [cluster.job(id)["state"] for id in (job, declined)] == ["queued", "complete"]


def test_job_that_an_outage_stops_is_requeued(each: Each, cluster):
    @each
    def _(case: Case):
        event, relay = Event(case), case.relay()
        worker = event.worker({"FERMATA_URL": relay.url})
        job = event.running(worker)
        with relay.partitioned():
            worker.wait_for("end", job)

        def completions() -> list:
            polls = [json.loads(it.body) for it in relay.requests if it.path.endswith("/poll")]
            return [result for poll in polls for result in poll.get("completed", [])]

        assert wait_for(completions, "the completion")[0]["requeue"]


def test_cancelled_coroutine_keeps_its_slot_until_its_thread_ends(cluster, installed):
    case = Case("asyncio", installed.driver_command("asyncio"), cluster)
    with case.cleanup:
        event = Event(case)
        worker = event.worker(grace=60)
        job = event.running(worker, in_thread=True)
        cluster.api("POST", f"/v1/jobs/{job}/cancel")
        worker.wait_for("end", job)

        def is_held():
            assert cluster.job(job)["state"] == "active"

        keep_checking(is_held, 1)
        event.release()
        assert event.wait_for(job)["reason"] == "cancelled"


def test_new_worker_waits_for_the_draining_one_and_supersedes_another(each: Each, cluster):
    @each
    def _(case: Case):
        event, worker_id = Event(case), case.name()
        env = {"FERMATA_API_KEY": new_key(case, "worker", server=worker_id)}
        old = event.worker(env)
        job = event.running(old)
        old.process.terminate()
        wait_for(lambda: cluster.api("GET", f"/v1/servers/{worker_id}")["draining"], "the drain")
        new = event.worker(env)
        new.wait_for_log("previous worker")
        event.release()
        assert old.exit_code() == 0 and cluster.job(job)["code"] == 0
        lost = event.running(new, until="/never")
        event.worker(env)
        assert new.exit_code() == 1 and "superseded" in new.log() and new.find("told", lost)


def test_restarted_worker_takes_its_new_events_within_those_of_an_admin(each: Each, cluster):
    @each
    def _(case: Case):
        (a, b, c), worker_id = (Event(case) for _ in range(3)), case.name()
        path, env = f"/v1/servers/{worker_id}", {"FERMATA_API_KEY": new_key(case, "worker")}

        def runs(events: list[Event], runnable: Event, waiting: Event) -> Worker:
            left = waiting.submit()
            worker = a.worker(env, server=worker_id, events=[event.id for event in events])
            assert runnable.wait_for(runnable.submit())["code"] == 0
            assert cluster.job(left)["state"] == "queued"
            cluster.api("POST", f"/v1/jobs/{left}/cancel")
            worker.process.terminate()
            assert worker.exit_code() == 0
            return worker

        runs([a], a, b)
        cluster.api("PUT", path, cluster.api("GET", path) | {"groups": ["eu"]})
        runs([b], b, a)
        cluster.api("PUT", path, {"groups": ["eu"], "events": [a.id, b.id]})
        assert "admin has set the events" in runs([b, c], b, c).log()


def test_killed_leader_loses_no_job_and_runs_none_twice(each: Each, cluster):
    @each
    def _(case: Case):
        quota, count = case.quota(max=5, queue=150), 150
        event = Event(case, quota=quota)
        jobs = [event.submit({"block_s": 0.02}) for _ in range(count)]
        workers = [event.worker(), event.worker()]

        def begun() -> int:
            return sum(len(worker.find("begin")) for worker in workers)

        wait_for(lambda: begun() >= 10, "some jobs to run")
        case.once_for_all(lambda: cluster.fail_leader(signal.SIGKILL))
        ended = {job: event.wait_for(job) for job in jobs}
        assert {job["code"] for job in ended.values()} == {0} and begun() == count
        assert cluster.used(quota) == {"requests": count}
        audit(f"cap:{quota}", 5, workers, ended)


def audit(pool: str, amount: int, workers: list[Worker], jobs: dict) -> None:
    """Checks what the handlers noted against the jobs' committed starts."""
    records = [{"record": "expect", "pool": pool, "amount": amount}]
    for id, job in jobs.items():
        submission = {"pool": pool, "priority": 0, "sent_us": 0, "answered_us": 0}
        records.append({"record": "launch", "job": id, **submission})
        records.append(
            {"record": "ended", "job": id, "attempt": job["attempt"], "code": job["code"]}
        )
    for number, worker in enumerate(workers):
        for what in ("begin", "end"):
            for note in worker.find(what):
                job = jobs[note[what]]
                started = datetime.fromisoformat(job["started_at"]).timestamp()
                start = {
                    "pool": pool,
                    "start_us": round(started * 1e6),
                    "start_index": job["start_index"],
                }
                record = {"record": what, "job": job["id"], "worker": str(number), "incarnation": 1}
                record |= {"attempt": note["attempt"], "at_us": note["at_us"]}
                records.append(record | (start if what == "begin" else {"code": 0}))
    checker = os.environ["FERMATA_CHECK_HISTORY_BIN"]
    history = "".join(f"{json.dumps(record)}\n" for record in records)
    checked = subprocess.run([checker], input=history, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_lost_responses_run_each_job_once(each: Each, cluster):
    @each
    def _(case: Case):
        event, relay, polls = Event(case), case.relay(), set()
        worker_id = case.name()
        worker = event.worker({"FERMATA_URL": relay.url}, server=worker_id)
        event.wait_for(event.submit())

        def is_first_report(request) -> bool:
            poll = json.loads(request.body or "{}")
            reports = json.dumps([poll.get("started"), poll.get("completed")])
            is_first = "job" in reports and reports not in polls
            polls.add(reports)
            return is_first

        relay.lose_responses(is_first_report)
        jobs = [event.submit() for _ in range(10)]
        assert {event.wait_for(job)["attempt"] for job in jobs} == {1}
        assert all(len(worker.find("begin", job)) == 1 for job in jobs)


def test_gevent_runs_handlers_as_greenlets(cluster, installed):
    case = Case("gevent", installed.driver_command("gevent"), cluster)
    with case.cleanup:
        event = Event(case)
        worker = event.worker()
        jobs = [event.running(worker), event.running(worker)]
        worker.process.terminate()
        event.release()
        assert worker.exit_code() == 0, worker.log()
        assert [cluster.job(job)["code"] for job in jobs] == [0, 0]
