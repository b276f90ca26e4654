"""What a handler returns is its job's value. clients/tests runs this against real nodes."""

import asyncio
import json
import threading

import httpx2
import pytest
from by_value import by_value
from test_next_jobs import completes, offer, reported, serve

from fermata_client import AsyncFermata, ChildCounts, Fermata, FermataError
from fermata_client._worker.handlers import values
from fermata_client._worker.protocol.results import fit_last_poll

# A child process cannot reach the stand-in node.
IN_PROCESS = ["threads", "asyncio"]
KINDS = [*IN_PROCESS, "processes"]


def work(kind, handler, **options):
    """Runs a worker until the node drains it."""

    async def ahandler(job):
        return handler(job)

    if kind == "asyncio":
        asyncio.run(AsyncFermata().worker({"a": ahandler}, **options).run())
    else:
        handlers = {"a": by_value(handler) if kind == "processes" else handler}
        Fermata().worker(handlers, processes=kind == "processes", **{"max_jobs": 1} | options).run()


def completion_of(node, handler, kind="threads", **fields):
    serve(node, [offer("1", **fields)], lambda poll: {"drain": True} if completes(poll, "1") else None)
    work(kind, handler)
    completion = reported(node, "completed")[-1]
    return {
        name: it for name, it in completion.items() if name not in ("job", "attempt", "take_next", "finished")
    }


class Unprintable(BaseException):
    def __str__(self):
        raise SystemExit(1)


class BrokenMapping(dict):
    def items(self):
        raise Unprintable


class Unloadable:
    def __getattribute__(self, name):
        raise LookupError("cannot load \ud800")

    def __repr__(self):
        raise LookupError


def nested(levels, width):
    value = []
    for _ in range(levels):
        value = [value] * width
    return value


@pytest.mark.parametrize("kind", KINDS)
def test_returned_json_is_the_value(node, kind):
    result = completion_of(node, lambda job: {"rows": (1, "é")}, kind)
    assert result == {"code": 0, "value": {"rows": [1, "é"]}}


@pytest.mark.parametrize("value", [0, False, "", [], "a" * (values.VALUE_BYTES_MAX - 2)], ids=type)
def test_empty_and_largest_values_are_sent(node, value):
    assert completion_of(node, lambda job: value) == {"code": 0, "value": value}


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
@pytest.mark.parametrize(
    ("make", "cause"),
    [
        (set, "Object of type set is not JSON serializable"),
        (lambda: float("nan"), "Out of range float values"),
        (lambda: "\ud800", "surrogates not allowed"),
        (lambda: "é" * (values.VALUE_BYTES_MAX // 2), "more than 65536 bytes"),
        (lambda: nested(50, width=2), "more than 65536 bytes"),
        (lambda: nested(5000, width=1), "recursion"),
        (lambda: BrokenMapping(a=1), "Unprintable"),
        (Unloadable, "cannot load ?"),
    ],
)
def test_unusable_value_does_not_fail_the_job(node, kind, make, cause):
    result = completion_of(node, lambda job: make(), kind)
    assert cause in result.pop("value_error") and result == {"code": 0}


def test_rejected_value_becomes_an_error(node):
    def on_poll(poll):
        return {"drain": True} if completes(poll, "1") else None

    def reject(request, body):
        if b'"value"' in request.content:
            return httpx2.Response(413)
        return accept(request, body)

    serve(node, [offer("1")], on_poll)
    accept, node.intercept = node.intercept, reject
    work("threads", lambda job: 1)
    first, last = reported(node, "completed")
    assert (first["value"], last["code"]) == (1, 0) and "rejected" in last["value_error"]


def test_large_values_are_spread_over_polls(node):
    jobs = [str(number) for number in range(40)]
    together = threading.Barrier(len(jobs))

    def handler(job):
        together.wait(20)
        return "a" * 60_000

    def on_poll(poll):
        return {"drain": True} if len(reported(node, "completed")) == len(jobs) else None

    serve(node, list(map(offer, jobs)), on_poll)
    work("threads", handler, max_jobs=len(jobs))
    assert all("value" in it for it in reported(node, "completed"))
    assert max(len(json.dumps(poll)) for poll in node.bodies("/poll")) < 2**20


def test_last_poll_of_an_exiting_worker_has_every_result():
    completions = [{"value": b"1" * 65_536} for _ in range(10)]
    fit_last_poll(completions)
    assert ["value_error" in it for it in completions] == [False] * 8 + [True] * 2


def read(node, **fields):
    node.intercept = lambda *_: httpx2.Response(200, json={"id": "a", "state": "complete", **fields})
    return Fermata().job("a")


def test_job_has_its_value_and_relatives(node):
    counts = {"total": 3, "succeeded": 3, "failed": 0}
    job = read(node, result="succeeded", value=[1], tenant="acme", parent="p", child_counts=counts | {"x": 1})
    assert (job.succeeded, job.value, job.error, job.tenant, job.parent) == (True, [1], None, "acme", "p")
    assert job.child_counts == ChildCounts(**counts)
    job = read(node, result="succeeded")
    assert (job.value, job.tenant, job.parent, job.child_counts) == (None, None, None, None)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"state": "active"}, "job a has no value, because it has not ended"),
        ({"result": "failed", "error": "KeyError: 'id'"}, "job a failed: KeyError: 'id'"),
        ({"result": "cancelled"}, "job a was cancelled"),
        ({"result": "succeeded", "value_error": "too large"}, "was not stored: too large"),
    ],
)
def test_missing_value_raises_with_the_cause(node, fields, message):
    with pytest.raises(FermataError, match=message):
        _ = read(node, **fields).value
