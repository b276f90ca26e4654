"""The trial call of a model's name that has no price."""

import asyncio

import httpx2
import pytest
from conftest import metered

URL = "http://vendor.invalid/v1/responses"
REQUEST = {"model": "deployment", "max_tokens": 100}


def test_stream_reveals_its_model_before_it_ends(node, quota):
    def vendor(_):
        events = iter([b'data: {"model": "gpt-5"}\n\n', b"data: {}\n\n"])
        return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=events)

    metered(node)
    client = quota.http_client("openai", inner=httpx2.MockTransport(vendor), prices="auto", timeout=0)
    with client.stream("POST", URL, json=REQUEST) as first:
        chunks = first.iter_bytes()
        next(chunks)
        assert client.post(URL, json=REQUEST).status_code == 200
    assert ["microusd" in launch["cost_max"] for launch in node.bodies("jobs")] == [False, True]


@pytest.mark.parametrize(("limits_money", "status"), [(True, 429), (False, 200)])
def test_call_waits_for_the_trial_only_if_money_is_limited(limits_money, status, node, async_quota):
    async def vendor(request):
        if "x-second" in request.headers:
            return httpx2.Response(200)
        second = await client.post(URL, json=REQUEST, headers={"x-second": "1"})
        return httpx2.Response(200, json=second.status_code)

    if limits_money:
        metered(node)
    client = async_quota.http_client("openai", inner=httpx2.MockTransport(vendor), prices="auto", timeout=0)
    assert asyncio.run(client.post(URL, json=REQUEST)).json() == status


@pytest.mark.parametrize("prices", ["auto", lambda _: None])
@pytest.mark.parametrize(("error", "status"), [(httpx2.ConnectError, 200), (httpx2.ReadTimeout, 400)])
def test_trial_is_repeated_only_if_it_cannot_have_been_billed(error, status, prices, node, quota):
    errors = [error("")]

    def vendor(_):
        if errors:
            raise errors.pop()
        return httpx2.Response(200)

    metered(node)
    client = quota.http_client("openai", inner=httpx2.MockTransport(vendor), prices=prices)
    with pytest.raises(error):
        client.post(URL, json=REQUEST)
    assert client.post(URL, json=REQUEST).status_code == status
