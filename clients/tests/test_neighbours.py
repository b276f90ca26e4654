"""What one job contains or does cannot harm the jobs beside it."""

import json
import signal

import pytest

from harness.handlers import Event, Worker
from harness.scenario import Case, Each

PYTHON = ("sync", "asyncio")
ID = 2**60 + 7


def submit_text(cluster, event, params):
    """Sends params that this process could not encode."""
    submitted = cluster.cli("job", "submit", event.id, "--id", event.id, "--params", params)
    assert submitted.returncode == 0, submitted.stderr
    return event.id


def test_large_integer_arrives_intact(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        job = event.submit({"echo": ID})
        assert worker.wait_for("echo", job)["text"] == str(ID)


def test_params_beyond_a_parsers_limits_affect_no_other_job(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        healthy = event.running(worker)
        digits = "7" * 5000
        job = submit_text(cluster, event, f'{{"echo": {digits}, "text": "\\ud800", "x": 1e999}}')
        assert worker.wait_for("echo", job)["text"] == digits
        event.release()
        assert event.wait_for(healthy)["result"] == "succeeded"


@pytest.mark.parametrize("report", [{"cost": {"\ud800": 1}}, {"throttled": 1, "window": "\ud800"}])
def test_report_that_cannot_be_encoded_fails_only_its_job(each: Each, cluster, report):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        healthy = event.running(worker)
        job = submit_text(cluster, event, json.dumps({"report": report}))
        assert "lone surrogate" in event.wait_for(job)["error"]
        event.release()
        assert event.wait_for(healthy)["result"] == "succeeded"


def test_error_names_the_innermost_cause(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        event.worker()
        job = event.wait_for(event.submit({"raise": "sync failed", "cause": "\n  disk full"}))
        assert job["error"] == "WorkError: sync failed, caused by WorkError: disk full"


@pytest.mark.parametrize(("how", "code"), [("exit", 3), ("raise", 1), ("return", 0)])
def test_forked_child_ends_as_outside_a_worker(each: Each, cluster, how, code):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        event = Event(case)
        jobs = [event.submit({"fork": how}) for _ in range(4)]
        worker = event.worker()
        for job in jobs:
            assert event.wait_for(job)["result"] == "succeeded"
            assert worker.wait_for("forked", job)["code"] == code
            assert len(worker.find("begin", job)) == len(worker.find("atexit", job)) == 1


def test_signal_drains_every_worker_of_a_process(each: Each, cluster):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        events = [Event(case), Event(case)]
        worker = Worker(case, {}, {"events": [event.id for event in events], "worker_each": True})
        jobs = [event.running(worker) for event in events]
        worker.process.send_signal(signal.SIGTERM)
        for event in events:
            event.release()
        assert worker.exit_code() == 0
        assert [cluster.job(job)["result"] for job in jobs] == ["succeeded"] * 2


def test_job_after_a_lost_django_connection_gets_a_new_one(each: Each, cluster, tmp_path):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        event = Event(case)
        database = str(tmp_path / f"{case.kind}.db")
        event.worker(max_jobs=1, django=database)
        results = [event.wait_for(event.submit({"query": how}))["result"] for how in ("lose", "ok")]
        assert results == ["failed", "succeeded"]
