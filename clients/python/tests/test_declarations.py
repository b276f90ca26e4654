"""The limits that the code declares reach the cluster before their quota is used."""

import asyncio

import httpx2
import pytest
from conftest import together

from fermata_client import ApiError, AsyncFermata, Fermata, Unavailable
from fermata_client._cluster import declared

USES = ["take", "try_take", "charge", "acquire"]
FORBIDDEN = httpx2.Response(403, json={"code": "invalid_request", "detail": "max must be lowered"})


@pytest.fixture
def fermata():
    with Fermata() as fermata:
        yield fermata


def routes(node):
    return [request.url.path.removeprefix("/v1/quotas/") for request, _ in node.requests]


def respond_to_declare(node, response):
    node.intercept = lambda request, _: request.url.path.endswith("/declare") and response


@pytest.mark.parametrize("use", [*USES, "get"])
def test_declaration_precedes_the_first_use(node, fermata, use):
    fermata.quota("org", max=9)
    quota = fermata.quota("q", max=5, parents="org")
    assert not node.requests
    getattr(quota, use)()
    assert routes(node)[:2] == ["org/declare", "q/declare"]
    assert node.bodies("declare") == [{"max": 9}, {"max": 5, "parents": ["org"]}]


def test_each_distinct_declaration_is_sent_and_logged_once(node, fermata, caplog):
    respond_to_declare(node, httpx2.Response(200, json={"usage": {"warnings": [{"message": "not applied"}]}}))
    fermata.quota("q", queue=7)
    for limit in (5, 3, 5, 3):
        fermata.quota("q", max=limit).take()
    assert node.bodies("declare") == [{"queue": 7}, {"max": 5}, {"max": 3}]
    assert caplog.messages == ["quota 'q': not applied"]


def test_concurrent_callers_share_a_declaration_that_outlasts_a_cancelled_one(node):
    async def main():
        async with AsyncFermata() as fermata:
            first, *others = await together([fermata.quota("q", max=5).take() for _ in range(20)])
            first.cancel()
            await asyncio.gather(*others)

    asyncio.run(main())
    assert routes(node)[0] == "q/declare" and len(node.bodies("declare")) == 1


def test_deleted_quota_and_replaced_cluster_get_the_declaration_again(node, fermata):
    quota = fermata.quota("q", max=5)
    quota.take()
    missing = [httpx2.Response(404, json={"code": "unknown_pool"})]
    node.intercept = lambda *_: missing and missing.pop()
    quota.take()
    fermata._cluster.sender._http.nodes.epoch += 1
    quota.take()
    assert routes(node) == ["q/declare", "q/take", "q/take", "q/declare", "q/take", "q/declare", "q/take"]


def test_rejection_fails_every_use_but_a_charge_until_a_declaration_succeeds(node, fermata, monkeypatch):
    monkeypatch.setattr(declared, "now", lambda: 0)
    respond_to_declare(node, FORBIDDEN)
    quota = fermata.quota("q", max=5)
    for use in set(USES) - {"charge"}:
        with pytest.raises(ApiError, match="max must be lowered"):
            getattr(quota, use)()
    quota.charge()
    assert routes(node) == ["q/declare", "q/charge"]
    quota.assign_plan("acme", "gold")

    respond_to_declare(node, None)
    monkeypatch.setattr(declared, "now", lambda: declared.REJECTION_S)
    quota.take()
    assert len(node.bodies("declare")) == 2


def test_new_declaration_replaces_a_rejected_one(node, fermata):
    node.intercept = lambda _, body: body.get("max") == 5 and FORBIDDEN
    with pytest.raises(ApiError):
        fermata.quota("q", max=5).take()
    fermata.quota("q", max=50).take()


@pytest.mark.parametrize("use", USES)
def test_outage_during_the_declaration_fails_open_like_the_use(node, use):
    node.intercept = lambda *_: httpx2.Response(503, json={"code": "no_leader"})
    with Fermata(unavailable_timeout=0.1) as fermata, pytest.raises(Unavailable):
        getattr(fermata.quota("q", max=5), use)()
    with Fermata(unavailable_timeout=0.1, fail_open=True) as fermata:
        getattr(fermata.quota("q", max=5), use)()


def test_definition_supersedes_an_earlier_declaration(node, fermata):
    quota = fermata.quota("q", max=5)
    fermata.define_quota("q", max=50)
    quota.take()
    assert routes(node) == ["q/define", "q/take"]


def test_definition_with_a_revision_replaces_that_revision(node, fermata):
    fermata.define_quota("q", max=50, revision=3)
    assert [(request.method, body) for request, body in node.requests] == [
        ("PUT", {"max": 50, "revision": 3})
    ]
