"""The code and description with which a permit ends."""

import asyncio
import contextlib
import functools
import io

import httpx
import pytest
import requests
import urllib3
from conftest import wait_for

from fermata_client import Fermata, LeaseLost
from fermata_client._quotas.vendor_rules import RULES


def outcomes(node):
    return [(body["code"], body.get("description")) for body in node.bodies("completed")]


@pytest.mark.parametrize(
    ("kind", "outcome"),
    [
        (ValueError, (1, "ValueError")),
        (httpx.ConnectTimeout, (1, "httpx.ConnectTimeout")),
        (LeaseLost, (1, "fermata_client.LeaseLost")),
        (type("E" * 300, (Exception,), {"__module__": "__main__"}), (1, "E" * 200)),
        (asyncio.CancelledError, (1, "withdrawn")),
        (KeyboardInterrupt, (1, "withdrawn")),
        (GeneratorExit, (0, None)),
    ],
)
def test_exception_sends_only_its_type(node, quota, kind, outcome):
    @quota.permit()
    async def work():
        raise kind("secret")

    async def main():
        with pytest.raises(kind):
            await work()

    asyncio.run(main())
    with pytest.raises(kind), quota.permit():
        raise kind("secret")
    assert outcomes(node) == [outcome] * 2


def test_raised_refusal_and_dropped_permit_are_withdrawn(node, quota):
    with pytest.raises(ValueError), quota.permit() as permit:
        permit.throttled(0)
        raise ValueError
    quota.acquire()
    wait_for(lambda: outcomes(node) == [(1, "withdrawn")] * 2)


def test_requests_adapter_fails_a_broken_body_but_not_a_closed_one(node, quota, monkeypatch):
    def send(adapter, request, **_):
        raw = urllib3.HTTPResponse(io.BytesIO(b"a"), {"content-length": "9"}, 200, preload_content=False)
        return adapter.build_response(request, raw)

    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", send)
    session = requests.Session()
    session.mount("http://", quota.requests_adapter())
    session.get("http://vendor.invalid", stream=True).close()
    with pytest.raises(requests.RequestException):
        session.get("http://vendor.invalid")
    assert outcomes(node) == [(0, None), (1, "urllib3.exceptions.ProtocolError")]


@functools.cache
def sdk_client(quota, **options):
    def respond(request):
        if not (status := int(request.headers["status"])):
            raise httpx.ReadError("reset")
        return httpx.Response(status)

    return httpx.Client(transport=quota.transport(inner=httpx.MockTransport(respond), **options))


def send_as_sdk(quota, status, retry_count, body="a", **options):
    """A status of 0 stands for a broken connection."""
    headers = {"x-stainless-retry-count": str(retry_count), "status": str(status)}
    with contextlib.suppress(httpx.ReadError):
        sdk_client(quota, **options).post("http://vendor.invalid", content=body, headers=headers)


@pytest.mark.parametrize("status", [500, 503, 0])
def test_only_the_sdks_last_attempt_fails(node, quota, status):
    for count, each in enumerate([status, status, 502]):
        send_as_sdk(quota, each, count)
    assert outcomes(node) == [(1, "withdrawn"), (1, "withdrawn"), (1, "HTTP 502")]


def test_higher_retry_limit_is_learned(node, quota):
    for status, count in [(200, 3), (500, 2), (200, 3)]:
        send_as_sdk(quota, status, count)
    assert outcomes(node) == [(0, None), (1, "withdrawn"), (0, None)]


def test_attempt_fails_once_its_retry_is_overdue(node, quota, monkeypatch):
    monkeypatch.setitem(RULES["sdk_retries"], "margin_s", 0)
    send_as_sdk(quota, 500, 0)
    send_as_sdk(quota, 200, 1, body="another call")
    wait_for(lambda: (1, "HTTP 500") in outcomes(node))


def test_application_without_retries_waits_for_one_only_once(node, quota, monkeypatch):
    monkeypatch.setitem(RULES["sdk_retries"], "margin_s", 0)
    send_as_sdk(quota, 500, 0)
    wait_for(lambda: (1, "HTTP 500") in outcomes(node))
    send_as_sdk(quota, 502, 0)
    assert (1, "HTTP 502") in outcomes(node)


def test_short_timeout_and_closing_wait_for_no_retry(node):
    with Fermata() as fermata:
        send_as_sdk(fermata.quota("q"), 500, 0, timeout=0)
        assert outcomes(node) == [(1, "HTTP 500")]
        send_as_sdk(fermata.quota("q"), 500, 0)
    assert outcomes(node) == [(1, "HTTP 500")] * 2
