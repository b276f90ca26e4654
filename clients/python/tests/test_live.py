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
from fermata_client._worker.protocol.ledger import Ledger
from fermata_client._worker.protocol.live import Live, share


def follow(job, offset=0):
    return {"job": job, "attempt": 1, "offset": offset}


def buffer_of(text):
    buffer = OutputBuffer()
    buffer.write(text.encode())
    return buffer


@pytest.fixture
def ledger():
    return Ledger()


@pytest.fixture
def live(ledger):
    return Live(ledger)


def begin(ledger, id):
    job = RunningJob(id=id)
    ledger.running[id] = Execution(job, None, None)
    return job


def test_share_gives_what_small_outputs_leave_to_the_large():
    texts = {"large": "a" * 99 + "b", "small": "c" * 5, "medium": "€" * 20}
    entries = share({(job, 1): (buffer_of(text), 0) for job, text in texts.items()}, room=45)
    assert [(it["job"], it["offset"], it["text"]) for it in entries] == [
        ("small", 0, "ccccc"),
        ("medium", 42, "€" * 6),
        ("large", 78, "a" * 21 + "b"),
    ]


def test_each_follow_is_answered_once(ledger, live):
    begin(ledger, "running").log("abc")
    begin(ledger, "unread").log("private")
    ledger.offers["offered", 1] = {}
    live.follow([follow("running", 1), follow("offered"), follow("unknown")])
    output = [follow("offered") | {"text": ""}, follow("running", 1) | {"text": "bc\n"}]
    assert live.fields([]) == {"output": output}
    assert live.fields([]) == {}


def test_every_completion_of_a_followed_attempt_has_its_last_lines(ledger, live):
    completion, buffer = {"job": "a", "attempt": 1, "code": 1, "description": "why"}, OutputBuffer()
    buffer.budget = Budget()
    buffer.write(b"seen\nnew\n")
    ledger.end(("a", 1), completion, buffer)
    live.follow([follow("a", 5)])
    for _ in range(2):
        assert live.fields([completion]) == {"output": [follow("a", 5) | {"text": "new\nwhy\n"}]}
    ledger.forget(("a", 1))
    assert live.fields([]) == {} and buffer.budget.used_bytes == 0


def test_progress_is_listed_once_a_second_and_for_a_reader(ledger, live, monkeypatch):
    time = 0
    monkeypatch.setattr(live_module, "now", lambda: time)
    begin(ledger, "silent")
    begin(ledger, "a").progress(1, 2)
    progress = [{"job": "a", "attempt": 1, "done": 1, "total": 2}]
    assert live.fields([]) == {"progress": progress}
    time = 0.9
    assert live.fields([]) == {}
    live.follow([follow("silent")])
    assert live.fields([])["progress"] == progress
    time = 2
    assert live.fields([]) == {"progress": progress}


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


@pytest.mark.parametrize("status", [400, 413])
def test_rejected_output_leaves_the_completion_whole(node, status):
    def reject(request, body):
        if body.get("output") and body.get("completed"):
            return httpx2.Response(status, json={"code": "invalid_request"})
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


def test_follow_is_answered_without_a_backoff(node):
    def on_poll(poll):
        if completes(poll, "1"):
            return {"drain": True}
        return {"follow": [follow("1")]} if len(reported(node, "output")) < 50 else None

    serve(node, [offer("1")], on_poll)
    # With a backoff, this would outlast the wait.
    work("threads", lambda job: wait_for(lambda: len(reported(node, "output")) >= 50))
    assert reported(node, "completed")[0]["code"] == 0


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


def test_last_poll_shortens_descriptions_before_it_drops_a_value(ledger):
    for job in range(40):
        ledger.end((str(job), 1), {"code": 1, "description": "why"}, buffer_of("a" * 20_000))
    ledger.end(("last", 1), {"code": 0, "value": b"1" * 60_000}, OutputBuffer())
    *failed, succeeded = ledger.last_completions()
    assert "value" in succeeded and all(it["description"].endswith("a\nwhy") for it in failed)


def test_only_progress_that_the_leader_lacks_causes_a_poll(ledger, live, monkeypatch):
    time = 0
    monkeypatch.setattr(live_module, "now", lambda: time)

    def is_due_after(seconds):
        nonlocal time
        time += seconds
        return live.check_progress()

    job = begin(ledger, "a")
    assert not is_due_after(1)
    job.progress(1, 3)
    assert not is_due_after(0.5) and is_due_after(0.5)
    older = live.fields([]) | {"number": 1}
    job.progress(2, 3)
    assert is_due_after(1)
    live.note_success(live.fields([]) | {"number": 2})
    live.note_success(older)
    assert not is_due_after(1)
    live.note_failure()
    assert is_due_after(1)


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
