"""With `fail_open`, an outage stops neither new calls nor running work."""

import asyncio
import time

import httpx2
import pytest
from conftest import wait_for

from fermata_client import ApiError, AsyncFermata, Fermata, LeaseLost, _cluster
from fermata_client._http import outage as _outage
from fermata_client._http import sender
from fermata_client._quotas import lease as _lease

EXPIRED = {"code": "final", "job": {"state": "aborted", "reason": "lease_expired", "cancel": False}}


def no_leader(*_):
    return httpx2.Response(503, json={"code": "no_leader"})


def answer_renewals(node, status, body):
    node.intercept = lambda request, _: (
        request.url.path.endswith("heartbeat") and httpx2.Response(status, json=body)
    )


def outlast_lease(node, permit):
    """Begins an outage, and returns once a lease of 1 s has run out in it."""
    node.intercept, began = no_leader, time.monotonic()
    wait_for(lambda: node.bodies("heartbeat") and time.monotonic() > began + 1)
    assert not permit.lost


@pytest.fixture
def quota():
    with Fermata(fail_open=True) as fermata:
        yield fermata.quota("q")


def test_work_outlives_an_outage_and_the_expiry_of_its_lease(node, quota, caplog):
    with quota.permit(lease=1) as permit:
        outlast_lease(node, permit)
        wait_for(lambda: "goes on without renewals" in caplog.text)
        answer_renewals(node, 409, EXPIRED)
        wait_for(lambda: "expired during an outage" in caplog.text)
        permit.check()
    assert caplog.text.count("goes on without renewals") == 1


def test_calls_that_fail_open_warn_once_in_10_s_for_each_quota(node, caplog, monkeypatch):
    node.intercept, began = no_leader, int(_cluster.now())
    with Fermata(fail_open=True, unavailable_timeout=0.1) as fermata:
        for elapsed, count in [(0, 1), (9, 1), (10, 2)]:
            monkeypatch.setattr(_cluster, "now", lambda elapsed=elapsed: began + elapsed)
            for quota in map(fermata.quota, "qr"):
                quota.take()
                quota.charge()
                quota.acquire().release()
                assert caplog.text.count(f"continuing without quota {quota.name!r}") == count


def test_running_permits_of_a_quota_share_their_warnings(node, quota, caplog, monkeypatch):
    monkeypatch.setattr(_cluster, "FAIL_OPEN_WARNING_INTERVAL_S", 600)
    with quota.permit(lease=1) as first, quota.permit(lease=1) as second:
        node.intercept = no_leader
        wait_for(lambda: "goes on without renewals" in caplog.text)
        answer_renewals(node, 409, EXPIRED)
        drivers = [permit._lease.driver for permit in (first, second)]
        wait_for(lambda: all(driver._request and driver._request.done() for driver in drivers))
    assert caplog.text.count("goes on without renewals") == 1
    assert caplog.text.count("expired during an outage") == 1


def test_expiry_without_an_outage_is_a_loss(node, quota):
    answer_renewals(node, 409, EXPIRED)
    with quota.permit(lease=1) as permit:
        wait_for(lambda: permit.lost)


@pytest.mark.parametrize("fail_open", [True, False])
def test_event_stream_outlives_its_lease_only_with_fail_open(node, monkeypatch, fail_open):
    def events():
        yield b"data: 1\n\n"
        later = _lease.now() + 600
        monkeypatch.setattr(_lease, "now", lambda: later)
        yield b"data: 2\n\n"

    headers = {"content-type": "text/event-stream"}
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(200, headers=headers, content=events()))
    with Fermata(fail_open=fail_open) as fermata:
        client = httpx2.Client(transport=fermata.quota("q").transport(inner=vendor))
        if fail_open:
            assert client.get("http://vendor.invalid").text.count("data") == 2
        else:
            with pytest.raises(LeaseLost):
                client.get("http://vendor.invalid")


@pytest.mark.parametrize("operation", ["try_take", "take", "acquire"])
@pytest.mark.parametrize("failure", [no_leader, lambda *_: asyncio.sleep(60)], ids=["refused", "silent"])
def test_outage_is_measured_across_callers_that_give_up(node, operation, failure):
    async def main():
        async with AsyncFermata(fail_open=True, unavailable_timeout=0.5) as fermata:
            node.intercept, began = failure, time.monotonic()
            while True:
                try:
                    result = await asyncio.wait_for(getattr(fermata.quota("q"), operation)(), 0.1)
                    break
                except asyncio.TimeoutError:
                    assert time.monotonic() < began + 20, "the client never failed open"
            assert time.monotonic() >= began + 0.5
            assert getattr(result, "fencing_token", None) is None
            node.intercept = lambda *_: None

    asyncio.run(main())


def test_old_failure_does_not_count_after_a_recovery_without_calls(node, monkeypatch):
    async def main():
        async with AsyncFermata(fail_open=True, unavailable_timeout=600) as fermata:
            quota, outage = fermata.quota("q"), fermata._cluster.sender.outage
            node.intercept = no_leader
            call = asyncio.create_task(quota.try_take())
            await asyncio.to_thread(wait_for, outage.is_suspected)
            call.cancel()
            node.intercept = lambda *_: httpx2.Response(404, json={"code": "unknown_pool"})
            await asyncio.to_thread(wait_for, lambda: not outage.is_suspected())
            later = _outage.now() + 601
            monkeypatch.setattr(_outage, "now", lambda: later)
            with pytest.raises(ApiError):
                await quota.try_take()

    monkeypatch.setattr(sender, "PROBE_S", 0.01)
    asyncio.run(main())
