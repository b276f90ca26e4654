"""Replacing, joining and promoting jobs."""

import asyncio

import httpx2
import pytest
from conftest import together

from fermata_client import AsyncFermata, Fermata

QUEUED = {"id": "a", "state": "queued", "attempt": 0}


def test_replace_must_be_a_boolean(node):
    for replace in (True, False):
        Fermata().submit("deploy", dedup_key="prod", replace=replace)
    with pytest.raises(TypeError, match="replace: expected True or False, got 'no'"):
        Fermata().submit("deploy", dedup_key="prod", replace="no")
    assert [body.get("replace") for body in node.bodies("/jobs")] == [True, False]


def test_warnings_of_a_join_are_logged_and_kept(node, caplog):
    joined = {**QUEUED, "deduplicated": True, "warnings": ["its params differ by 100%s"]}
    node.intercept = lambda *_: httpx2.Response(200, json=joined)
    job = Fermata().submit("deploy", dedup_key="prod")
    assert job.replaced_by is None
    ended = {**QUEUED, "state": "aborted", "replaced_by": "b"}
    node.intercept = lambda *_: httpx2.Response(200, json=ended)
    assert job.wait(0).replaced_by == "b"
    assert job.warnings == joined["warnings"]
    assert caplog.messages == ["event 'deploy': its params differ by 100%s"]


def test_promote_sends_only_a_valid_priority(node):
    node.intercept = lambda *_: httpx2.Response(200, json=QUEUED)
    job = Fermata().job("a")
    assert job.promote() is job
    with pytest.raises(TypeError, match="priority: expected an integer"):
        job.promote(priority=1.5)

    async def promote():
        await (await AsyncFermata().job("a")).promote(priority=0)

    asyncio.run(promote())
    assert node.bodies("/jobs/a/promote") == [{}, {"priority": 0}]


def test_promoting_an_ended_job_returns_it(node):
    job = Fermata().submit("deploy", id="a", delay=60)
    problem = {"code": "final", "job": {**QUEUED, "state": "complete", "code": 0}}
    node.intercept = lambda *_: httpx2.Response(409, json=problem)
    assert job.promote().state == "complete"


@pytest.mark.parametrize("size", [1, 100_000], ids=["batched", "alone"])
def test_only_generated_ids_are_marked(node, size):
    fermata = Fermata()
    for id in (None, "import-monday"):
        fermata.submit("import", id=id, params={"text": "a" * size})
    fermata.quota("q").charge()
    marked = ["generated-ids" in request.headers.get("prefer", "") for request, _ in node.requests]
    assert marked == [True, False, True]


def test_batch_with_a_chosen_id_is_not_marked(node):
    async def submit():
        fermata = AsyncFermata()
        await asyncio.gather(*await together(fermata.submit("import", id=id) for id in (None, "a", None)))

    asyncio.run(submit())
    assert len(node.batches) == 1
    assert {request.headers["prefer"] for request, _ in node.requests} == {"return=minimal"}
