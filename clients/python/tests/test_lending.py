"""Nested permits borrow the slot of an enclosing one."""

import asyncio
import contextlib
import contextvars
import functools

import httpx2
import pytest
from conftest import paused_client, until, wait_for

from fermata_client import ApiError, Fermata, QuotaTimeout, _line


@pytest.fixture
def format_4(node):
    """A cluster that does not count borrowers."""
    node.format = 4


def lender_of(node, permit):
    return next(body.get("borrows") for body in node.bodies("jobs") if body["id"] == permit.id)


def state(node, permit):
    return node.jobs[permit.id]["state"]


def run(main):
    asyncio.run(asyncio.wait_for(main(), 30))


class Holder:
    """A task that holds a permit until `end`."""

    def __init__(self, quota):
        self.permit = None
        self._may_end = asyncio.Event()
        self.task = asyncio.create_task(self._hold(quota))

    async def _hold(self, quota):
        async with quota.permit() as self.permit:
            await self._may_end.wait()

    async def granted(self):
        await until(lambda: self.permit)
        return self.permit

    async def end(self):
        self._may_end.set()
        await self.task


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


def test_permit_that_opts_out_hides_the_outer_slot(node, quota, format_4):
    with quota.permit(), quota.permit(borrow=False) as middle:
        first, second = quota.acquire(), quota.acquire()
        assert (lender_of(node, first), lender_of(node, second)) == (middle.id, None)
        first.release()
        second.release()


def test_cluster_that_counts_borrowers_gets_them_all(node, quota):
    with quota.permit() as outer:
        inner = [quota.acquire() for _ in range(3)]
    assert [lender_of(node, permit) for permit in inner] == [outer.id] * 3
    assert (state(node, outer), len(node.requests)) == ("complete", 5)
    for permit in inner:
        permit.release()


def test_borrower_of_another_quota_names_the_holder(node, format_4):
    with Fermata() as fermata, fermata.quota("a").permit() as holder, fermata.quota("b").permit():
        inner = fermata.quota("c").acquire()
        assert lender_of(node, inner) == holder.id
        inner.release()


def test_lender_has_one_borrower_at_a_time(node, async_quota, format_4):
    async def main():
        async with async_quota.permit() as outer:
            node.is_full = True
            holders = [Holder(async_quota) for _ in range(3)]
            await until(lambda: len(node.jobs) == 4)
            for holder in holders:
                assert lender_of(node, await holder.granted()) == outer.id
                assert node.running() == 2
                await holder.end()

    run(main)
    assert (node.count("complete"), node.count("aborted"), len(node.jobs)) == (4, 2, 6)


def test_concurrent_permits_use_free_slots(node, async_quota, format_4):
    async def main():
        async with async_quota.permit() as outer:
            holders = [Holder(async_quota) for _ in range(3)]
            assert [lender_of(node, await each.granted()) for each in holders] == [outer.id, None, None]
            for holder in holders:
                await holder.end()

    run(main)
    assert node.count("complete") == len(node.jobs) == 4


def test_start_that_races_an_offer_is_refunded_before_the_next_launch(node, async_quota, format_4):
    node.definition = {"rates": [{"unit": "tokens", "count": 9, "per_seconds": 60}]}

    def start_before_cancel(request, _):
        if request.url.path.endswith("cancel"):
            node.start(node.jobs[request.url.path.split("/")[3]])

    async def main():
        async with async_quota.permit() as outer:
            node.is_full, node.intercept = True, start_before_cancel
            first, second = Holder(async_quota), Holder(async_quota)
            await until(lambda: node.count("queued"))
            await first.end()
            assert lender_of(node, await second.granted()) == outer.id
            assert node.bodies("completed")[-1]["cost"] == {"requests": 0, "tokens": 0}
            assert node.running() == 2
            await second.end()

    run(main)


def test_cancelled_waiter_does_not_keep_the_slot(node, async_quota, format_4):
    async def main():
        async with async_quota.permit():
            node.is_full = True
            first, second, third = (Holder(async_quota) for _ in range(3))
            await until(lambda: node.count("queued") == 2)
            with paused_client():
                ending = asyncio.create_task(first.end())
                second.task.cancel()
                await asyncio.sleep(0)
            await third.granted()
            await asyncio.gather(ending, third.end())

    run(main)
    wait_for(lambda: node.running() == node.count("queued") == 0)


def test_borrower_passes_the_waiters_in_this_process(node, async_quota, monkeypatch):
    monkeypatch.setattr(_line, "FURTHER_WAITERS_MAX", 0)

    async def main():
        async with async_quota.permit():
            node.is_full = True
            waiter = asyncio.create_task(async_quota.acquire(borrow=False))
            await until(lambda: node.count("queued"))
            async with async_quota.permit():
                waiter.cancel()

    run(main)


def test_borrower_passes_those_that_wait_for_its_lender(node, async_quota, monkeypatch):
    monkeypatch.setattr(_line, "FURTHER_WAITERS_MAX", 0)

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
                sibling = context.run(Holder, async_quota)
                await until(lambda: node.count("queued"))
                async with async_quota.permit():
                    sibling.task.cancel()

    run(main)


def test_lender_is_released_after_a_borrower_that_outlives_its_block(node, async_quota, format_4):
    async def main():
        async with async_quota.permit(lease=3) as outer:
            node.is_full = True
            borrower, waiter = Holder(async_quota), Holder(async_quota)
            await borrower.granted()
        node.requests.clear()
        await until(lambda: node.bodies(f"{outer.id}/heartbeat"))
        assert state(node, outer) == "active"
        await borrower.end()
        await until(lambda: state(node, outer) == "complete")
        assert (waiter.permit, node.count("queued")) == (None, 1)
        waiter.task.cancel()

    run(main)


def test_task_of_an_ended_block_borrows_from_the_next_one(node, async_quota, format_4):
    async def main():
        async with async_quota.permit() as outer:
            node.is_full = True
            async with async_quota.permit():
                holders = [Holder(async_quota) for _ in range(2)]
                await holders[0].granted()
            await holders[0].end()
            assert lender_of(node, await holders[1].granted()) == outer.id
            await holders[1].end()

    run(main)


def test_closing_the_client_releases_a_lender(node, quota, format_4):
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


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        (400, {"code": "invalid_request", "field": "borrows"}),
        (400, {"code": "unknown_field"}),
        (409, {"code": "membership_conflict"}),
    ],
)
def test_refused_borrower_falls_back_to_an_ordinary_permit(node, quota, status, problem):
    node.intercept = lambda _, body: "borrows" in body and httpx2.Response(status, json=problem)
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


@pytest.mark.parametrize("cluster_format", [4, 5])
def test_rejected_lender_is_skipped_for_the_next_one_out(node, quota, cluster_format):
    node.format = cluster_format
    rejection = httpx2.Response(400, json={"code": "invalid_request", "field": "borrows"})
    node.intercept = lambda _, body: body.get("quota") == "r" and "borrows" in body and rejection
    with Fermata() as fermata, quota.permit() as outer, fermata.quota("r").permit() as middle:
        node.intercept = lambda _, body: body.get("borrows") == middle.id and rejection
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
