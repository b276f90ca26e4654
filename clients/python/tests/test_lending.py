"""Nested permits borrow the slot of an enclosing one."""

import asyncio
import contextlib
import contextvars
import functools

import httpx2
import pytest
from conftest import until, wait_for

from fermata_client import ApiError, Fermata, QuotaTimeout
from fermata_client._cluster import line

REJECTION = httpx2.Response(400, json={"code": "invalid_request", "field": "borrows"})


def lender_of(node, permit):
    return next(body.get("borrows") for body in node.bodies("jobs") if body["id"] == permit.id)


def state(node, permit):
    return node.jobs[permit.id]["state"]


def run(main):
    asyncio.run(asyncio.wait_for(main(), 30))


def test_borrower_lends_in_turn_and_returns_the_slot(node, quota):
    with quota.permit() as outer:
        node.is_full = True
        for _ in range(2):
            with quota.permit() as middle, quota.permit() as inner:
                assert (lender_of(node, middle), lender_of(node, inner)) == (outer.id, middle.id)
    assert (len(node.jobs), node.running()) == (5, 0)


def test_innermost_block_of_the_same_cluster_lends(node, quota):
    def lender(quota, **options):
        with quota.permit(**options) as permit:
            return lender_of(node, permit)

    with Fermata() as same, Fermata("http://other.invalid") as other:
        with quota.permit(), same.quota("r").permit() as middle, other.quota("q").permit():
            assert lender(quota) == lender(same.quota("s")) == middle.id
            assert lender(quota, borrow=False) is None
        acquired = quota.acquire()
        assert lender(quota) is None
        acquired.release()


def tenant_of_new_permit(node, quota, **options):
    with quota.permit(**options) as permit:
        return next(body.get("tenant") for body in node.bodies("jobs") if body["id"] == permit.id)


def test_nested_permit_without_a_tenant_takes_the_enclosing_one(node, quota):
    tenant = functools.partial(tenant_of_new_permit, node)
    with Fermata() as fermata, quota.permit(tenant="acme"):
        assert tenant(quota) == tenant(quota, borrow=False) == tenant(fermata.quota("q")) == "acme"
        assert tenant(fermata.quota("r")) is None
        with quota.permit(tenant="own"):
            assert tenant(quota) == "own"
        with fermata.context(tenant="context"):
            assert tenant(quota) == "context"
        outlives_block = contextvars.copy_context()
    assert outlives_block.run(tenant, quota) is None


def test_one_common_url_shares_the_slot_and_the_tenant(node):
    with (
        Fermata("a.invalid,b.invalid") as first,
        Fermata("b.invalid,c.invalid") as second,
        first.quota("q").permit(tenant="acme") as outer,
        second.quota("q").permit() as inner,
    ):
        assert (lender_of(node, inner), node.bodies("jobs")[-1].get("tenant")) == (outer.id, "acme")


def test_lost_permit_still_passes_on_its_tenant(node, quota):
    with Fermata() as fermata, fermata.quota("q").permit(tenant="acme") as outer:
        fermata.close()
        assert outer.lost
        with Fermata() as other, other.quota("r").permit():
            assert tenant_of_new_permit(node, quota) == "acme"


def test_permit_that_opts_out_hides_the_outer_slot(node, quota):
    with quota.permit(), quota.permit(borrow=False) as middle:
        node.intercept = lambda _, body: body.get("borrows") == middle.id and REJECTION
        with quota.permit() as inner:
            assert [body.get("borrows") for body in node.bodies("jobs")[2:]] == [middle.id, None]
            assert state(node, inner) == "active"


def test_concurrent_borrowers_name_the_same_lender(node, quota):
    with quota.permit() as outer:
        inner = [quota.acquire() for _ in range(3)]
    assert [lender_of(node, permit) for permit in inner] == [outer.id] * 3
    assert (state(node, outer), len(node.requests)) == ("complete", 5)
    for permit in inner:
        permit.release()


def test_borrower_passes_the_waiters_in_this_process(node, async_quota, monkeypatch):
    monkeypatch.setattr(line, "FURTHER_WAITERS_MAX", 0)

    async def main():
        async with async_quota.permit():
            node.is_full = True
            waiter = asyncio.create_task(async_quota.acquire(borrow=False))
            await until(lambda: node.count("queued"))
            async with async_quota.permit():
                waiter.cancel()

    run(main)


def test_borrower_passes_those_that_wait_for_its_lender(node, async_quota, monkeypatch):
    monkeypatch.setattr(line, "FURTHER_WAITERS_MAX", 0)

    async def main():
        async with async_quota.permit() as outer:
            context = contextvars.copy_context()
            async with async_quota.permit():
                queued = {"state": "queued", "attempt": 0}
                node.intercept = lambda _, body: (
                    body.get("borrows") == outer.id
                    and httpx2.Response(
                        201, json=node.jobs.setdefault(body["id"], queued | {"id": body["id"]})
                    )
                )
                sibling = context.run(asyncio.create_task, async_quota.acquire())
                await until(lambda: node.count("queued"))
                async with async_quota.permit():
                    sibling.cancel()

    run(main)


def test_task_of_an_ended_block_borrows_from_the_next_one(node, quota):
    with quota.permit() as outer:
        with quota.permit():
            outlives_block = contextvars.copy_context()
        inner = outlives_block.run(quota.acquire)
        assert lender_of(node, inner) == outer.id
        inner.release()


def test_closing_the_client_releases_a_lender(node, quota):
    with Fermata() as fermata, fermata.quota("q").permit() as outer:
        borrower = quota.acquire()
    assert (state(node, outer), state(node, borrower)) == ("complete", "active")
    borrower.release()


def test_lost_permit_lends_nothing(node, quota):
    with quota.permit(lease=1) as outer:
        node.jobs[outer.id]["cancel"] = True
        wait_for(lambda: outer.lost)
        with quota.permit() as inner:
            assert lender_of(node, inner) is None


def test_permit_that_failed_open_lends_nothing(node):
    node.intercept = lambda *_: httpx2.Response(503, json={})
    with Fermata(fail_open=True, unavailable_timeout=0.1) as fermata, fermata.quota("q").permit() as outer:
        assert outer.fencing_token is None
        node.intercept = lambda *_: None
        with Fermata() as other, other.quota("q").permit() as inner:
            assert lender_of(node, inner) is None


def test_refused_borrower_falls_back_to_an_ordinary_permit(node, quota):
    node.intercept = lambda _, body: "borrows" in body and REJECTION
    with quota.permit(), quota.permit() as inner:
        assert (lender_of(node, inner), node.running()) == (None, 2)
    assert (len(node.bodies("jobs")), node.running()) == (3, 0)


def test_generator_lends_to_its_steps_but_not_to_its_consumer(node, quota):
    def can_borrow():
        node.is_full = True
        node.intercept = lambda _, body: (
            "quota" in body and "borrows" not in body and httpx2.Response(429, json={})
        )
        with contextlib.suppress(QuotaTimeout), quota.permit(timeout=0):
            return True
        return False

    @quota
    def generator():
        yield can_borrow()
        yield can_borrow()

    @quota
    async def async_generator():
        yield can_borrow()
        yield can_borrow()

    async def main():
        assert [(inside, can_borrow()) async for inside in async_generator()] == [(True, False)] * 2

    assert [(inside, can_borrow()) for inside in generator()] == [(True, False)] * 2
    node.is_full, node.intercept = False, lambda *_: None
    run(main)


@pytest.mark.parametrize("borrow", [True, False])
def test_wrapped_client_borrows_for_every_turn(node, quota, borrow):
    responses = [httpx2.Response(204), httpx2.Response(429, headers={"retry-after": "0"})]
    client = quota.http_client(inner=httpx2.MockTransport(lambda _: responses.pop()), borrow=borrow)
    with quota.permit() as outer:
        assert client.get("http://vendor.invalid").status_code == 204
    assert [body.get("borrows") for body in node.bodies("jobs")[1:]] == [outer.id if borrow else None] * 2
    wait_for(lambda: node.running() == 0)


def test_rejected_lender_is_skipped_for_the_next_one_out(node, quota):
    node.intercept = lambda _, body: body.get("quota") == "r" and "borrows" in body and REJECTION
    with Fermata() as fermata, quota.permit() as outer, fermata.quota("r").permit() as middle:
        node.intercept = lambda _, body: body.get("borrows") == middle.id and REJECTION
        with quota.permit() as inner:
            assert lender_of(node, inner) == outer.id


def test_deadlock_is_neither_retried_nor_an_outage(node):
    problem = {"code": "concurrency_limited", "detail": "deadlock", "job": {"deadlock": "q"}}
    node.intercept = lambda _, body: "borrows" in body and httpx2.Response(429, json=problem)
    with Fermata(fail_open=True) as fermata, fermata.quota("q").permit():
        with pytest.raises(ApiError) as raised:
            fermata.quota("q").acquire()
        assert (raised.value.status, raised.value.code) == (409, "deadlock")
        vendor = httpx2.MockTransport(lambda _: httpx2.Response(204))
        response = fermata.quota("q").http_client(inner=vendor).get("http://vendor.invalid")
        assert response.json()["error"]["code"] == "fermata_deadlock"
        assert response.headers["x-should-retry"] == "false"
    assert len(node.bodies("jobs")) == 3


def test_permit_inside_another_quota_fails_open(node, quota):
    with Fermata(fail_open=True, unavailable_timeout=0.1) as fermata, quota.permit():
        node.intercept = lambda *_: httpx2.Response(503, json={"code": "no_leader"})
        with fermata.quota("r").permit() as permit:
            assert permit.fencing_token is None
        node.intercept = lambda *_: None
