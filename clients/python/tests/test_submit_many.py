"""Batches of submissions, and the outcome of each."""

import asyncio
import pickle

import httpx2
import pytest

from fermata_client import ApiError, AsyncFermata, Fermata, Job, QueueFull, SubmitManyError, Unavailable


def send(to: str) -> None: ...


def accept(request, body):
    def result(job):
        if job["params"]["to"] == "full":
            return {"status": 429, "problem": {"code": "queue_full"}}
        return {"status": 201, "job": {"id": job["id"], "state": "queued"}}

    return httpx2.Response(200, json={"results": list(map(result, body["jobs"]))})


@pytest.fixture
def fermata(node):
    node.intercept = accept
    with Fermata(unavailable_timeout=0.2) as client:
        yield client


def sent(node):
    return [job for body in node.bodies("/v1/jobs") for job in body["jobs"]]


def outcomes_of(task, arguments):
    with pytest.raises(SubmitManyError) as caught:
        task.submit_many(arguments)
    return caught.value.outcomes


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("is_task", [False, True])
def test_failed_item_raises_an_error_with_the_outcomes(fermata, is_async, is_task):
    client, items = AsyncFermata() if is_async else fermata, [{"to": "a"}, {"to": "full"}, {"to": "full"}]
    with pytest.raises(SubmitManyError, match=r"^2 of 3 submissions failed; .* item 1: QueueFull") as caught:
        jobs = [{"event": "send", "params": item} for item in items]
        result = client.task(send).submit_many(items) if is_task else client.submit_many(jobs)
        asyncio.run(result)
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (type(copy), str(copy)) == (SubmitManyError, str(caught.value))
    assert copy.outcomes[0].id == caught.value.outcomes[0].id
    assert list(map(type, copy.outcomes[1:])) == [QueueFull] * 2


def test_each_item_has_its_outcome_in_order(fermata, node):
    arguments = ({"to": "full" if index == 1500 else str(index)} for index in range(2500))
    with fermata.context(tenant="acme"):
        outcomes = outcomes_of(fermata.task(send).options(priority=3), arguments)
    assert [len(body["jobs"]) for body in node.bodies("/v1/jobs")] == [1000, 1000, 500]
    jobs = sent(node)
    assert len({job["id"] for job in jobs}) == 2500
    assert {(job["event"], job["tenant"], job["priority"]) for job in jobs} == {("send", "acme", 3)}
    assert isinstance(outcomes.pop(1500), QueueFull)
    assert [job.id for job in outcomes] == [job["id"] for job in jobs if job["params"]["to"] != "full"]


def test_large_params_make_smaller_batches(fermata, node):
    jobs = [{"event": "send", "params": {"to": "x" * 60_000}}] * 40
    assert len(asyncio.run(AsyncFermata().submit_many(jobs))) == 40
    assert max(len(request.content) for request, _ in node.requests) < 2**20


def test_nothing_is_sent_unless_every_item_is_valid(fermata, node):
    task, job = fermata.task(send), {"event": "send"}
    for submit, message in [
        (lambda: task.submit_many([{"to": "a"}, {"too": "b"}]), r"^arguments\[1\]: .* too: unknown"),
        (lambda: task.submit_many(["a"]), r"^arguments\[0\]: expected a mapping"),
        (lambda: task.submit_many({"to": "a"}), "expected a list"),
        (lambda: task.options(id="a").submit_many([]), "^id: each job needs its own"),
        (lambda: task.options(dedup_key="a").submit_many([]), "^dedup_key: each job needs its own"),
        (lambda: fermata.submit_many([job, job | {"parms": {}}]), r"^jobs\[1\]: .*'parms'"),
        (lambda: fermata.submit_many([job, job | {"params": {"a": {1}}}]), r"^jobs\[1\]: params\.a: set"),
        (lambda: fermata.submit_many([job, job | {"params": {"a": "\ud800"}}]), "^item 1 is not JSON"),
    ]:
        with pytest.raises(TypeError, match=message):
            submit()
    assert task.submit_many([]) == node.requests == []


def test_outage_keeps_the_accepted_jobs_and_gives_the_others_ids(fermata, node):
    def intercept(request, body):
        is_first = body["jobs"][0]["params"]["to"] == "0"
        return accept(request, body) if is_first else httpx2.Response(503, json={"code": "unknown_outcome"})

    node.intercept = intercept
    outcomes = outcomes_of(fermata.task(send), ({"to": str(index)} for index in range(2500)))
    assert list(map(type, outcomes)) == [Job] * 1000 + [Unavailable] * 1500
    ids = list(dict.fromkeys(job["id"] for job in sent(node)))
    assert [error.job_id for error in outcomes[1000:2000]] == ids[1000:]
    assert len({error.job_id for error in outcomes[1000:]}) == 1500
    assert [str(error).startswith("not sent") for error in outcomes[1999:2001]] == [False, True]


def test_rejected_batch_is_the_error_of_its_items(fermata, node):
    node.intercept = lambda request, body: httpx2.Response(403, json={"code": "forbidden"})
    outcomes = outcomes_of(fermata.task(send), [{"to": "a"}, {"to": "b"}])
    assert [(type(error), error.status) for error in outcomes] == [(ApiError, 403)] * 2


def test_only_generated_ids_are_marked_as_such(fermata, node):
    job = {"event": "send", "params": {"to": "a"}}
    fermata.submit_many([job])
    assert fermata.submit_many([job, job | {"id": "mine"}])[1].id == "mine"
    preferences = [request.headers.get("prefer") for request, _ in node.requests]
    assert preferences == ["return=minimal, generated-ids", None]
