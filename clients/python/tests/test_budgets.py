"""Credits, assignments, reports, and the units that a wrapped client sends."""

import httpx2
import pytest

from fermata_client import Fermata


def send(quota, **options):
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(200))
    client = quota.http_client("openai", inner=vendor, **options)
    client.post("http://vendor.invalid/v1/responses", json={"model": "m", "max_tokens": 5000})


@pytest.mark.parametrize(
    ("message", "call"),
    [
        ("^rate: .*without options", lambda quota: quota.credit("tokens=5/1h")),
        ("^rate: .*without options", lambda quota: quota.credit("5/month,starts_on=3")),
        ("^rate: .*without options", lambda quota: quota.credit([])),
        ("^rate: ", lambda quota: quota.credit(5)),
        ("^note: ", lambda quota: quota.credit("5/day", note=1)),
        ("^tenant: ", lambda quota: quota.credit("5/day", tenant=1)),
        ("^idempotency_key: ", lambda quota: quota.credit("5/day", idempotency_key="")),
        ("^idempotency_key: ", lambda quota: quota.credit("5/day", idempotency_key="a\n")),
        ("^rate: .*microusd/month", lambda quota: quota.clear_credits("tokens=5/month")),
        ("^rate: ", lambda quota: quota.clear_credits([])),
        ("plan, starts_on or both", lambda quota: quota.assign("acme")),
        ("^plan: ", lambda quota: quota.assign("acme", plan="", starts_on=1)),
        ("^starts_on: .*1 to 31", lambda quota: quota.assign("acme", starts_on=32)),
        ("^starts_on: ", lambda quota: quota.assign("acme", starts_on="17")),
        ("expected a name", lambda quota: quota.tenant("")),
        ("^month: ", lambda quota: quota.usage(month="2026-13")),
        ("^by: ", lambda quota: quota.usage(month="2026-11", by="plan")),
        ("^units: ", lambda _: Fermata().quota("q", units=[1])),
    ],
)
def test_invalid_argument_is_named(node, quota, message, call):
    with pytest.raises((TypeError, ValueError), match=message):
        call(quota)
    assert node.requests == []


def test_credit_ignores_the_contexts_tenant(node):
    with Fermata() as fermata, fermata.context(tenant="acme"):
        fermata.quota("q").credit("5/day")
    assert node.bodies("credits") == [{"rates": [{"unit": "requests", "count": 5, "period": "day"}]}]


@pytest.mark.parametrize("declared", [[], ["microusd"]])
def test_money_without_a_limit_needs_no_price(node, quota, caplog, declared):
    node.units = dict.fromkeys(declared, "unlimited")
    send(quota)
    assert ("give prices" in caplog.text) == bool(declared)


def test_tenant_without_limits_or_spending(node, quota):
    body = {"quota": "q", "tenant": "acme", "running": 0, "queued": 0}
    node.intercept = lambda *_: httpx2.Response(
        200, json=body | {"condition": {"state": "ok", "severity": "ok"}}
    )
    acme = quota.tenant("acme")
    assert (acme.reasons, acme.limits, acme.denials, acme.spending) == ((), (), None, None)
