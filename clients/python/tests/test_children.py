"""Spawning children, and reading them and earlier steps. clients/tests runs this against real nodes."""

import asyncio
import contextlib
import os

import httpx2
import pytest
from conftest import wait_for
from test_next_jobs import completes, offer, reported, serve
from test_values import IN_PROCESS, KINDS, completion_of, work

from fermata_client import NO_TENANT, AsyncFermata, AsyncJob, Fermata, FermataError, Job, RunningJob
from fermata_client._jobs import spawned
from fermata_client._worker.handlers import stall

STEPS = {
    "sync": {"result": "failed", "error": "1 of 3 children failed"},
    "count": {"result": "succeeded", "value": 7},
}
PAGES = {
    None: {"items": [{"id": "a", "result": "succeeded", "value": 1}], "after": "a&b"},
    "a&b": {"items": [], "after": "c"},
    "c": {"items": [{"id": "b", "result": "failed"}]},
}


def accept(body):
    return httpx2.Response(204)


def serve_parent(node, on_upload=accept, on_poll=lambda poll: None, **fields):
    """Offers one job, and drains the worker after its completion."""

    def respond(request, body):
        if request.url.path.endswith("/steps"):
            return httpx2.Response(200, json={"steps": STEPS})
        if not request.url.path.endswith("/children"):
            return polls(request, body)
        if request.method == "POST":
            return on_upload(body)
        return httpx2.Response(200, json=PAGES[request.url.params.get("after")])

    def on_any_poll(poll):
        if not completes(poll, "1"):
            return on_poll(poll)
        return {"drain": True, "completed": [{"job": "1", "attempt": 1, "state": "queued"}]}

    serve(node, [offer("1", **fields)], on_any_poll)
    polls, node.intercept = node.intercept, respond


def spawn_one(job):
    job.spawn("b")
    return 1


def never(body):
    return asyncio.sleep(3600)


def test_spawn_records_a_copy_of_each_child():
    job, params = RunningJob(), {"id": 1}
    job.spawn("b", params=params, tenant="acme", cost={"tokens": 1.5}, priority=0, delay=0.1)
    params["id"] = 2
    job.spawn("b")
    with Fermata().context(tenant="outer", priority=5):
        job.spawn(event="c", priority=1)
    assert job.spawned == [
        {
            "event": "b",
            "params": {"id": 1},
            "tenant": "acme",
            "cost": {"tokens": 2},
            "priority": 0,
            "delay_s": 1,
        },
        {"event": "b"},
        {"event": "c", "tenant": "outer", "priority": 1},
    ]


@pytest.mark.parametrize(
    ("args", "options", "cause"),
    [
        (["b"], {"dedup_key": "k"}, "dedup_key: a child cannot have one"),
        (["b"], {"quota": "q"}, "'quota'; expected event, params"),
        (["b", {}], {}, "positional arguments"),
        ([None], {}, "event: expected"),
        (["b"], {"params": {"a": {1}}}, "params.a: set is not JSON"),
        (["b"], {"params": {"a": "a" * 65_536}}, "params: expected up to 65536 bytes"),
        (["b"], {"tenant": 7}, "tenant: expected a string"),
        (["b"], {"tenant": NO_TENANT}, "cannot have NO_TENANT"),
        (["b"], {"delay": float("nan")}, "delay: expected"),
    ],
)
def test_swallowed_spawn_error_fails_the_attempt(node, args, options, cause):
    def handler(job):
        job.spawn("b")
        with contextlib.suppress(TypeError, ValueError):
            job.spawn(*args, **options)
        return 1

    result = completion_of(node, handler)
    assert cause in result.pop("description").splitlines()[-1] and result == {"code": 1}
    assert not node.bodies("/children")


def test_number_of_children_is_limited(monkeypatch):
    monkeypatch.setattr(spawned, "CHILDREN_MAX", 1)
    job = RunningJob()
    job.spawn("b")
    with pytest.raises(ValueError, match="at most 1 children"):
        job.spawn("b")


def test_spawn_after_the_handler_raises(node):
    jobs = []
    completion_of(node, jobs.append)
    with pytest.raises(RuntimeError, match="after the handler has returned"):
        jobs[0].spawn("b")


def test_spawn_in_a_forked_process_raises(monkeypatch):
    job = RunningJob()
    with monkeypatch.context() as patch, pytest.raises(RuntimeError, match="forked process"):
        patch.setattr(os, "getpid", lambda: 0)
        job.spawn("b")


@pytest.mark.parametrize("kind", KINDS)
def test_children_are_sent_in_parts_before_the_completion(node, kind):
    def handler(job):
        for id in range(2020):
            job.spawn("b", params={"id": id, "text": "a" * 60_000 * (id >= 2000)})
        return 1

    serve_parent(node)
    work(kind, handler)
    parts = node.bodies("/children")
    assert [(it["attempt"], it["offset"]) for it in parts] == [(1, at) for at in (0, 1000, 2000, 2008, 2016)]
    assert [child["params"]["id"] for it in parts for child in it["children"]] == list(range(2020))
    (completion,) = reported(node, "completed")
    assert (completion["code"], completion["children"], completion["value"]) == (0, 2020, 1)
    assert [body for _, body in node.requests if "offset" in body or completes(body, "1")][:-1] == parts


@pytest.mark.parametrize("then", [lambda job: 1 / 0, lambda job: job.report(throttled=1)])
def test_attempt_that_does_not_succeed_sends_no_children(node, then):
    result = completion_of(node, lambda job: [job.spawn("b"), then(job)])
    assert result.keys().isdisjoint({"children", "value"}) and not node.bodies("/children")


def test_rejected_children_fail_the_attempt(node):
    serve_parent(node, lambda body: httpx2.Response(404, json={"code": "event_missing", "detail": "no\nb"}))
    work("threads", spawn_one)
    (completion,) = reported(node, "completed")
    assert (completion["code"], completion["description"]) == (1, "cannot spawn: no b (404 event_missing)")
    assert completion.keys().isdisjoint({"children", "value"})


def test_upload_outlasts_an_outage_and_a_drain(node):
    def on_upload(body):
        is_draining = any(poll["draining"] for poll in node.bodies("/poll"))
        return httpx2.Response(204 if is_draining and len(node.bodies("/children")) > 8 else 503)

    serve_parent(node, on_upload, lambda poll: {"drain": True} if node.bodies("/children") else None)
    Fermata(unavailable_timeout=0.05).worker({"a": spawn_one}).run()
    assert [(it["code"], it["children"]) for it in reported(node, "completed")] == [(0, 1)]
    assert all(poll["holds"] for poll in node.bodies("/poll") if poll["draining"])


@pytest.mark.parametrize(("reason", "codes"), [("cancelled", [75]), ("stale", [])])
def test_stop_order_ends_the_upload(node, reason, codes):
    order = {"stop": [{"job": "1", "attempt": 1, "reason": reason}], "drain": True}
    serve_parent(node, never, lambda poll: order if node.bodies("/children") else None)
    work("threads", spawn_one)
    assert [it["code"] for it in reported(node, "completed")] == codes


def test_children_are_read_a_page_at_a_time(node):
    job, async_job = Fermata().submit("a"), asyncio.run(AsyncFermata().submit("a"))
    serve_parent(node)
    children = job.children()
    assert not node.bodies("/children")
    assert next(children).value == 1 and len(node.bodies("/children")) == 1
    assert [(type(child), child.id) for child in children] == [(Job, "b")]

    async def read():
        return [(type(child), child.id) async for child in async_job.children()]

    assert asyncio.run(read()) == [(AsyncJob, "a"), (AsyncJob, "b")]


@pytest.mark.parametrize("kind", IN_PROCESS)
def test_step_reads_earlier_steps(node, kind):
    def handler(job):
        sync, count = job.steps["sync"], job.steps["count"]
        with pytest.raises(FermataError, match="step 'sync' failed: 1 of 3"):
            _ = sync.value
        with pytest.raises(KeyError, match="no earlier step 'snyc'; expected 'sync', 'count'"):
            job.steps["snyc"]
        return [job.first_run, sync.result, sync.succeeded, count.value, [it.id for it in sync.children()]]

    serve_parent(node, first_run="run", has_earlier_steps=True)
    work(kind, handler)
    assert reported(node, "completed")[0]["value"] == ["run", "failed", False, 7, ["a", "b"]]


def test_coroutine_awaits_steps_once(node):
    async def handler(job):
        await job.steps
        assert node.bodies("/steps")
        return [child.id async for child in (await job.steps)["sync"].children()]

    serve_parent(node, has_earlier_steps=True)
    asyncio.run(AsyncFermata().worker({"a": handler}).run())
    assert reported(node, "completed")[0]["value"] == ["a", "b"] and len(node.bodies("/steps")) == 1
    assert [it.url.params["step"] for it, _ in node.requests if it.url.params] == ["sync"] * 3


def test_job_without_earlier_steps_sends_no_request(node):
    assert completion_of(node, lambda job: [job.first_run, list(job.steps)])["value"] == [None, []]
    assert not node.bodies("/steps")
    with pytest.raises(KeyError, match="it has none"):
        RunningJob().steps["sync"]


@pytest.mark.parametrize(("kind", "max_jobs"), [*((kind, 1) for kind in KINDS), ("threads", 2)])
def test_worker_full_of_waiting_handlers_warns_once(node, kind, max_jobs, monkeypatch, caplog):
    monkeypatch.setattr(stall, "WARN_AFTER_S", 0)
    order = {"stop": [{"job": "1", "attempt": 1, "reason": "cancelled"}]}
    observations = []

    def observe(self, running, time, original=stall.Stall.observe):
        observations.extend(it for it in running if it.attempt.job_waits)
        original(self, running, time)

    async def ahandler(job):
        await (await AsyncFermata().submit("b")).wait()

    def waits_without_a_node(job):
        job._attempt.count_job_wait(1)
        wait_for(job.check)

    monkeypatch.setattr(stall.Stall, "observe", observe)
    serve_parent(node, on_poll=lambda poll: order if observations else None)
    polls = node.intercept
    node.intercept = lambda request, body: polls(request, body) if "/servers/" in request.url.path else None
    if kind == "asyncio":
        asyncio.run(AsyncFermata().worker({"a": ahandler}, max_jobs=max_jobs).run())
    elif kind == "processes":
        work(kind, waits_without_a_node)
    else:
        work(kind, lambda job: Fermata().submit("b").wait(), max_jobs=max_jobs)
    assert sum("job.spawn()" in message for message in caplog.messages) == (max_jobs == 1)
