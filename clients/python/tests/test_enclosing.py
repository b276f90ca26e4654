"""Permits borrow from the `fermata exec` permits and the worker's job that the process runs under."""

import json

import httpx2
import pytest

from fermata_client import Fermata

PERMIT = {"quota": "", "tenant": None, "lender": "permit", "later": 1}
JOB = {"quota": "q", "tenant": "acme", "lender": "job", "attempt": 2}


@pytest.fixture
def under(monkeypatch):
    """Returns a client of a process that runs under the given levels."""

    def client(*levels):
        monkeypatch.setenv("FERMATA_ENCLOSING", json.dumps(levels))
        return Fermata()

    return client


def loans(node):
    return [(body.get("borrows"), body.get("borrows_attempt")) for body in node.bodies("jobs")]


def test_permits_borrow_from_the_innermost_level_that_lends(node, under):
    with under(PERMIT | {"lender": None}, JOB, PERMIT) as fermata:
        for permit in [fermata.quota(name).acquire() for name in "qqr"]:
            permit.release()
    assert loans(node) == [("job", 2)] * 3


def test_block_lends_before_the_process(node, under):
    with under(JOB) as fermata, fermata.quota("q").permit() as outer, fermata.quota("q").permit():
        assert loans(node) == [("job", 2), (outer.id, None)]


def test_opting_out_hides_the_levels(node, under):
    with under(JOB) as fermata, fermata.quota("q").permit(borrow=False) as outer:
        refusal = httpx2.Response(400, json={"code": "invalid_request", "field": "borrows"})
        node.intercept = lambda _, body: "borrows" in body and refusal
        fermata.quota("q").acquire().release()
    assert loans(node) == [(None, None), (outer.id, None), (None, None)]


def test_tenant_comes_from_the_level_of_the_same_quota_or_else_from_the_job(node, under):
    with under(PERMIT, JOB | {"lender": None}) as fermata:
        quota = fermata.quota("q")
        quota.acquire(borrow=False).release()
        fermata.quota("r").acquire().release()
        with quota.permit(tenant="own"):
            quota.acquire().release()
    assert [body.get("tenant") for body in node.bodies("jobs")] == ["acme", "acme", "own", "own"]


@pytest.mark.parametrize("field", ["borrows", "borrows_attempt"])
def test_refused_levels_warn_and_are_not_tried_again(node, under, caplog, field):
    problem = {"code": "invalid_request", "field": field}
    node.intercept = lambda _, body: "borrows" in body and httpx2.Response(400, json=problem)
    with under(PERMIT, JOB) as fermata:
        for _ in range(2):
            fermata.quota("q").acquire().release()
    assert loans(node) == [("permit", None), ("job", 2), (None, None), (None, None)]
    starts = [message.split(",")[0] for message in caplog.messages]
    assert starts == ["cannot borrow from job permit", "cannot borrow from job job"]


def test_refused_blocks_of_a_quota_warn_once(node, quota, caplog):
    refusal = httpx2.Response(400, json={"code": "invalid_request", "field": "borrows"})
    node.intercept = lambda _, body: "borrows" in body and refusal
    for _ in range(2):
        with quota.permit(), quota.permit():
            pass
    [message] = caplog.messages
    assert message.startswith("cannot borrow from the enclosing permit of quota 'q'")


MALFORMED = [None, {"lender": "job"}, *(JOB | {"attempt": it} for it in ("2", -1, 1.5, True, 2**32))]


@pytest.mark.parametrize(
    "value",
    ["", "[", "7", json.dumps(JOB), *(json.dumps([JOB, it]) for it in [*MALFORMED, JOB | {"tenant": 1}])],
)
def test_malformed_value_has_no_levels(node, monkeypatch, value):
    monkeypatch.setenv("FERMATA_ENCLOSING", value)
    with Fermata() as fermata, fermata.quota("q").permit():
        assert not {"borrows", "tenant"} & node.bodies("jobs")[0].keys()
