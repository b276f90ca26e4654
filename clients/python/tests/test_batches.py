"""Concurrent calls share requests, but keep their own results, retries and cancellation."""

import asyncio
import concurrent.futures
import os
import threading

import httpx2
import pytest
from conftest import together, until, wait_for

from fermata_client import ApiError, AsyncFermata, Unavailable
from fermata_client._http import batch


def gather(calls):
    async def main():
        return await asyncio.gather(*await together(calls), return_exceptions=True)

    return asyncio.run(main())


def hold_batches(node, should_hold=lambda items: True):
    """Delays batches until the returned event is set."""
    gate = threading.Event()

    async def hold():
        while not gate.is_set():  # noqa: ASYNC110
            await asyncio.sleep(0.005)

    node.intercept_batch = lambda _, items: should_hold(items) and hold()
    return gate


def test_calls_of_one_tick_share_a_request_and_only_a_failed_one_is_repeated(node, async_quota):
    def intercept(_, body):
        status = int(body["tenant"])
        if status != 503 or len(node.batches) == 1:
            return httpx2.Response(status, json={"retry_after_ms": 500})

    node.intercept = intercept
    # Takes of different priorities share no list.
    statuses = enumerate(("200", "429", "404", "503"))
    results = gather(async_quota.try_take(tenant=status, priority=at) for at, status in statuses)
    granted, denied, rejected, repeated = results
    assert (granted.ok, denied.retry_after, rejected.status, repeated.ok) == (True, 0.5, 404, True)
    first, second = node.batches
    assert second == first[3:] and len({item["idempotency_key"] for item in first}) == 4


def test_threads_collect_behind_the_requests_in_flight(node, quota):
    gate = hold_batches(node)
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        futures = [pool.submit(quota.try_take) for _ in range(20)]
        wait_for(lambda: len(quota._cluster._operations) == 20)
        gate.set()
    assert all(future.result() for future in futures)
    assert len(node.batches) <= batch.IN_FLIGHT_MAX + 2


def test_call_that_is_cancelled_before_it_is_sent_is_never_sent(node, async_quota, monkeypatch):
    async def main():
        first = asyncio.create_task(async_quota.charge(tenant="first"))
        await until(lambda: node.batches)
        waits = [asyncio.create_task(call) for call in (async_quota.take(), async_quota.acquire())]
        await until(lambda: len(async_quota._cluster._operations) == 3)
        for task in waits:
            task.cancel()
        await until(lambda: len(async_quota._cluster._operations) == 1)
        gate.set()
        await first
        await async_quota.charge(tenant="last")

    monkeypatch.setattr(batch, "IN_FLIGHT_MAX", 1)
    gate = hold_batches(node)
    asyncio.run(main())
    assert [body for _, body in node.requests] == [{"tenant": "first"}, {"tenant": "last"}]


@pytest.mark.parametrize("is_full", [True, False])
def test_cancelled_take_is_withdrawn_only_after_its_batch_queued_it(node, async_quota, is_full):
    async def main():
        take, other = await together([async_quota.take(), async_quota.charge()])
        await until(lambda: node.batches)
        take.cancel()
        await until(lambda: async_quota._cluster._cleanups)
        await async_quota.charge()
        gate.set()
        await other
        await until(lambda: not async_quota._cluster._cleanups)

    node.is_full, gate = is_full, hold_batches(node, lambda items: len(items) == 2)
    asyncio.run(main())
    assert (len(node.bodies("take")), node.count("queued"), len(node.bodies("charge"))) == (1 + is_full, 0, 2)


def test_bad_or_large_call_fails_no_other(node):
    def is_bad(body):
        return body["params"] == {"v": "unreadable"}

    rejection = httpx2.Response(400, json={"code": "invalid_json"})
    node.intercept_batch = lambda _, items: any(is_bad(item["body"]) for item in items) and rejection
    node.intercept = lambda _, body: is_bad(body) and httpx2.Response(400, json={"field": "params"})
    fermata, values = AsyncFermata(), [1, object(), "\ud800", float("nan"), "unreadable", "x" * 70_000, 2]
    results = gather(fermata.submit("e", params={"v": value}) for value in values)
    kinds = ["AsyncJob", "TypeError", "UnicodeEncodeError", "TypeError", "ApiError", "AsyncJob", "AsyncJob"]
    assert [type(result).__name__ for result in results] == kinds
    assert results[4].field == "params" and "xxx" not in repr(node.batches)


def test_batch_stays_below_a_mebibyte(node):
    sizes, fermata = [], AsyncFermata()
    node.intercept_batch = lambda request, _: sizes.append(len(request.content))
    gather(fermata.submit("e", params={"v": "x" * 60_000}) for _ in range(20))
    assert (len(node.jobs), len(sizes)) == (20, 2) and max(sizes) < 2**20


@pytest.mark.parametrize(("status", "kind"), [(502, Unavailable), (401, ApiError), (200, ApiError)])
def test_failed_batch_gives_each_call_its_own_error(node, status, kind):
    node.intercept_batch = lambda *_: httpx2.Response(status, json={})
    fermata = AsyncFermata(unavailable_timeout=0.02)
    first, second = gather(fermata.submit("e", id=id) for id in "ab")
    assert type(first) is type(second) is kind and first is not second
    assert kind is ApiError or (first.job_id, second.job_id) == ("a", "b")


def test_backlog_behind_a_silent_node_fails_with_its_requests(node, monkeypatch):
    monkeypatch.setattr(batch, "ITEMS_MAX", 1)
    node.intercept_batch = lambda *_: asyncio.sleep(60)
    quota = AsyncFermata(unavailable_timeout=0.05).quota("q")
    assert {type(error) for error in gather(quota.try_take() for _ in range(50))} == {Unavailable}
    assert len(node.batches) < 25


def test_renewals_go_together_and_pass_a_backlog(node, async_quota, monkeypatch):
    async def main():
        permits = await asyncio.gather(*await together(async_quota.acquire(lease=1) for _ in range(20)))
        charge = asyncio.create_task(async_quota.charge())
        await until(lambda: len(node.bodies("heartbeat")) >= 40)
        gate.set()
        await charge
        return permits

    monkeypatch.setattr(batch, "IN_FLIGHT_MAX", 1)
    gate = hold_batches(node, lambda items: items[0]["path"].endswith("charge"))
    assert len(asyncio.run(main())) == 20
    assert [len(items) for items in node.batches if items[0]["path"].endswith("heartbeat")][:2] == [20, 20]


@pytest.mark.filterwarnings("ignore:.*fork")
def test_forked_child_has_its_own_ids(node, quota):
    def next_key():
        quota.take()
        return node.batches[-1][0]["idempotency_key"].encode()

    next_key()
    reader, writer = os.pipe()
    if not (child := os.fork()):
        try:
            os.write(writer, next_key())
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader, "rb") as pipe:
        assert pipe.read() not in (b"", next_key())
    os.waitpid(child, 0)
