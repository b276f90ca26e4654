"""Credits, billing days, monthly reports, and units that have no rate."""

import signal
from datetime import UTC, datetime, timedelta

from harness.scenario import Case, Each
from harness.shared_load import ACTUAL_TOKENS, chat
from harness.vendor import TEXT

# Billing months begin far from today, so that none ends during a test.
MONTH_START = datetime.now(UTC) - timedelta(days=10)
MONTH, STARTS_ON = f"{MONTH_START:%Y-%m}", MONTH_START.day


def monthly(count):
    return {
        "rates": [{"unit": "tokens", "count": count, "period": "month", "starts_on": STARTS_ON}]
    }


def budgeted(case: Case) -> str:
    name = case.name()
    limits = {"per_tenant": monthly(100), "plans": {"gold": monthly(700)}}
    case.cluster.api("PUT", f"/v1/quotas/{name}", monthly(10_000) | limits)
    return name


def budget(reply):
    (rate,) = reply["rates"]
    return rate["limit"], rate.get("credit", 0)


def test_credit_raises_a_budget_until_it_is_cleared(each: Each, cluster):
    @each
    def _(case: Case):
        admin, quota = case.driver(cluster.env()), budgeted(case)
        acme = {"quota": quota, "tenant": "acme/eu"}
        admin.call("charge", **acme, cost={"tokens": 100})
        assert not admin.call("try_take", **acme)["ok"]
        assert budget(admin.call("credit", **acme, rate="tokens=1k/month", note="é")) == (
            1100,
            1000,
        )
        assert admin.call("try_take", **acme)["ok"]
        assert budget(admin.call("credit", quota=quota, rate=["tokens=5/month"])) == (10_005, 5)
        assert budget(admin.call("clear_credits", **acme, rate="tokens/month")) == (100, 0)
        assert not admin.call("try_take", **acme)["ok"]

        assert admin.fails("ApiError", "credit", quota=quota, rate="tokens=5/day")["status"] < 500
        denied = case.driver().fails("ApiError", "credit", quota=quota, rate="tokens=5/month")
        assert denied["status"] == 403
        assert budget(cluster.usage(quota)) == (10_005, 5)


def test_credit_with_a_lost_response_counts_once(each: Each, cluster):
    @each
    def _(case: Case):
        relay, quota = case.relay(), budgeted(case)
        admin = case.driver(cluster.env() | {"FERMATA_URL": relay.url})
        relay.lose_first_responses()
        for credit in (5, 10):
            assert budget(admin.call("credit", quota=quota, rate="tokens=5/month"))[1] == credit
        assert relay.lost.count(f"POST /v1/quotas/{quota}/credits") == 2


def test_credit_key_outlasts_the_leader(each: Each, cluster):
    @each
    def _(case: Case):
        admin = case.driver(cluster.env())
        payment = {"quota": budgeted(case), "idempotency_key": case.name()}
        admin.call("credit", **payment, rate="tokens=5/month")
        case.once_for_all(lambda: cluster.fail_leader(signal.SIGKILL))
        assert budget(admin.call("credit", **payment, rate="tokens=5/month")) == (10_005, 5)
        conflict = admin.fails("ApiError", "credit", **payment, rate="tokens=6/month")
        assert conflict["code"] == "id_conflict"


def test_assignment_keeps_absent_fields_and_names_overrides(each: Each, cluster):
    @each
    def _(case: Case):
        admin, quota = case.driver(cluster.env()), budgeted(case)

        def assign(**fields):
            reply = admin.call("assignment", quota=quota, tenant="acme", **fields)
            masks = [override["value"] for override in reply["overrides"]]
            return reply.get("plan"), reply.get("starts_on"), masks

        assert assign(starts_on=17) == (None, 17, [])
        rates = [{"unit": "tokens", "period": "month", "count": 150}]
        cluster.api("POST", f"/v1/quotas/{quota}/overrides", {"tenant": "acme", "rates": rates})
        assert assign(plan="gold") == ("gold", 17, [150])
        assert assign(plan="gold", replace=True)[:2] == ("gold", None)
        admin.call("assignment", quota=quota, tenant="acme")
        assert assign(starts_on=3)[:2] == (None, 3)


def test_month_lists_every_tenant(each: Each, cluster):
    @each
    def _(case: Case):
        admin, quota = case.driver(cluster.env()), budgeted(case)
        spent = {f"t{amount}": amount for amount in range(1, 121)}
        for tenant, tokens in spent.items():
            admin.call("charge", quota=quota, tenant=tenant, cost={"tokens": tokens})
        report = admin.call("usage", quota=quota, month=MONTH, by="tenant")
        assert {row["tenant"]: row["units"]["tokens"] for row in report["tenants"]} == spent
        assert report["since"].startswith(f"{MONTH_START:%Y-%m-%d}T00:00")
        assert "incomplete" not in report
        total = admin.call("usage", quota=quota, month=MONTH)["total"]
        assert total["units"]["tokens"] == sum(spent.values())


def test_wrapped_call_reports_units_without_a_rate(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        admin, org, child = case.driver(cluster.env()), case.name(), case.name()
        requests = f"1000/month,starts_on={STARTS_ON}"
        admin.call("define", quota=org, rate=[requests, "tokens=9k/1h"])
        admin.call("define", quota=org, rate=requests)
        admin.call("declare", quota=child, parents=org, units="microusd")
        call = chat(vendor, vendor.account(), "openai", child, price=2)
        assert admin.call("chat", **call) == {"text": TEXT}
        cluster.wait_for_usage(child, running=0)

        def recorded(quota):
            return admin.call("usage", quota=quota, month=MONTH)["total"]["units"]

        assert recorded(child)["microusd"] == 2 * ACTUAL_TOKENS
        assert recorded(org)["tokens"] == ACTUAL_TOKENS
