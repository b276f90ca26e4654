"""What a worker says about its attempts, so that each runs at least once and a result is true.

clients/tests runs this against real nodes.
"""

import asyncio
import contextlib
import math
import os
import subprocess
import sys
import time

import httpx2
import pytest
from conftest import wait_for
from test_children import serve_parent, spawn_one
from test_next_jobs import completes, offer, reported, serve
from test_values import IN_PROCESS, KINDS, completion_of, work

from fermata_client import AsyncFermata, Fermata, JobStopped, RunningJob
from fermata_client._http import sender
from fermata_client._worker.protocol import shutdown

ATTEMPT = {"job": "1", "attempt": 1}
PROXY_RESPONSES = [
    httpx2.Response(429, text="<h1>Too Many Requests</h1>"),
    httpx2.Response(429, json={"code": "TooManyRequests"}),
    httpx2.Response(502, text="<h1>Bad Gateway</h1>"),
    httpx2.Response(504, json={"message": "timed out"}),
]


def serve_one(node, on_poll):
    serve(node, [offer("1")], lambda poll: {"drain": True} if completes(poll, "1") else on_poll(poll))


def serve_stop(node, reason, told):
    """Orders a stop once the job runs, and creates the file `told` once the worker has had the order."""
    ordered = []

    def on_poll(poll):
        if ordered and poll["number"] > ordered[0] and poll["wait_ms"]:
            told.touch()
        elif not ordered and poll["wait_ms"] and told.with_name("begun").exists():
            ordered.append(poll["number"])
            return {"stop": [ATTEMPT | {"reason": reason}]}
        return None

    serve_parent(node, on_poll=on_poll)


def outlast_stop(told):
    told.with_name("begun").touch()
    wait_for(told.exists)


@pytest.mark.parametrize("kind", KINDS)
def test_declining_a_retry_returns_once_it_is_stored(node, kind, tmp_path):
    stored, declines = tmp_path / "stored", []

    def on_poll(poll):
        if "no_retry" not in poll:
            return None
        declines.append(poll)
        if len(declines) < 3:
            return {"no_retry": [ATTEMPT | {"error": "unknown_outcome"}]}
        return stored.touch()

    def handler(job):
        job.report(retry=False)
        job.report(retry=False)
        return stored.exists()

    serve_one(node, on_poll)
    work(kind, handler)
    (completion,) = reported(node, "completed")
    assert (completion["value"], completion["retry"]) == (True, False)
    assert [(it["no_retry"], it["holds"], it["wait_ms"]) for it in declines] == [
        ([ATTEMPT], [ATTEMPT], 0)
    ] * 3


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("cause", ["no longer current", "lease"])
def test_decline_that_is_not_stored_stops_the_handler(node, kind, cause, tmp_path):
    def on_poll(poll):
        if "no_retry" not in poll:
            return None
        if cause == "lease":
            return {"no_retry": []}
        return {"no_retry": [ATTEMPT | {"error": "stale_attempt"}], "drain": True}

    def handler(job):
        if cause == "lease":
            ends = time.monotonic() + 0.1
            job._attempt.usable_until = lambda: math.inf if time.monotonic() < ends else 0
        try:
            job.report(retry=False)
        except JobStopped as error:
            (tmp_path / "raised").write_text(str(error))

    serve_parent(node, on_poll=on_poll)
    work(kind, handler)
    assert cause in (tmp_path / "raised").read_text()
    results = [(it["code"], it["retry"], "finished" in it) for it in reported(node, "completed")]
    assert results == ([(75, False, False)] if cause == "lease" else [])


def test_handler_can_decline_a_retry_after_a_stop(node, tmp_path):
    def handler(job):
        outlast_stop(tmp_path / "told")
        job.report(retry=False)

    serve_stop(node, "time_limit", tmp_path / "told")
    work("threads", handler)
    assert reported(node, "no_retry") == [ATTEMPT] and reported(node, "completed")[0]["finished"]


def test_decline_raises_where_it_cannot_reach_the_cluster(node, monkeypatch):
    jobs = []
    completion_of(node, jobs.append)
    with pytest.raises(JobStopped, match="its handler has returned"):
        jobs[0].report(retry=False)
    with monkeypatch.context() as patch, pytest.raises(RuntimeError, match="forked process"):
        patch.setattr(os, "getpid", lambda: 0)
        jobs[0].report(retry=False)


def test_decline_cannot_be_taken_back(caplog):
    job = RunningJob()
    job.report(retry=False)
    job.report(retry=True, cost={"tokens": 1})
    assert job.reported == {"retry": False, "cost": {"tokens": 1}} and "has no effect" in caplog.text


@pytest.mark.parametrize("kind", KINDS)
def test_return_without_noticing_a_stop_is_finished(node, kind, tmp_path, caplog):
    serve_stop(node, "time_limit", tmp_path / "told")
    work(kind, lambda job: [outlast_stop(tmp_path / "told"), spawn_one(job)][1])
    (completion,) = reported(node, "completed")
    assert [completion[it] for it in ("code", "finished", "value", "children")] == [0, True, 1, 1]
    assert "is reported as finished: it exceeded its time limit" in caplog.text


def check(job):
    wait_for(job.check)


def wait_for_job(job):
    Fermata().submit("b").wait()


def wait_for_permit(job):
    with Fermata().quota("q").permit():
        pass


@pytest.mark.parametrize("notice", [check, wait_for_job, wait_for_permit])
def test_return_after_noticing_a_stop_is_not_finished(node, notice, tmp_path):
    def handler(job):
        outlast_stop(tmp_path / "told")
        with contextlib.suppress(JobStopped):
            notice(job)
        return spawn_one(job)

    serve_stop(node, "time_limit", tmp_path / "told")
    polls = node.intercept
    node.intercept = lambda request, body: polls(request, body) if "/servers/" in request.url.path else None
    work("threads", handler)
    (completion,) = reported(node, "completed")
    assert completion["code"] == 75 and completion.keys().isdisjoint({"finished", "value", "children"})


def test_return_after_a_swallowed_cancellation_is_not_finished(node, tmp_path):
    async def handler(job):
        (tmp_path / "begun").touch()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)

    serve_stop(node, "cancelled", tmp_path / "told")
    asyncio.run(AsyncFermata().worker({"a": handler}).run())
    assert [(it["code"], "finished" in it) for it in reported(node, "completed")] == [(75, False)]


def test_return_after_the_kill_of_its_command_is_not_finished(node, tmp_path):
    def handler(job):
        subprocess.run(["sh", "-c", 'touch "$0"; exec sleep 600', tmp_path / "begun"], check=False)

    serve_stop(node, "time_limit", tmp_path / "told")
    work("processes", handler, grace=0)
    (completion,) = reported(node, "completed")
    assert completion["code"] != 0 and "finished" not in completion


def test_return_after_a_lost_permit_or_a_refusal_is_not_finished(node):
    def loses_permit(job):
        with Fermata().quota("q").permit() as permit:
            permit._lease.driver.usable_until = 0
            assert permit.lost

    for handler in (loses_permit, lambda job: job.report(throttled=1)):
        serve_one(node, lambda poll: None)
        polls = node.intercept
        node.intercept = lambda it, body, polls=polls: polls(it, body) if "/servers/" in it.url.path else None
        work("threads", handler)
    assert [(it["code"], "finished" in it) for it in reported(node, "completed")] == [(0, False)] * 2


def test_overrun_is_reported_before_an_exit_that_no_interpreter_can_follow(node, tmp_path, monkeypatch):
    def exit_process():
        (tmp_path / "exited").touch()
        raise RuntimeError("exited")

    def handler(job):
        (tmp_path / "begun").touch()
        wait_for((tmp_path / "exited").exists)

    monkeypatch.setattr(sys, "executable", "/opt/frozen-app")
    monkeypatch.setattr(shutdown, "_exit", exit_process)
    monkeypatch.setattr(shutdown.descendants, "end", lambda pid: None)
    serve_stop(node, "time_limit", tmp_path / "told")
    with pytest.raises(RuntimeError, match="exited"):
        work("threads", handler, grace=0)
    (completion,) = reported(node, "completed")
    assert "did not stop" in completion["description"] and "requeue" not in completion


@pytest.mark.parametrize("kind", IN_PROCESS)
def test_calls_of_an_attempt_outlast_a_proxys_errors(node, kind, monkeypatch):
    monkeypatch.setattr(sender, "REPEAT_PAUSE_MIN_S", 0.001)
    failures = {}

    def through_proxy(request, body):
        route = request.method, request.url.path, bool(body.get("completed"))
        left = failures.setdefault(route, list(PROXY_RESPONSES))
        # The first poll brings the job.
        return left.pop(0) if left and body.get("number") != 1 else respond(request, body)

    def handler(job):
        job.spawn("b")
        return [child.id for child in job.steps["sync"].children()]

    serve_parent(node, has_earlier_steps=True)
    respond, node.intercept = node.intercept, through_proxy
    work(kind, handler)
    completion = reported(node, "completed")[-1]
    assert (completion["value"], completion["children"]) == (["a", "b"], 1)


def test_clusters_own_429_fails_the_upload(node):
    serve_parent(node, lambda body: httpx2.Response(429, json={"code": "queue_full", "detail": "no room"}))
    work("threads", spawn_one)
    (completion,) = reported(node, "completed")
    assert completion["description"] == "cannot spawn: no room" and "finished" not in completion


def test_read_of_steps_outlasts_an_outage_until_a_stop(node):
    def on_poll(poll):
        return {"stop": [ATTEMPT | {"reason": "cancelled"}]} if len(node.bodies("/steps")) > 12 else None

    serve_parent(node, on_poll=on_poll, has_earlier_steps=True)
    respond = node.intercept
    node.intercept = lambda it, body: httpx2.Response(503) if "/steps" in it.url.path else respond(it, body)
    Fermata(unavailable_timeout=0.05).worker({"a": lambda job: len(job.steps)}).run()
    assert [it["description"] for it in reported(node, "completed")] == ["stopped: it was cancelled"]


@pytest.mark.parametrize(
    ("id", "result", "warning"),
    [
        ("a", "failed", "job a was submitted before and has failed"),
        ("a", "cancelled", "job a was submitted before and was cancelled"),
        ("a", "succeeded", None),
        (None, "failed", None),
    ],
)
def test_repeat_of_a_chosen_id_is_marked_and_may_warn(node, id, result, warning, caplog):
    def respond(request, body):
        job = {"id": "a", "state": "complete", "result": result, "repeated": True}
        if request.method == "GET":
            return httpx2.Response(200, json={"id": "a"})
        return httpx2.Response(
            200, json={"results": [{"status": 201, "job": job}]} if "jobs" in body else job
        )

    node.intercept, fermata, options = respond, Fermata(), {"id": id} if id else {}
    task = fermata.task(name="e")(lambda: None).options(**options)
    jobs = [fermata.submit("e", **options), *fermata.submit_many([{"event": "e", **options}]), task.submit()]
    assert [job.repeated for job in jobs] == [bool(id)] * 3
    warnings = [text for job in jobs for text in job.warnings]
    assert len(warnings) == len(caplog.messages) == (3 if warning else 0)
    assert all(warning in text and "fermata job rerun a" in text for text in warnings)
