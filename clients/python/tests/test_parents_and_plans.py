"""Parents, plans, and what a completion reports of the vendor's limits."""

import httpx2
import pytest

from fermata_client import Fermata, _client

URL = "http://vendor.invalid/v1/responses"
HEADERS = {"X-RateLimit-Limit-Minute": "60", "Retry-After": "0"}
READINGS = [{"unit": "requests", "limit": 60, "per_seconds": 60}]


def send(quota, statuses, **options):
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(statuses.pop(0), headers=HEADERS))
    quota.http_client("openai", inner=vendor, **options).post(URL, json={"max_tokens": 5000})


@pytest.mark.parametrize("tenant_accounts", [False, True])
def test_limits_are_reported_only_for_a_shared_account(node, quota, tenant_accounts):
    send(quota, [429, 200], tenant_accounts=tenant_accounts)
    with quota.permit() as permit:
        permit.report_limits(HEADERS)
        permit.throttled(0, tenant_only=tenant_accounts)
    throttled = {"retry_after_s": 0} | ({"tenant": True} if tenant_accounts else {})
    reports = node.bodies("completed")
    assert [body.get("throttled") for body in reports] == [throttled, None, throttled]
    assert [body.get("vendor") for body in reports] == [None if tenant_accounts else READINGS] * 3


def test_only_named_fields_are_sent(node):
    Fermata().define_quota("q", parents=[], units=[], plans={}, follow_vendor=False)
    assert node.bodies("define") == [{"parents": [], "units": [], "plans": {}, "follow_vendor": False}]


@pytest.mark.parametrize(
    ("field", "value"), [("parents", [1]), ("plans", []), ("plans", {"a": {"typo": 1}}), ("follow_vendor", 1)]
)
def test_invalid_field_is_named(field, value):
    with pytest.raises(TypeError, match=field):
        Fermata().quota("q", **{field: value})


def test_plan_lifts_limits_with_none(node):
    gold = {"max": "none", "queue": "none", "rate": ["tokens=none/month", "none/1m", "5/s"]}
    Fermata().define_quota("q", plans={"gold": gold, "free": {"max": 1}})
    none = ["max", "queue", "tokens/month", "requests/60s"]
    rates = [{"unit": "requests", "count": 5, "per_seconds": 1}]
    assert node.bodies("define") == [{"plans": {"gold": {"rates": rates, "none": none}, "free": {"max": 1}}}]
    with pytest.raises(ValueError, match="rate"):
        Fermata().quota("q", rate="none/1m")
    with pytest.raises(TypeError, match="max"):
        Fermata().quota("q", per_tenant={"max": "none"})


def test_new_test_node_gets_parents_first(node):
    _client.define_quotas(
        "http://node.invalid", {"q": {"parents": ["org"]}, "org": {}, "x": {"parents": ["y"]}}
    )
    assert [request.url.path for request, _ in node.requests] == [
        "/v1/quotas/org/define",
        "/v1/quotas/q/define",
    ]
