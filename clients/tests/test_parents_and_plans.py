"""Parents, plans, tenants' own vendor accounts, and quotas that follow the vendor."""

import pytest

from harness.scenario import Case, Each
from harness.shared_load import ACTUAL_TOKENS, chat
from harness.vendor import TEXT
from harness.wait import wait_for


@pytest.fixture(scope="module")
def drivers(commands, cluster):
    """One admin's driver of each kind for the module, because importing an SDK takes seconds."""
    cases = [Case(kind, command, cluster) for kind, command in commands.items()]
    yield {case.kind: case.driver(cluster.env()) for case in cases}
    for case in cases:
        case.cleanup.close()


def test_call_charges_all_ancestors(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        admin, org, team, child = drivers[case.kind], case.name(), case.name(), case.name()
        admin.call("declare", quota=org, rate="microusd=500M/month,starts_on=15")
        admin.call("declare", quota=team, rate="tokens=9k/1h", parents=org)
        admin.call("declare", quota=child, parents=[team])
        call = chat(vendor, vendor.account(), "openai", child, price=2, max_tokens=2000)
        assert admin.call("chat", **call) == {"text": TEXT}
        assert case.isolated_driver(child).call("chat", **call) == {"text": TEXT}
        cluster.wait_for_usage(child, running=0)
        assert cluster.used(org) == {"microusd": 2 * 2 * ACTUAL_TOKENS}
        assert cluster.used(team) == {"tokens": 2 * 2000}
        assert cluster.api("GET", f"/v1/quotas/{org}")["rates"][0]["starts_on"] == 15


def test_estimate_fits_the_tenants_plan(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, quota = drivers[case.kind], case.name()
        plans = {"free": {"rate": "tokens=10/1h"}, "gold": {"rate": "tokens=9k/1h", "weight": 3}}
        driver.call("declare", quota=quota, plans=plans)
        for plan in plans:
            account = vendor.account()
            account.may_finish.clear()
            driver.call("assign", quota=quota, tenant=plan, plan=plan)
            driver.send("chat", **chat(vendor, account, "openai", quota, tenant=plan))
            wait_for(lambda account=account: account.running, "the vendor's first bytes")
            (job,) = cluster.jobs(quota, "active")
            assert (job["cost"]["tokens"] > 10) == (plan == "gold")
            account.may_finish.set()
            assert driver.result() == {"text": TEXT}
            cluster.wait_for_usage(quota, running=0)
        assert not driver.call("try_take", quota=quota, tenant="free")["ok"]
        driver.call("assign", quota=quota, tenant="free")
        assert driver.call("chat", **chat(vendor, account, "openai", quota, tenant="free"))["text"]


def test_backoff_pauses_one_tenant(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, quota = drivers[case.kind], case.quota()
        account = vendor.account(refusals=[("slow_down", 3000)])
        call = chat(vendor, account, "openai", quota, tenant="a", tenant_accounts=True)
        driver.fails("RateLimitError", "chat", **call)
        cluster.wait_for_usage(quota, running=0, queued=0)
        driver.call("backoff", quota=quota, seconds=3000, tenant="b")
        granted = [driver.call("try_take", quota=quota, tenant=name)["ok"] for name in "abc"]
        assert granted == [False, False, True]


def test_child_follows_the_vendor_if_its_parent_does(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, org, child = drivers[case.kind], case.name(), case.name()
        driver.call("declare", quota=org, rate="1200/1m", follow_vendor=True)
        driver.call("declare", quota=child, parents=org)
        driver.call("chat", **chat(vendor, vendor.account(requests_max=2), "openai", child))
        wait_for(lambda: cluster.usage(child).get("slowed_until"), "the report")
        assert "slowed_until" not in cluster.usage(org)
