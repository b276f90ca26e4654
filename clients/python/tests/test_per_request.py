"""The quota, tenant and price of each request."""

import httpx2
import pytest
from conftest import metered, wait_for

from fermata_client import Fermata

URL = "http://vendor.invalid/v1/messages"


@pytest.fixture
def fermata():
    with Fermata() as fermata:
        yield fermata


def client_of(fermata, **options):
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(200, json={"usage": {"output_tokens": 40}}))
    return httpx2.Client(transport=fermata.transport("anthropic", inner=vendor, **options))


def test_quota_follows_the_model_or_a_function(node, fermata):
    by_model = client_of(fermata, quota={"big": "a", "*": "b"})
    for model in ("big", "big-20270101", "big-mini"):
        by_model.post(URL, json={"model": model})
    client_of(fermata, quota=lambda request: request.json()["to"]).post(URL, json={"to": "c"})
    assert [body["quota"] for body in node.bodies("jobs")] == ["a", "a", "b", "c"]
    response = client_of(fermata, quota={"big": "a"}).post(URL, json={"model": "small"})
    assert (response.status_code, response.json()["error"]["code"]) == (400, "fermata_no_quota")


def test_context_gives_defaults_to_every_call(node, fermata):
    quota, client = fermata.quota("q"), client_of(fermata, quota="q")
    decorated = quota(lambda: None)
    with fermata.context(tenant="acme"), fermata.context(priority=-1):
        client.post(URL, json={})
        decorated()
        quota.take()
        quota.try_take(tenant="own", priority=0)
        quota.charge()
        fermata.submit("e")
    quota.take()
    bodies = node.bodies("jobs") + node.bodies("take") + node.bodies("charge")
    expected = [("acme", -1)] * 4 + [("own", None), (None, None), ("acme", None)]
    assert [(body.get("tenant"), body.get("priority")) for body in bodies] == expected


def test_estimate_follows_recent_outputs(node, fermata):
    metered(node)
    client = client_of(fermata, quota="q")
    for _ in range(2):
        client.post(URL, json={"max_tokens": 128_000})
    assert [body["cost"]["tokens"] for body in node.bodies("jobs")] == [1000, 40]


def test_model_without_a_price_fails_only_if_money_is_counted(node, fermata):
    options = {"prices": {"big": {"input": 1}}}
    assert client_of(fermata, quota="free", **options).post(URL, json={"model": "small"}).status_code == 200
    metered(node)
    client = client_of(fermata, quota="q", **options)
    error = client.post(URL, json={"model": "small"}).json()["error"]
    assert error["code"] == "fermata_no_price" and "'small'" in error["message"]
    assert client.get(URL).status_code == 200 and len(node.jobs) == 2


def test_money_without_prices_and_unmetered_routes_warn_once(node, fermata, caplog):
    metered(node)
    client = client_of(fermata, quota="q")
    for _ in range(2):
        client.post(f"{URL}/dreams", json={})
    unmetered, money = caplog.messages
    assert "dreams" in unmetered and "['microusd']" in money and "give prices" in money


@pytest.mark.parametrize("price", [{}, {"input": -1}, {"input": 1, "ouput": 2}, 5])
def test_invalid_price_names_its_model(fermata, price):
    with pytest.raises(ValueError, match=r"prices\['big'\]"):
        fermata.http_client("openai", quota="q", prices={"big": price})


@pytest.mark.parametrize("is_too_high", [False, True])
def test_wait_that_outlasts_the_timeout_fails_early(node, fermata, is_too_high):
    def intercept(_, body):
        for id in body.get("explain", []):
            wait = {
                "id": id,
                "message": "tokens/month is spent",
                "retry_after_ms": 86_400_000,
                "times_out": True,
            }
            waits = [wait | {"cost_max_too_high": is_too_high}]
            return httpx2.Response(200, json={"jobs": [], "unknown": [], "waits": waits})

    node.is_full, node.intercept = True, intercept
    response = client_of(fermata, quota="q").post(URL, json={})
    assert (response.status_code, response.headers["retry-after"]) == (429, "86400")
    assert "quota 'q': tokens/month is spent" in response.text
    assert ("; lower the request's maximum" in response.text) == is_too_high
    wait_for(lambda: node.count("aborted") == 1)
