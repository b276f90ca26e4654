"""One tenant's status, billing keys, and the cluster's warnings and words in the clients."""

from datetime import UTC, datetime, timedelta

from harness.scenario import Case, Each
from harness.shared_load import chat
from harness.wait import wait_for

DOLLAR = 10**6
# Billing months begin far from today, so that none ends during a test.
MONTH = f"month,starts_on={(datetime.now(UTC) - timedelta(days=10)).day}"


def family(case: Case):
    """Returns an admin's driver, a parent with plans, and its child."""
    admin, org, model = case.driver(case.cluster.env()), case.name(), case.name()
    plans = {"free": {"rate": f"0.50usd/{MONTH}"}, "gold": {"rate": f"20usd/{MONTH}", "max": 1}}
    admin.call("declare", quota=org, rate=f"5,000usd/{MONTH}", plans=plans)
    admin.call("declare", quota=model, parents=org)
    admin.call("assign", quota=org, tenant="acme", plan="free")
    admin.call("charge", quota=model, tenant="acme", cost={"microusd": DOLLAR})
    return admin, org, model


def billing_driver(case: Case, quota: str):
    """Returns a driver with a billing key, and the relay that keeps it on a follower."""
    cluster, relay = case.cluster, case.relay()
    relay.upstream = next(node.url for node in cluster.nodes.values() if node.url != relay.upstream)
    key = cluster.api(
        "POST", "/v1/keys", {"id": case.name(), "role": "billing", "capacity_keys": [quota]}
    )
    return case.driver({"FERMATA_URL": relay.url, "FERMATA_API_KEY": key["secret"]}), relay


def budget(status, tenant):
    (limit,) = (
        limit
        for limit in status["limits"]
        if limit["name"] == "microusd/month" and limit.get("tenant") == tenant
    )
    return limit


def dollars(limit):
    return [limit[name] / DOLLAR for name in ("used", "limit", "remaining", "credit")]


def test_billing_key_helps_a_refused_tenant_through_a_follower(each: Each):
    @each
    def _(case: Case):
        admin, org, model = family(case)
        (billing, relay), acme = billing_driver(case, org), {"quota": org, "tenant": "acme"}
        assert not admin.call("try_take", quota=model, tenant="acme")["ok"]
        status = wait_for(
            lambda: (read := billing.call("tenant", **acme))["denials"] and read, "the denial"
        )
        assert (status["plan"], status["state"], status["denials"]) == ("free", "spent", 1)
        reason = status["reasons"][0]
        assert reason.items() >= {"code": "spent", "limit": "microusd/month", **acme}.items()
        assert reason["severity"] == status["severity"] != "ok"
        assert reason["at"] == budget(status, "acme")["resets_at"]
        assert datetime.fromisoformat(reason["at"]) > datetime.now(UTC)

        assert billing.call("assignment", **acme, plan="gold")["plan"] == "gold"
        billing.call("credit", **acme, rate="5usd/month")
        status = billing.call("tenant", **acme)
        assert dollars(budget(status, "acme")) == [1, 25, 24, 5]
        assert dollars(budget(status, None)) == [1, 5000, 4999, 0]
        assert status["spending"]["total"]["starts"] == 1, "reading charges nothing"
        largest = status["spending"]["quotas"][0]
        assert (largest["quota"], largest["units"]["microusd"]) == (model, DOLLAR)
        assert admin.call("try_take", quota=model, tenant="acme")["ok"]

        billing.call("clear_credits", **acme, rate="microusd/month")
        billing.call("assignment", **acme)
        assert billing.call("tenant", **acme).get("plan") is None
        assert 403 not in [request.status for request in relay.requests]
        assert billing.fails("ApiError", "tenant", quota=model, tenant="acme")["status"] == 403


def test_child_shows_waiting_work_and_its_parents_limits(each: Each, cluster):
    @each
    def _(case: Case):
        admin, org, model = family(case)
        acme = {"quota": model, "tenant": "acme"}
        admin.call("assign", quota=org, tenant="acme", plan="gold")
        admin.call("acquire", **acme)
        admin.call("spawn", calls=[{"op": "use", **acme}] * 2)
        cluster.wait_for_usage(model, queued=2)
        status = admin.call("tenant", **acme)
        expected = {"plan": "gold", "plan_quota": org, "running": 1, "queued": 2, **acme}
        assert {name: status[name] for name in expected} == expected
        (slots,) = (limit for limit in status["limits"] if limit["kind"] == "max")
        assert (slots["quota"], slots["plan"], slots["remaining"]) == (org, "gold", 0)
        missing = admin.fails("ApiError", "tenant", quota=case.name(), tenant="acme")
        assert missing["code"] == "unknown_pool"


def test_unusual_tenant_names(each: Each):
    @each
    def _(case: Case):
        _, org, _ = family(case)
        billing, _ = billing_driver(case, org)
        for name in ("acme/eu", "Acme Inc.", ".", "..", "../x", "Müller 株式会社", "a%2Fb?c#d+e"):
            target = {"quota": org, "tenant": name}
            unseen = billing.call("tenant", **target)
            assert (unseen["tenant"], unseen["state"], unseen["denials"]) == (name, "ok", 0)
            billing.call("assignment", **target, plan="gold")
            billing.call("credit", **target, rate="0.25usd/month")
            assert dollars(budget(billing.call("tenant", **target), name))[1] == 20.25
        for name in ("a\nb", "a" * 1000):
            error = billing.fails("ApiError", "tenant", quota=org, tenant=name)
            assert error["status"] == 400 and "tenant" in error["message"], error


def test_tenant_tolerates_unknown_fields_and_values(each: Each):
    def newer(value):
        if isinstance(value, list):
            return [newer(item) for item in value]
        if not isinstance(value, dict):
            return value
        changed = dict.fromkeys(value.keys() & {"state", "severity", "code", "kind"}, "new")
        return {name: newer(item) for name, item in value.items()} | changed | {"added": 1}

    @each
    def _(case: Case):
        _, org, _ = family(case)
        driver, relay = case.relayed_driver()
        relay.edit_responses(newer)
        status = driver.call("tenant", quota=org, tenant="acme")
        assert status["state"] == status["severity"] == status["reasons"][0]["code"] == "new"
        assert budget(status, "acme")["kind"] == "new"


def test_credit_and_unassign_warn_of_a_spent_budget(each: Each, cluster):
    @each
    def _(case: Case):
        admin, org, _ = family(case)
        acme = {"quota": org, "tenant": "acme"}
        (warning,) = admin.call("credit", **acme, rate="0.10usd/month")["warnings"]
        assert warning["message"] in admin.log()
        cluster.cli("quota", "set", org, "--tenant-rate", f"0.20usd/{MONTH}")
        before = admin.log()
        admin.call("assignment", **acme)
        (reason,) = admin.call("tenant", **acme)["reasons"]
        assert reason["code"] == "spent"
        expected = f'of tenant "acme" of quota "{org}" allows $0.30, but has already used $1'
        assert expected in admin.log().removeprefix(before)


def test_unassign_warns_of_a_job_that_no_longer_fits(each: Each, cluster):
    @each
    def _(case: Case):
        admin, quota = case.driver(cluster.env()), case.name()
        acme = {"quota": quota, "tenant": "acme"}
        cluster.cli("quota", "set", quota, "--tenant-rate", "tokens=10/1h")
        cluster.cli("quota", "set", quota, "--plan", "gold", "--tenant-rate", "tokens=100/1h")
        admin.call("assign", **acme, plan="gold")
        admin.call("charge", **acme, cost={"tokens": 90})
        job = cluster.api(
            "POST", "/v1/jobs", {**acme, "executor": "caller", "cost": {"tokens": 50}}
        )
        admin.call("assignment", **acme)
        cluster.cli("job", "cancel", job["id"])
        assert "needs 50 tokens" in admin.log()


def test_warnings_are_logged(each: Each, cluster):
    @each
    def _(case: Case):
        admin, org, _ = family(case)
        acme = {"quota": org, "tenant": "acme"}
        assert admin.call("assignment", **acme, plan="gold")["warnings"] == []
        rates = [{"unit": "microusd", "period": "month", "count": 3 * DOLLAR}]
        cluster.api("POST", f"/v1/quotas/{org}/overrides", {"tenant": "acme", "rates": rates})
        (warning,) = admin.call("assignment", **acme, plan="free")["warnings"]
        assert warning["code"] == "overridden"
        admin.call("assign", **acme, plan="free")
        assert admin.log().count(warning["message"]) == 2

        tiny = {"quota": {"rates": [{"unit": "microusd", "period": "month", "count": 800}]}}
        for op in ("declare", "define"):
            quota = case.name()
            (warning,) = cluster.api("POST", f"/v1/quotas/{quota}/check", tiny)["warnings"]
            admin.call(op, quota=quota, rate="microusd=800/month")
            admin.call("take", quota=quota)
            (line,) = (line for line in admin.log().splitlines() if quota in line)
            assert line.endswith(warning["message"])


def test_early_timeout_names_the_limit(each: Each, vendor):
    @each
    def _(case: Case):
        admin, org, model = family(case)
        paused = case.name()
        admin.call("define", quota=paused, max=1)
        admin.call("backoff", quota=paused, seconds=3000)
        for quota, words in (
            (model, [org, "acme", "$0.50"]),
            (paused, [paused, "after the timeout"]),
        ):
            call = chat(vendor, vendor.account(), "openai", quota, tenant="acme", price=2)
            message = admin.fails("RateLimitError", "chat", **call)["message"]
            assert all(word in message for word in words), message
            assert "cap:" not in message and "quota:" not in message
