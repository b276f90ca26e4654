"""A completion asks for the next job, which comes confirmed. clients/tests runs this against real nodes."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import httpx2
import pytest
from conftest import Node, wait_for

from fermata_client import AsyncFermata, Fermata, RunningJob
from fermata_client._worker.protocol import polls
from fermata_client._worker.protocol.ledger import Ledger

Json = dict[str, Any]


def offer(job: str, **fields: object) -> Json:
    return {"job": job, "event": "a", "attempt": 1, **fields}


def serve(node: Node, first: list[Json], on_poll: Callable[[Json], Json | None]) -> None:
    """Offers `first`, and accepts every report. `on_poll` changes a response, or ends a long poll."""

    async def respond(request: httpx2.Request, body: Json) -> httpx2.Response:
        if not request.url.path.endswith("/poll"):
            return httpx2.Response(200, json={"enabled": True, **body})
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


def test_older_poll_cannot_repeat_a_finished_job(node: Node) -> None:
    numbers: list[int] = []

    def on_poll(poll: Json) -> Json | None:
        if completes(poll, "1"):
            return {"launches": [offer("2", confirmed=True)]}
        if not poll["wait_ms"]:
            return None
        if poll["number"] not in numbers:
            numbers.append(poll["number"])
        if len(numbers) > 1:
            return {"drain": True}
        # The report of job 3 follows the response that acknowledges job 2.
        is_forgotten = any(completes(it, "3") for it in node.bodies("/poll"))
        return {"launches": [offer("2", confirmed=True)]} if is_forgotten else None

    def with_third(poll: Json) -> Json | None:
        return {"launches": [offer("3", confirmed=True)]} if completes(poll, "2") else on_poll(poll)

    serve(node, [offer("1")], with_third)
    assert [job.id for job in work("threads", lambda _: wait_for(lambda: numbers))] == ["1", "2", "3"]


def test_confirmed_offer_replaces_an_ordinary_one(node: Node) -> None:
    serve(
        node,
        [offer("1"), offer("1", confirmed=True), offer("1")],
        lambda poll: {"drain": True} if completes(poll, "1") else None,
    )
    assert len(work("threads")) == 1 and not reported(node, "started")


def test_draining_worker_neither_asks_for_a_job_nor_lists_one(node: Node) -> None:
    def on_poll(poll: Json) -> Json | None:
        if poll["draining"]:
            return None
        return {"drain": True, "launches": [offer("2", confirmed=True)]} if poll["holds"] else None

    def wait_for_drain(_: RunningJob) -> None:
        wait_for(lambda: any(poll["draining"] for poll in node.bodies("/poll")))

    serve(node, [offer("1")], on_poll)
    assert [job.id for job in work("threads", wait_for_drain)] == ["1"]
    assert {it["job"] for it in reported(node, "holds")} == {"1"}
    assert "take_next" not in reported(node, "completed")[0]


def test_rejected_completion_stays_listed_and_is_repeated_with_less(node: Node) -> None:
    def on_poll(poll: Json) -> Json | None:
        if not completes(poll, "1"):
            return None
        assert poll["holds"] == [{"job": "1", "attempt": 1}]
        if len(reported(node, "completed")) > 3:
            return {"drain": True}
        return {"completed": [{"job": "1", "attempt": 1, "error": "invalid_request"}]}

    serve(node, [offer("1", confirmed=True)], on_poll)
    work("threads", lambda job: job.report(cost={"tokens": 1}, throttled=1))
    results = [(it["code"], "cost" in it, "throttled" in it) for it in reported(node, "completed")]
    assert results == [(0, True, True), (0, False, True), (1, False, False), (1, False, False)]


def test_blocked_event_loop_asks_for_no_job(node: Node) -> None:
    is_reported = threading.Event()

    def on_poll(poll: Json) -> Json | None:
        if completes(poll, "1"):
            is_reported.set()
        return {"drain": True} if completes(poll, "2") else None

    serve(node, [offer("1", confirmed=True), offer("2", confirmed=True)], on_poll)
    work("asyncio", lambda job: job.id == "2" and is_reported.wait(20))
    assert reported(node, "completed")[0] == {"job": "1", "attempt": 1, "code": 0, "finished": True}


def test_next_jobs_and_confirmations_share_the_width() -> None:
    ledger = Ledger()
    ledger.ended = {(job, 1): {"job": job, "attempt": 1} for job in "abcd"}
    ledger.offers["e", 1] = offer("e")
    ledger.admit(3)

    def asking() -> list[str]:
        return [it["job"] for it in ledger.reports(3)["completed"] if it.get("take_next")]

    # The first report may have been applied, so its repeat must not ask for more.
    assert asking() == asking() == ["a", "b"]
    ledger.forget(("a", 1))
    assert asking() == ["b", "c"]


def test_long_poll_follows_a_report_that_brought_nothing(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(polls, "QUIET_S", 3600)
    monkeypatch.setattr(polls, "SLOW_REPORT_S", 3600)
    serve(node, [offer("1")], lambda poll: {"drain": True} if poll["wait_ms"] else None)
    work("threads")
    assert [bool(poll["wait_ms"]) for poll in node.bodies("/poll")][:4] == [False, False, False, True]
