"""When a response that the caller does not finish gives its permit back."""

import asyncio
import gc
import io
import json
import threading

import httpx2
import pytest
import requests
import urllib3
from conftest import metered, until, wait_for

from fermata_client._vendors import bodies

URL = "http://vendor.invalid/v1/chat/completions"
REQUEST = {"model": "m", "max_tokens": 5000}
# The leader raises an incomplete cost to what the request has reserved.
INCOMPLETE = "incomplete"
SSE = {"content-type": "text/event-stream"}
EVENT = b'data: {"choices": [{"delta": {"content": "a"}}]}\n\n'


@pytest.fixture(autouse=True)
def quick(node, monkeypatch):
    metered(node)
    monkeypatch.setattr(bodies, "IDLE_S", 0.01)


def client_of(quota, chunks, kind=httpx2.Client):
    inner = httpx2.MockTransport(lambda _: httpx2.Response(200, headers=SSE, content=chunks))
    return kind(transport=quota.transport("openai", inner=inner, cost={"microusd": 0}))


def stream(client):
    return client.send(client.build_request("POST", URL, json=REQUEST), stream=True)


def tokens(node):
    reports = node.bodies("completed")
    return [INCOMPLETE if it["fit"].get("incomplete") else it["cost"]["tokens"] for it in reports]


def test_unread_response_is_released_and_stays_readable(node, quota):
    response = stream(client_of(quota, iter([EVENT] * 3000)))
    wait_for(lambda: tokens(node))
    assert (tokens(node), response.read()) == ([3001], EVENT * 3000)


def test_stopped_stream_costs_what_was_streamed(node, quota, monkeypatch):
    monkeypatch.setattr(bodies, "READ_AHEAD_BYTES", 0)
    response = stream(client_of(quota, iter([EVENT] * 3000)))
    chunks = response.iter_bytes()
    assert [next(chunks), next(chunks)] == [EVENT] * 2
    response.close()
    assert tokens(node) == [3]


def test_dropped_response_is_released_beyond_the_read_ahead(node, quota, monkeypatch):
    monkeypatch.setattr(bodies, "READ_AHEAD_BYTES", 0)
    stream(client_of(quota, iter([EVENT] * 9)))
    gc.collect()
    wait_for(lambda: tokens(node))
    assert tokens(node) == [INCOMPLETE]


def test_close_does_not_wait_for_a_stalled_read_ahead(node, quota):
    is_reading, may_go_on = threading.Event(), threading.Event()

    def stalled():
        is_reading.set()
        may_go_on.wait()
        yield EVENT

    response = stream(client_of(quota, stalled()))
    wait_for(is_reading.is_set)
    response.close()
    may_go_on.set()
    assert tokens(node) == [INCOMPLETE]


@pytest.mark.parametrize("ending", ["vendor", "drop", "loop"])
def test_abandoned_async_stream_is_released(node, async_quota, ending):
    async def events():
        yield EVENT
        if ending != "vendor":
            await asyncio.Event().wait()

    async def main():
        kept.append(await stream(client_of(async_quota, events(), httpx2.AsyncClient)))
        kept.append(kept[0].aiter_bytes())
        await anext(kept[1])
        if ending == "drop":
            kept.clear()
            gc.collect()
        if ending != "loop":
            await until(lambda: tokens(node))

    kept = []
    asyncio.run(main())
    wait_for(lambda: tokens(node))
    assert tokens(node) == [2]


@pytest.mark.parametrize(("error", "cost"), [(httpx2.ConnectError, 0), (httpx2.ReadTimeout, INCOMPLETE)])
def test_only_a_request_that_was_not_sent_is_refunded(node, quota, error, cost):
    def fail(_):
        raise error("no")

    with pytest.raises(error):
        httpx2.Client(transport=quota.transport("openai", inner=httpx2.MockTransport(fail))).post(
            URL, json=REQUEST
        )
    assert tokens(node) == [cost]


@pytest.mark.parametrize("is_streamed", [False, True])
def test_requests_adapter_waits_out_a_refusal_and_settles(node, quota, monkeypatch, is_streamed):
    def send(adapter, request, **_):
        status, body = responses.pop(0)
        headers = {"content-type": "application/json", "retry-after": "7"}
        raw = urllib3.HTTPResponse(
            io.BytesIO(json.dumps(body).encode()), headers, status, preload_content=False
        )
        return adapter.build_response(request, raw)

    responses = [(429, {}), (200, {"usage": {"total_tokens": 70}})]
    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", send)
    session = requests.Session()
    session.mount("http://", quota.requests_adapter("openai"))
    response = session.post(URL, json=REQUEST, stream=is_streamed)
    assert node.running() == is_streamed
    assert (response.json()["usage"], tokens(node)) == ({"total_tokens": 70}, [0, 70])
