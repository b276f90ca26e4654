"""A budget caps the vendor's bill. Every call has a tenant, and the budget is on a parent."""

import json
from collections import Counter
from contextlib import closing
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from harness.billing_calls import prompt
from harness.billing_quota import monthly_rates, monthly_use
from harness.billing_vendor import PRICES, BillingVendor
from harness.scenario import Case, Each
from harness.wait import wait_for

DOLLAR = 10**6


@pytest.fixture
def biller():
    with closing(BillingVendor()) as vendor:
        yield vendor


class Budget:
    def __init__(self, case, vendor, **counts):
        self.cluster, self.url, self.account = case.cluster, vendor.url, vendor.account()
        self.parent, self.quota = case.name(), case.name()
        rates = [{**it, "count": counts.get(it["unit"], it["count"])} for it in monthly_rates()]
        self.month = datetime.now(ZoneInfo(rates[0]["time_zone"])).strftime("%Y-%m")
        self.cluster.api("PUT", f"/v1/quotas/{self.parent}", {"rates": rates})
        self.cluster.api("PUT", f"/v1/quotas/{self.quota}", {"parents": [self.parent]})

    def request(self, path, body=None, **options):
        target = {"url": self.url + path, "api_key": self.account.key, "body": body}
        limits = {"preset": "openai", "quota": self.quota, "tenant": "acme", "prices": PRICES}
        return {"op": "http", **target, **limits, **options}

    def ask(self, limit, text="", background=False, **options):
        """A token of output costs 10 microusd."""
        body = {"model": "gpt-test", "input": text, "max_output_tokens": limit}
        return self.request("/v1/responses", {**body, "background": background}, **options)

    def assert_billed(self):
        self.cluster.wait_for_usage(self.quota, running=0)
        bill = pytest.approx(self.account.bill(), abs=len(self.account.calls))
        assert monthly_use(self.cluster, self.parent) == bill


def test_calls_with_a_maximum_never_overspend(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        driver.call("spawn", calls=[budget.ask(16_000, prompt(100, output=15_000))] * 30)
        refused = [reply for reply in driver.join() if reply["status"] == 429]
        assert len(refused) == 24
        assert all("worst case of $0.16" in reply["text"] for reply in refused), refused
        assert 0.9 * DOLLAR < budget.account.bill()["microusd"] <= DOLLAR
        budget.assert_billed()


def test_calls_that_time_out_count_their_worst_case(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        call = budget.ask(16_000, prompt(100, output=16_000), response_timeout_s=1)
        budget.account.may_respond.clear()
        driver.call("spawn", calls=[call] * 8)
        replies = driver.join()
        assert Counter(it.get("status", "timeout") for it in replies) == {"timeout": 6, 429: 2}, (
            replies
        )
        budget.account.may_respond.set()
        wait_for(lambda: not budget.account.running, "the vendor to finish")
        used = monthly_use(case.cluster, budget.parent)
        assert 0.96 * DOLLAR < used["microusd"] <= DOLLAR
        assert budget.account.bill()["microusd"] <= used["microusd"]
        report = case.cluster.api(
            "GET", f"/v1/usage/cap:{budget.quota}?month={budget.month}&by=tenant"
        )
        assert {unit: report["tenants"][0]["units"][unit] for unit in used} == used


def test_deployment_gets_its_price_from_one_call(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        body = {"messages": [{"content": prompt(100, output=15_000)}], "max_tokens": 16_000}
        call = budget.request("/openai/deployments/prod-chat/chat/completions", body, prices="auto")
        driver.call("spawn", calls=[call] * 16)
        statuses = Counter(reply["status"] for reply in driver.join())
        # Six calls fit. The first reserves nothing, so the others may start before it has settled.
        assert statuses in ({200: 6, 429: 10}, {200: 7, 429: 9})
        budget.assert_billed()


def test_model_without_a_price_gets_one_call(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        body = {"model": "unheard-of", "input": "Hello"}
        driver.call("spawn", calls=[budget.request("/v1/responses", body, prices="auto")] * 8)
        refused = [reply["text"] for reply in driver.join() if reply["status"] == 400]
        assert (len(budget.account.calls), len(refused)) == (1, 7)
        assert all("fermata_no_price" in text and "set prices to" in text for text in refused)


def test_cached_calls_wait_for_settlement(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        call = budget.ask(100, prompt(100_000, cache_read=100_000))
        budget.account.may_respond.clear()
        driver.call("spawn", calls=[call] * 3)
        case.cluster.wait_for_usage(budget.quota, running=3)
        other = case.driver()
        other.call("spawn", calls=[call] * 10)
        case.cluster.wait_for_usage(budget.quota, queued=10)
        for timeout_s in (0, 2):
            impatient = driver.call(**call, timeout_s=timeout_s)
            assert impatient["status"] == 429
            assert int(impatient["retry_after"] or 0) <= 2, (timeout_s, impatient)
        assert "reserved the rest of" in impatient["text"] and "quota:" not in impatient["text"]
        budget.account.may_respond.set()
        assert [reply["status"] for reply in driver.join() + other.join()] == [200] * 13
        budget.assert_billed()


def test_worst_case_above_a_whole_budget(each: Each, biller):
    @each
    def _(case: Case):
        money, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        refused = driver.call(**money.ask(128_000))
        assert refused["status"] == 429 and "fermata_over_budget" in refused["text"]
        assert "worst case of $1.28 exceeds" in refused["text"]
        assert driver.call(**money.ask(128_000, reserve_max=False))["status"] == 200
        # Without a maximum, the worst case is only a guess.
        assert driver.call(**Budget(case, biller, microusd=5000).ask(None))["status"] == 200
        tokens = Budget(case, biller, tokens=100_000)
        assert [driver.call(**tokens.ask(128_000))["status"] for _ in range(2)] == [200, 200]
        assert driver.log().count("only its estimate is reserved") == 1


def test_free_calls_pass_an_overspent_budget(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        create = budget.request("/v1/batches", {"input_file_id": prompt(0, output=50_000)})
        path = "/v1/batches/" + json.loads(driver.call(**create)["text"])["id"]
        read, cancel = budget.request(path), budget.request(f"{path}/cancel", {})
        free = budget.ask(10, prices={"*": {"input": 0}})
        calls = [read, read, cancel, free, create, budget.ask(10)]
        assert [driver.call(**call)["status"] for call in calls] == [200] * 4 + [429] * 2
        assert not driver.call("try_take", quota=budget.quota, cost={"microusd": 0})["ok"]


def test_background_call_keeps_its_reservation_until_it_is_read(each: Each, biller):
    @each
    def _(case: Case):
        budget, driver = Budget(case, biller, microusd=DOLLAR), case.driver()
        started = json.loads(driver.call(**budget.ask(60_000, background=True))["text"])
        assert driver.call(**budget.ask(60_000, timeout_s=0))["status"] == 429
        driver.call(**budget.request(f"/v1/responses/{started['id']}"))
        foreground = json.loads(driver.call(**budget.ask(60_000, timeout_s=0))["text"])
        driver.call(**budget.request(f"/v1/responses/{foreground['id']}"))
        budget.assert_billed()


def test_any_process_charges_deferred_work_once_to_its_tenant(cases, biller):
    budget, drivers = Budget(cases[0], biller), [case.driver() for case in cases]
    kinds = [
        ("openai", "/v1/responses", ["/v1/responses/{}"]),
        ("openai", "/v1/batches", ["/v1/batches/{}", "/v1/files/file-{}/content"]),
        ("anthropic", "/v1/messages/batches", ["/v1/messages/batches/{}/results"]),
        ("gemini", "/v1beta/interactions", ["/v1beta/interactions/{}"]),
        ("gemini", "/v1beta/models/gemini-test:batchGenerateContent", ["/v1beta/{}"]),
    ]
    body = {"model": "gpt-test", "input": prompt(100, output=5000), "background": True}
    other = {"quota": cases[0].quota(), "tenant": "reader"}
    for at, starter in enumerate(drivers):
        for preset, path, reads in kinds:
            started = json.loads(starter.call(**budget.request(path, body, preset=preset))["text"])
            for reader in drivers[at + 1 :] + drivers[: at + 1]:
                for read in reads:
                    url = read.format(started.get("id") or started["name"])
                    reader.call(**budget.request(url, preset=preset, **other))
                    budget.assert_billed()

    query = f"month={budget.month}&by=tenant"
    (row,) = budget.cluster.api("GET", f"/v1/usage/cap:{budget.quota}?{query}")["tenants"]
    assert (row["tenant"], row["units"]["tokens"]) == ("acme", budget.account.bill()["tokens"])


def test_uncounted_unit_fails_a_charge_but_not_a_wrapper(each: Each, biller):
    @each
    def _(case: Case):
        quota, (driver, relay) = case.quota(tokens=10**9), case.relayed_driver()
        budget = Budget(case, biller)
        create = budget.request("/v1/batches", {"input_file_id": prompt(0, output=10)}, quota=quota)
        batch = json.loads(driver.call(**create)["text"])["id"]
        assert driver.call(**budget.request(f"/v1/batches/{batch}", quota=quota))["status"] == 200

        def was_warned():
            responses = json.dumps([request.response for request in list(relay.requests)])
            return "does not count the cost in" in responses

        wait_for(was_warned, "the cluster to warn about the wrapper's charge")
        # An explicit charge has no usage ID, so a misspelt unit is an error.
        driver.call("spawn", calls=[{"op": "charge", "quota": quota, "cost": {"tokns": 1}}])
        (reply,) = driver.join()
        assert reply["status"] == 400 and "tokns" in reply["message"], reply
        assert "does not count the cost in" not in driver.log()
