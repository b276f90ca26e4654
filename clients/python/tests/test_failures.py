"""The code and description with which a permit ends."""

import asyncio
import io

import httpx
import pytest
import requests
import urllib3
from conftest import wait_for

from fermata_client import LeaseLost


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
