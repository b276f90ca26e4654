"""Decorators, and the races and faults that real nodes rarely produce."""

import asyncio
import concurrent.futures
import contextlib
import gc

import httpx2
import pytest
from conftest import until, wait_for

from fermata_client import ApiError, AsyncFermata, Fermata, FermataError, LeaseLost, QuotaTimeout, Unavailable
from fermata_client._cluster import line
from fermata_client._quotas import lease as _lease


def test_decorated_function_and_generator_hold_a_permit(node, quota):
    @quota
    def function():
        return node.running()

    @quota.permit(tenant="acme")
    def generator():
        yield (yield node.running())

    assert (function(), function.__name__, node.running()) == (1, "function", 0)
    running = generator()
    assert (next(running), running.send("sent"), node.running()) == (1, "sent", 1)
    running.close()
    assert [body["code"] for body in node.bodies("completed")] == [0, 0]


@pytest.mark.parametrize("fixture", ["quota", "async_quota"])
def test_decorated_coroutine_and_async_generator_hold_a_permit(node, request, fixture):
    quota = request.getfixturevalue(fixture)

    @quota
    async def function():
        await asyncio.sleep(0)
        return node.running()

    @contextlib.asynccontextmanager
    @quota
    async def generator():
        with contextlib.suppress(KeyError):
            yield node.running()

    async def main():
        assert await function() == 1
        async with generator() as running:
            assert running == 1
            raise KeyError
        stream = generator.__wrapped__()
        await anext(stream)
        await stream.aclose()

    asyncio.run(main())
    assert (len(node.jobs), node.running()) == (3, 0)


def test_hidden_coroutine_or_generator_is_rejected(node, quota):
    for function in (lambda: asyncio.sleep(0), lambda: (item for item in [1])):
        with pytest.raises(TypeError, match="without the permit"):
            quota(function)()
    assert node.running() == 0


def test_request_cannot_be_entered_twice(quota):
    request = quota.permit()
    with request, pytest.raises(RuntimeError):
        request.__enter__()


def test_permit_is_released_when_dropped_but_not_inside_a_block(node, quota):
    with quota.permit():
        gc.collect()
        quota.take()
        assert node.running() == 1
    quota.acquire()
    wait_for(lambda: node.running() == 0)


def test_throttled_permit_leaves_no_job(node, quota):
    with quota.permit() as permit:
        with pytest.raises(TypeError, match="throttled"):
            permit.throttled("30")
        permit.throttled(30)
    assert node.bodies("completed")[0]["throttled"] == {"retry_after_s": 30}
    assert node.jobs[permit.id]["state"] == "aborted"
    with pytest.raises(FermataError, match="released"):
        permit.settle(tokens=1)


def test_completion_is_lenient_and_logs_its_warnings(node, quota, caplog):
    completed = httpx2.Response(200, json={"state": "complete", "warnings": ["dropped the unit typo"]})
    node.intercept = lambda _, body: body.get("lenient") and completed
    with quota.permit() as permit:
        permit.settle(tokens=5, typo=1)
    assert [body["cost"] for body in node.bodies("completed")] == [{"tokens": 5, "typo": 1}]
    assert caplog.messages == [f"permit {permit.id}: dropped the unit typo"]


def test_loss_is_seen_without_a_request_and_is_final(quota, monkeypatch):
    with quota.permit(lease=600) as permit:
        permit.check()
        later = _lease.now() + 501
        with monkeypatch.context() as patch:
            patch.setattr(_lease, "now", lambda: later)
            assert permit.lost
        with pytest.raises(LeaseLost, match="renewed"):
            permit.check()


def test_cancelled_waiter_is_no_timeout(node, quota):
    cancelled = httpx2.Response(201, json={"state": "aborted", "reason": "cancelled"})
    node.intercept = lambda *_: cancelled
    with pytest.raises(ApiError, match=r"cancelled \(409 final\)"):
        quota.acquire()


def test_timeout_has_the_cause_and_delay_of_the_server(node, quota):
    def intercept(request, body):
        if body.get("id") in node.jobs:
            return httpx2.Response(429, json={"code": "rate_limited", "detail": "no tokens"})
        for id in body.get("start", []):
            node.jobs[id].update(state="aborted", reason="rate_limited")
            report = {"jobs": [node.jobs[id]], "unknown": [], "retry_after_ms": {id: 1500}}
            return httpx2.Response(200, json=report)

    node.is_full, node.intercept = True, intercept
    with pytest.raises(QuotaTimeout, match="quota 'q': no tokens") as caught:
        quota.acquire(timeout=30)
    assert (caught.value.retry_after, node.bodies("jobs")[0]["queue_timeout_s"]) == (1.5, 30)


def test_cancellation_during_a_submission_withdraws_its_id(node, async_quota):
    def intercept(*_):
        return len(node.requests) == 1 and asyncio.sleep(60)

    async def main():
        task = asyncio.create_task(async_quota.acquire(cost={"tokens": 9}))
        await until(lambda: node.requests)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    node.intercept = intercept
    asyncio.run(main())
    wait_for(lambda: node.count("aborted"))
    assert (list(node.jobs), node.bodies("withdraw")) == ([node.bodies("jobs")[0]["id"]], [{"quota": "q"}])


def test_unavailable_is_raised_before_the_withdrawal_ends(node, caplog, monkeypatch):
    monkeypatch.setattr(_lease, "WITHDRAWAL_WAIT_S", 600)
    node.intercept = lambda *_: httpx2.Response(503, json={})
    with Fermata(unavailable_timeout=0.1) as fermata:
        with pytest.raises(Unavailable):
            fermata.quota("q").acquire()
        assert "cannot release" not in caplog.text
        node.intercept = lambda *_: None
        wait_for(lambda: node.count("aborted"))


def test_excess_waiters_wait_in_order_and_end_with_the_client(node, monkeypatch):
    monkeypatch.setattr(line, "FURTHER_WAITERS_MAX", 1)
    node.is_full = True

    async def main():
        async with AsyncFermata() as fermata:
            quota = fermata.quota("q")
            tasks = [asyncio.create_task(quota.acquire(cost={"n": n})) for n in range(5)]
            await until(lambda: len(node.jobs) >= 2)
            tasks[0].cancel()
            await until(lambda: len(node.jobs) >= 3)
        return await asyncio.gather(*tasks[1:], return_exceptions=True)

    assert {str(error) for error in asyncio.run(main())} == {"the client was closed"}
    assert ([body["cost"]["n"] for body in node.bodies("jobs")], node.count("aborted")) == ([0, 1, 2], 3)


def test_closing_the_client_releases_its_permits(node):
    with Fermata() as fermata:
        permit = fermata.quota("q").acquire()
    assert permit.lost
    assert node.running() == 0


def test_closing_the_client_stops_a_thread_pool(node):
    node.is_full = True
    with concurrent.futures.ThreadPoolExecutor(2) as pool, Fermata() as fermata:
        futures = [pool.submit(fermata.quota("q").acquire) for _ in range(5)]
        wait_for(lambda: len(node.jobs) >= 2)
    fermata.close()
    assert {str(future.exception()) for future in futures} == {"the client was closed"}
    assert (len(node.jobs), node.count("aborted")) == (2, 2)
