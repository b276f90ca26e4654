"""A completion asks for the next job, which comes confirmed. clients/tests runs this against real nodes."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import httpx2
import pytest
from conftest import Node

from fermata_client import AsyncFermata, Fermata, RunningJob

Json = dict[str, Any]


def offer(job: str, **fields: object) -> Json:
    return {"job": job, "event": "a", "attempt": 1, **fields}


def serve(node: Node, first: list[Json], on_poll: Callable[[Json], Json | None]) -> None:
    """Offers `first`, and accepts every report. `on_poll` changes a response, or ends a long poll."""

    async def respond(request: httpx2.Request, body: Json) -> httpx2.Response:
        if not request.url.path.endswith("/poll"):
            return httpx2.Response(200, json={"server": {"id": "w"}, "warnings": []})
        while (changes := on_poll(body)) is None and body["wait_ms"]:  # noqa: ASYNC110
            await asyncio.sleep(0.002)
        response = {
            "lease_ms": 150_000,
            "server_timeout_ms": 30_000,
            "launches": first if body["number"] == 1 else [],
            "started": [it | {"state": "active"} for it in body.get("started", [])],
            "completed": [it | {"state": "complete"} for it in body.get("completed", [])],
            "no_retry": [it | {"state": "active"} for it in body.get("no_retry", [])],
            "stop": [],
        }
        return httpx2.Response(200, json=response | (changes or {}))

    node.intercept = respond


def reported(node: Node, what: str) -> list[Json]:
    return [item for poll in node.bodies("/poll") for item in poll.get(what, [])]


def completes(poll: Json, job: str) -> bool:
    return any(result["job"] == job for result in poll.get("completed", []))


def work(kind: str, handler: Callable[[RunningJob], object] = lambda job: None) -> list[RunningJob]:
    """Runs a worker until the node drains it."""
    jobs: list[RunningJob] = []

    def handle(job: RunningJob) -> None:
        jobs.append(job)
        handler(job)

    async def ahandle(job: RunningJob) -> None:
        handle(job)

    if kind == "threads":
        Fermata().worker({"a": handle}).run()
    else:
        asyncio.run(AsyncFermata().worker({"a": ahandle}).run())
    return jobs


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_confirmed_offer_begins_once_without_a_confirmation(node: Node, kind: str) -> None:
    def on_poll(poll: Json) -> Json | None:
        if completes(poll, "1"):
            return {"launches": [offer("2", confirmed=True)] * 2, "traceparents": {"2": "trace"}}
        return {"drain": True} if completes(poll, "2") else None

    serve(node, [offer("1")], on_poll)
    assert [(job.id, job.traceparent) for job in work(kind)] == [("1", None), ("2", "trace")]
    assert [it["job"] for it in reported(node, "started")] == ["1"]
    assert node.bodies("/leave")[0]["holds"] == []


def test_blocked_event_loop_asks_for_no_job(node: Node) -> None:
    is_reported = threading.Event()

    def on_poll(poll: Json) -> Json | None:
        if completes(poll, "1"):
            is_reported.set()
        return {"drain": True} if completes(poll, "2") else None

    serve(node, [offer("1", confirmed=True), offer("2", confirmed=True)], on_poll)
    work("asyncio", lambda job: job.id == "2" and is_reported.wait(20))
    assert reported(node, "completed")[0] == {"job": "1", "attempt": 1, "code": 0, "finished": True}


@pytest.mark.parametrize("server", ["chosen", None])
def test_worker_registers_in_one_request_and_logs_the_warnings(
    node: Node, server: str | None, caplog: Any
) -> None:
    def respond(request: httpx2.Request, body: Json) -> object:
        if request.url.path.endswith("/register"):
            return httpx2.Response(200, json={"server": {"id": "bound"}, "warnings": ["it is disabled"]})
        return polls(request, body)

    serve(node, [], lambda poll: {"drain": True})
    polls, node.intercept = node.intercept, respond
    Fermata().worker({"a": print}, server=server, max_jobs=2).run()
    (first, body), *others = node.requests
    assert (first.url.path == "/v1/servers/chosen/register") == bool(server) != body["generated_id"]
    assert (body["events"], body["max_jobs"], caplog.messages) == (["a"], 2, ["it is disabled"])
    assert [it.url.path for it, _ in others] == ["/v1/servers/bound/poll", "/v1/servers/bound/leave"]
