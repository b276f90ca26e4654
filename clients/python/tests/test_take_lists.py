"""Takes that differ in their tenants and amounts share one request."""

import asyncio

import httpx2
import pytest
from conftest import together, until


@pytest.fixture
def quota(async_quota):
    return async_quota


def take_all(quota, tenants):
    async def main():
        calls = (quota.try_take(tenant=tenant, cost={"tokens": at}) for at, tenant in enumerate(tenants))
        return await asyncio.gather(*await together(calls), return_exceptions=True)

    return asyncio.run(main())


def test_list_is_repeated_with_its_key_and_each_take_gets_its_own_result(node, quota):
    failures = [
        {"index": 1, "status": 429, "body": {"retry_after_ms": 500}},
        {"index": 2, "status": 403, "body": {}},
    ]
    results = {"failures": failures, "rates": {"remaining": [7, 0, None]}}
    responses = [httpx2.Response(200, json=results), httpx2.Response(503, json={})]
    node.intercept = lambda _, body: "tenants" in body and responses.pop()
    granted, denied, forbidden = take_all(quota, ["a", None, "c"])
    assert (granted.ok, granted.remaining, denied.ok, denied.retry_after) == (True, 7, False, 0.5)
    assert forbidden.status == 403
    [first], [repeat] = node.batches
    assert first == repeat and first["body"] == {"tenants": ["a", None, "c"], "costs": {"tokens": [0, 1, 2]}}


def test_burst_fits_the_limit_of_a_batch(node, quota):
    assert all(result.ok for result in take_all(quota, map(str, range(6000))))
    listed = [sum(len(item["body"].get("tenants", ())) for item in items) for items in node.batches]
    assert sum(listed) > 5900 and max(listed) <= 2000


def test_take_that_cannot_be_encoded_or_read_fails_no_other(node, quota):
    good, bad = take_all(quota, ["a", "\ud800"])
    assert good.ok and isinstance(bad, ValueError)
    node.intercept = lambda _, body: "tenants" in body and httpx2.Response(400, json={})
    assert [result.ok for result in take_all(quota, "ab")] == [True, True]


@pytest.mark.parametrize("cancelled", [1, 2])
def test_list_is_repeated_only_while_one_of_its_takes_waits(node, quota, cancelled):
    async def main():
        tasks = await together(quota.try_take(tenant=tenant) for tenant in "ab")
        await until(lambda: node.bodies("/take"))
        for task in tasks[-cancelled:]:
            task.cancel()
        await until(lambda: len(quota._cluster._operations) == 2 - cancelled)
        if cancelled == 1:
            node.intercept = lambda *_: None
            assert await tasks[0]
        await until(lambda: not quota._cluster.take_lists._buffers)

    node.intercept = lambda *_: httpx2.Response(503, json={})
    asyncio.run(main())
