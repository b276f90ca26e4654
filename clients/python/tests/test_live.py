"""What a worker's polls say of output and progress. clients/tests runs this against real nodes."""

import json
import threading

import httpx2
import pytest
from conftest import wait_for
from test_next_jobs import completes, offer, reported, serve
from test_values import KINDS, completion_of, work

from fermata_client import RunningJob
from fermata_client._context.output import Budget, OutputBuffer
from fermata_client._worker.handlers.execution import Execution
from fermata_client._worker.protocol import live as live_module
from fermata_client._worker.protocol.live import Live, share
from fermata_client._worker.protocol.orders import Poll
from fermata_client._worker.protocol.results import fit_last_poll


def follow(job, offset=0):
    return {"job": job, "attempt": 1, "offset": offset}


def buffer_of(text):
    buffer = OutputBuffer()
    buffer.write(text.encode())
    return buffer


def execution_of(job):
    return Execution(job, None, None)


def body_of(live, time, must_list_progress=False, **body):
    return live.complete(time, Poll("report", body, 1, 0, must_list_progress))


def test_output_is_read_from_its_offset_until_it_is_forgotten():
    running, ended, budget = RunningJob(), RunningJob(), Budget()
    live = Live({("running", 1): execution_of(running)})
    live.ended["ended", 1], ended._attempt.buffer.budget = execution_of(ended), budget
    running.log("abc")
    ended.log("last")
    output = body_of(live, 0, output=[follow("running", 1), follow("offered"), follow("ended")])["output"]
    assert {it["job"]: it["text"] for it in output} == {"offered": "", "running": "bc\n", "ended": "last\n"}
    live.forget(("ended", 1))
    assert budget.used_bytes == 0


def test_progress_is_listed_once_a_second_and_for_a_reader():
    job = RunningJob()
    live = Live({("silent", 1): execution_of(RunningJob()), ("a", 1): execution_of(job)})
    job.progress(1, 2)
    progress = [{"job": "a", "attempt": 1, "done": 1, "total": 2}]
    assert (body_of(live, 0), body_of(live, 0.9)) == ({"progress": progress}, {})
    assert body_of(live, 0.9, output=[follow("silent")])["progress"] == progress
    assert body_of(live, 2) == {"progress": progress}


def test_only_progress_that_the_leader_lacks_causes_a_poll():
    job = RunningJob()
    live = Live({("a", 1): execution_of(job)})
    assert not live.has_new_progress(1)
    job.progress(1, 3)
    assert not live.has_new_progress(1.5) and live.has_new_progress(2)
    older = body_of(live, 2, True, number=1)
    job.progress(2, 3)
    assert live.has_new_progress(3)
    live.note_success(body_of(live, 2.5, True, number=2))
    live.note_success(older)
    assert not live.has_new_progress(4)
    live.note_failure()
    assert live.has_new_progress(5)


def test_last_poll_shortens_descriptions_before_it_drops_a_value():
    failed, succeeded = [{"description": "a" * 16_000 + "why"} for _ in range(40)], {"value": b"1" * 60_000}
    fit_last_poll([*failed, succeeded])
    assert "value" in succeeded and all(it["description"].endswith("awhy") for it in failed)


def test_share_gives_what_small_outputs_leave_to_the_large():
    texts = {"large": "a" * 99 + "b", "small": "c" * 5, "medium": "€" * 20}
    entries = share({(job, 1): (buffer_of(text), 0) for job, text in texts.items()}, room=45)
    assert [(it["job"], it["offset"], it["text"]) for it in entries] == [
        ("small", 0, "ccccc"),
        ("medium", 42, "€" * 6),
        ("large", 78, "a" * 21 + "b"),
    ]


@pytest.mark.parametrize("kind", KINDS)
def test_log_comes_before_the_traceback(node, kind):
    def handler(job):
        job.log("fetching")
        print("private")
        raise KeyError("id")

    first, second, *_, last = completion_of(node, handler, kind)["description"].splitlines()
    assert (first, second, last) == ("fetching", "Traceback (most recent call last):", "KeyError: 'id'")


@pytest.mark.parametrize("kind", ["threads", "processes"])
def test_late_calls_reach_no_job(node, kind):
    earlier = []

    def handler(job):
        job.log(job.id)
        for ended in earlier:
            ended.log("late")
        earlier.append(job)

    def on_poll(poll):
        if completes(poll, "1"):
            return {"launches": [offer("2")]}
        return {"drain": True} if completes(poll, "2") else None

    serve(node, [offer("1")], on_poll)
    work(kind, handler)
    assert [it["description"] for it in reported(node, "completed")] == ["1", "2"]


def follow_first_poll(poll):
    if poll["number"] == 1:
        return {"follow": [follow("1")]}
    return {"drain": True} if completes(poll, "1") else None


def test_rejected_output_leaves_the_completion_whole(node):
    def reject(request, body):
        if body.get("output") and body.get("completed"):
            return httpx2.Response(413)
        return accept(request, body)

    def handler(job):
        job.log("line")
        job.report(cost={"tokens": 1})
        return 1

    serve(node, [offer("1")], follow_first_poll)
    accept, node.intercept = node.intercept, reject
    work("threads", handler)
    rejected, accepted = (poll for poll in node.bodies("/poll") if poll.get("completed"))
    assert rejected["output"] == [follow("1") | {"text": "line\n"}] and "output" not in accepted
    assert accepted["completed"] == rejected["completed"]


def test_long_descriptions_and_output_keep_polls_small(node):
    jobs = [str(number) for number in range(80)]
    together = threading.Barrier(len(jobs))

    def handler(job):
        job.log("a" * 300_000)
        together.wait(20)
        raise KeyError

    def on_poll(poll):
        if poll["number"] == 1:
            return {"follow": list(map(follow, jobs))}
        return {"drain": True} if len(reported(node, "completed")) == len(jobs) else None

    serve(node, list(map(offer, jobs)), on_poll)
    work("threads", handler, max_jobs=len(jobs))
    assert {len(it["description"]) for it in reported(node, "completed")} == {16384}
    assert max(len(json.dumps(poll)) for poll in node.bodies("/poll")) < 2**20


@pytest.mark.parametrize("kind", KINDS)
def test_progress_does_not_wait_for_the_long_poll(node, kind, tmp_path, monkeypatch):
    def handler(job):
        for done in (1, 2):
            job.progress(done, 2)
            wait_for((tmp_path / str(done)).exists)

    def on_poll(poll):
        for entry in poll.get("progress", []):
            (tmp_path / str(entry["done"])).touch()
        return {"drain": True} if completes(poll, "1") else None

    monkeypatch.setattr(live_module, "PROGRESS_INTERVAL_S", 0.05)
    serve(node, [offer("1")], on_poll)
    work(kind, handler)
    assert reported(node, "completed")[0]["code"] == 0
