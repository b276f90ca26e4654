"""The trial call of a model's name that has no price."""

import asyncio
import contextlib

import httpx2
import pytest
from conftest import metered

from fermata_client import Fermata
from fermata_client._vendors import aliases

URL = "http://vendor.invalid/v1/responses"
REQUEST = {"model": "deployment", "max_tokens": 100}
UNPRICED_EVENT = b'data: {"model": "unheard-of"}\n\n'
USAGE_EVENT = b'data: {"usage": {"input_tokens": 1, "output_tokens": 1}}\n\n'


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
    assert ["microusd" in submission["cost_max"] for submission in node.bodies("jobs")] == [False, True]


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
def test_trial_is_repeated_at_once_only_if_it_cannot_have_been_billed(error, status, prices, node, quota):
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


@pytest.fixture
def advance(monkeypatch):
    # Ahead of the real clock, which sets the deadlines of calls that wait for a trial.
    times = [int(aliases.now()) + 3600]
    monkeypatch.setattr(aliases, "now", lambda: sum(times))
    return times.append


def time_out(_):
    raise httpx2.ReadTimeout("")


def broken_stream(events):
    def chunks():
        yield events
        raise httpx2.ReadError("")

    return lambda _: httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=chunks())


def assert_refused(client, cause):
    response = client.post(URL, json=REQUEST)
    assert (response.status_code, response.json()["error"]["code"]) == (400, "fermata_no_price")
    assert f"{cause}; set prices to" in response.text


def test_backoff_between_trials_doubles_up_to_an_hour(node, quota, advance):
    metered(node)
    client = quota.http_client("openai", inner=httpx2.MockTransport(time_out), prices="auto")
    for wait in (10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600):
        with pytest.raises(httpx2.ReadTimeout):
            client.post(URL, json=REQUEST)
        assert_refused(client, f"no complete response, so it is refused for {wait} s more")
        advance(wait - 1)
        assert_refused(client, "refused for 1 s more")
        advance(1)


@pytest.mark.parametrize(
    ("events", "breaks", "is_final"),
    [
        (UNPRICED_EVENT, True, False),
        (UNPRICED_EVENT, False, False),
        (UNPRICED_EVENT + USAGE_EVENT, True, False),
        (UNPRICED_EVENT + USAGE_EVENT, False, True),
    ],
)
def test_unfinished_stream_is_final_only_if_closed_after_its_usage(
    events, breaks, is_final, node, quota, advance
):
    metered(node)
    client = quota.http_client("openai", inner=httpx2.MockTransport(broken_stream(events)), prices="auto")
    with contextlib.suppress(httpx2.ReadError), client.stream("POST", URL, json=REQUEST) as response:
        response.read() if breaks else next(response.iter_bytes())
    assert_refused(client, "revealed none" if is_final else "refused for 10 s more")


def client_after_timed_out_trial(node, quota, model):
    replies = [time_out, *[lambda _: httpx2.Response(200, json={"model": model})] * 2]
    metered(node)
    client = quota.http_client(
        "openai", inner=httpx2.MockTransport(lambda it: replies.pop(0)(it)), prices="auto"
    )
    with pytest.raises(httpx2.ReadTimeout):
        client.post(URL, json=REQUEST)
    return client


@pytest.mark.parametrize("model", ["gpt-5", "unheard-of"])
def test_complete_response_ends_the_trials(model, node, quota, advance):
    client = client_after_timed_out_trial(node, quota, model)
    advance(10)
    assert client.post(URL, json=REQUEST).status_code == 200
    advance(7200)
    if model == "gpt-5":
        assert client.post(URL, json=REQUEST).status_code == 200
        assert "microusd" in node.bodies("jobs")[-1]["cost_max"]
    else:
        assert_refused(client, "revealed none")


def test_cancelled_trial_is_followed_by_only_one(node, async_quota, advance):
    async def vendor(_):
        sent.set()
        await asyncio.Future()

    async def cancel_trial():
        sent.clear()
        trial = asyncio.create_task(client.post(URL, json=REQUEST))
        await asyncio.wait_for(sent.wait(), 20)
        assert (await client.post(URL, json=REQUEST)).status_code == 429
        trial.cancel()
        await asyncio.wait([trial])
        return (await client.post(URL, json=REQUEST)).text

    async def main():
        for wait in (10, 20):
            assert f"refused for {wait} s more" in await cancel_trial()
            advance(wait)

    sent = asyncio.Event()
    metered(node)
    client = async_quota.http_client("openai", inner=httpx2.MockTransport(vendor), prices="auto", timeout=0)
    asyncio.run(main())


def test_failures_during_a_backoff_do_not_extend_it(node, advance):
    def client(name):
        return (
            Fermata().quota(name).http_client("openai", inner=httpx2.MockTransport(time_out), prices="auto")
        )

    for _ in range(3):
        with pytest.raises(httpx2.ReadTimeout):
            client("unlimited").post(URL, json=REQUEST)
    metered(node)
    assert_refused(client("limited"), "refused for 10 s more")


def test_trial_that_timed_out_is_charged_once_the_price_is_known(node, quota, advance):
    client = client_after_timed_out_trial(node, quota, "gpt-5")
    advance(10)
    for _ in range(2):
        assert client.post(URL, json=REQUEST).status_code == 200
    registered, paid = node.bodies("charge")
    assert (registered["cost"], registered["if_known"]) == ({"microusd": 0}, False)
    assert (paid["usage_id"], paid["if_known"]) == (registered["usage_id"], True)
    assert paid["cost"]["microusd"] == node.bodies("jobs")[-1]["cost_max"]["microusd"]
