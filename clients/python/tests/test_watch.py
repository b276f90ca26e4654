"""All waits share one watch."""

import asyncio

import httpx2
import pytest
from conftest import paused_client, until

from fermata_client import ApiError, AsyncFermata, Fermata, QuotaTimeout, Unavailable
from fermata_client._http import watch as _watch
from fermata_client._quotas import permit_machine


@pytest.fixture(autouse=True)
def full(node, monkeypatch):
    node.is_full = True
    monkeypatch.setattr(_watch, "POLL_MIN_S", 0)
    monkeypatch.setattr(permit_machine, "RESUBMIT_PAUSE_S", 0)


def is_poll(request):
    return request.url.path.startswith("/v1/watches/")


def watched(node):
    return {id for watch in list(node.watches.values()) for id in list(watch["ids"])}


def test_permits_takes_and_jobs_share_a_watch_that_recovers(node):
    async def main():
        async with AsyncFermata() as fermata:
            quota, job = fermata.quota("q"), await fermata.submit("e")
            waits = asyncio.gather(job.wait(), job.wait(), quota.take(), *(quota.acquire() for _ in range(9)))
            await until(lambda: len(watched(node)) == 11)
            (first,) = node.watches
            node.watches.clear()
            await until(lambda: len(watched(node)) == 11)
            assert first not in node.watches and len(node.watches) == 1
            with paused_client():
                for each in node.jobs.values():
                    node.start(each)
                node.jobs[job.id].update(state="complete", code=7)
            await waits
            assert (job.code, node.running()) == (7, 9)

    asyncio.run(main())
    assert (len(node.bodies("jobs")), len(node.bodies("take"))) == (10, 1)


def test_waiter_renews_its_lease(node, async_quota):
    async def main():
        task = asyncio.create_task(async_quota.acquire(lease=1))
        await until(lambda: len(node.bodies("heartbeat")) >= 2)
        node.start(*node.jobs.values())
        return await task

    assert asyncio.run(main()).fencing_token and node.bodies("heartbeat")[0] == {}


def test_take_that_times_out_is_withdrawn(node, quota):
    with pytest.raises(QuotaTimeout) as caught:
        quota.take(timeout=0.05)
    assert (caught.value.retry_after, node.count("queued")) == (1.5, 0)


def test_take_that_an_operator_cancels_is_not_queued_again(node, quota):
    def intercept(request, body):
        for id in body.get("end", []):
            node.jobs[id].update(state="aborted", reason="cancelled")

    node.intercept = intercept
    with pytest.raises(ApiError, match=r"cancelled while it waited \(409 final\)"):
        quota.take()
    assert len(node.bodies("take")) == 1


def test_outage_of_the_watch_reaches_its_waiters(node):
    node.intercept = lambda request, _: is_poll(request) and httpx2.Response(503, json={"code": "no_leader"})
    with Fermata(unavailable_timeout=0.1) as fermata:
        for wait in (fermata.quota("q").take, fermata.quota("q").acquire, fermata.submit("e").wait):
            with pytest.raises(Unavailable, match="no_leader"):
                wait()
    assert node.count("queued") == 1
    paths = [request.url.path for request, _ in node.requests if is_poll(request)]
    assert len(paths) == len(set(paths))


def test_job_that_is_gone_is_an_error(node):
    with Fermata() as fermata:
        job = fermata.submit("e")
        node.jobs.clear()
        with pytest.raises(ApiError, match="unknown_job"):
            job.wait()


def test_abandoned_job_makes_room_in_the_watch(node, monkeypatch):
    async def main():
        async with AsyncFermata() as fermata:
            jobs = [await fermata.submit("e", id=id) for id in "abc"]
            tasks = [asyncio.create_task(job.wait()) for job in jobs]
            await until(lambda: watched(node) == {"a", "b"})
            tasks[0].cancel()
            await until(lambda: watched(node) == {"b", "c"})
        await asyncio.gather(*tasks, return_exceptions=True)

    monkeypatch.setattr(_watch, "JOBS_MAX", 2)
    monkeypatch.setattr(_watch, "CHANGES_MAX", 1)
    asyncio.run(main())


@pytest.mark.parametrize("is_forgotten", [False, True])
def test_take_whose_lease_expired_is_submitted_again(node, async_quota, is_forgotten):
    async def main():
        node.is_full = True
        take = asyncio.create_task(async_quota.take(timeout=600))
        await until(lambda: node.watches)
        (id,) = node.jobs
        with paused_client():
            node.is_full = False
            node.jobs[id].update(state="aborted", reason="lease_expired")
            if is_forgotten:
                del node.jobs[id]
        await take

    asyncio.run(main())
    takes = [request for request, _ in node.requests if request.url.path.endswith("take")]
    assert ["timeout_s" in take.url.params for take in takes] == [True, True]
    assert len({take.headers["idempotency-key"] for take in takes}) == 1
