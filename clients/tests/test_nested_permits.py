"""A nested permit borrows its caller's slot, one at a time, and still pays the rates."""

import threading

import pytest

from harness.scenario import Case, Each
from harness.server import Exchange, Server
from harness.vendor import TEXT
from harness.wait import TIMEOUT_S, wait_for


class HeldVendor:
    """Holds each call until the test lets one finish, and counts those that overlap."""

    def __init__(self, case: Case) -> None:
        self.calls = self.running = self.running_max = 0
        self.finishes = threading.Semaphore(0)
        self._lock = threading.Lock()
        server = Server(self._serve)
        case.cleanup.callback(server.close)
        self.url = server.url

    def wait_for_calls(self, count: int) -> None:
        wait_for(lambda: self.calls >= count, f"{count} calls of the vendor")

    def _serve(self, exchange: Exchange) -> None:
        with self._lock:
            self.calls += 1
            self.running += 1
            self.running_max = max(self.running_max, self.running)
        self.finishes.acquire(timeout=TIMEOUT_S)
        with self._lock:
            self.running -= 1
        exchange.respond(200, {})


def nested(quota, *inner, **arguments):
    return {"op": "nested", "quota": quota, "inner": inner, **arguments}


def granted(replies) -> int:
    """Counts the permits of a tree of replies, which must have no error."""
    assert not [reply for reply in replies if "error" in reply]
    return sum(1 + granted(reply["inner"]) for reply in replies)


def test_callers_that_fill_the_quota_can_each_call_another(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota, vendor = case.driver(), case.quota(max=3), HeldVendor(case)
        driver.call("spawn", calls=[nested(quota, nested(quota), url=vendor.url)] * 3)
        vendor.wait_for_calls(3)
        # It takes any slot that becomes free, so each caller depends on its own.
        case.driver().send("permit", quota=quota)
        cluster.wait_for_usage(quota, running=3, queued=1)
        vendor.finishes.release(3)
        assert granted(driver.join()) == 6
        cluster.wait_for_usage(quota, running=1, queued=0)
        assert cluster.used(quota) == {"requests": 7}


def test_each_nested_permit_pays_the_rates(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1, tokens=100)
        too_much = nested(quota, cost={"tokens": 31}, timeout_s=1)
        inner = nested(quota, too_much, cost={"tokens": 40})
        middle = nested(quota, inner, cost={"tokens": 20})
        outer = driver.call(**nested(quota, middle, cost={"tokens": 10}))
        assert outer["inner"][0]["inner"][0]["inner"][0]["error"] == "QuotaTimeout"
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert cluster.used(quota) == {"requests": 3, "tokens": 70}


@pytest.mark.parametrize("slots", [1, 3])
def test_concurrent_nested_permits_use_every_slot_and_no_more(each: Each, cluster, slots):
    @each
    def _(case: Case):
        driver, quota, vendor = case.driver(), case.quota(max=slots, tokens=1000), HeldVendor(case)
        count = 4 * slots
        driver.send(**nested(quota, *[nested(quota, url=vendor.url)] * count))
        for started in range(slots, count + 1, slots):
            vendor.wait_for_calls(started)
            cluster.wait_for_usage(quota, running=slots, queued=count - started)
            # All at once, so that free slots race the lender's for the same waiters.
            vendor.finishes.release(slots)
        assert granted([driver.result()]) == count + 1
        assert vendor.running_max == slots
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert cluster.used(quota) == {"requests": count + 1, "tokens": count + 1}


def test_nested_calls_take_the_enclosing_tenant(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        driver, quota, held = case.driver(), case.name(), HeldVendor(case)
        rates = [{"unit": "requests", "count": 100, "per_seconds": 3600}]
        limits = {"max": 4, "queue": 100, "per_tenant": {"max": 1, "rates": rates}}
        cluster.api("PUT", f"/v1/quotas/{quota}", limits)
        driver.send(**nested(quota, *[nested(quota, url=held.url)] * 5, tenant="acme"))
        for started in range(1, 6):
            held.wait_for_calls(started)
            cluster.wait_for_usage(quota, running=1, queued=5 - started)
            held.finishes.release()
        assert granted([driver.result()]) == 6
        assert held.running_max == 1

        chat = {"op": "chat", "sdk": "openai", "quota": quota, "prompt": "Hi", "max_tokens": 50}
        chat |= {"base_url": vendor.base_url("openai"), "api_key": vendor.account().key}
        outer = driver.call(**nested(quota, chat, chat | {"tenant": "other"}, tenant="acme"))
        assert outer["inner"] == [{"text": TEXT}] * 2
        cluster.wait_for_usage(quota, running=0, queued=0)

        def remaining(tenant):
            return driver.call("take_result", quota=quota, tenant=tenant)["rate"][3]

        # Each take costs one more request.
        assert (remaining("acme"), remaining("other")) == (100 - 8 - 1, 100 - 1 - 1)


def test_permit_can_opt_out_of_borrowing(each: Each):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1)
        outer = driver.call(**nested(quota, nested(quota, borrow=False, timeout_s=0)))
        assert outer["inner"][0]["error"] == "QuotaTimeout"


def test_wrapped_sdk_borrows_and_waits_out_a_refusal(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1, tokens=10_000)
        account = vendor.account(running_max=1, refusals=[("rate_limit_exceeded", 1)])
        chat = {"op": "chat", "sdk": "openai", "quota": quota, "prompt": "Hi", "max_tokens": 50}
        chat |= {"base_url": vendor.base_url("openai"), "api_key": account.key}
        outer = driver.call(**nested(quota, chat, chat | {"stream": True}))
        assert outer["inner"] == [{"text": TEXT}] * 2
        assert [call.refused_by for call in account.calls] == ["rate_limit_exceeded", None, None]
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert cluster.used(quota)["requests"] == 1 + len(account.calls)


def child_of(case: Case, parent: str, **limits) -> str:
    name = case.name()
    case.cluster.api("PUT", f"/v1/quotas/{name}", {"parents": [parent], "queue": 100, **limits})
    return name


@pytest.mark.parametrize(
    "path", ["org chat", "capped org", "capped org capped", "chat embed rerank", "chat embed chat"]
)
def test_related_quotas_borrow(each: Each, cluster, path):
    @each
    def _(case: Case):
        driver, org = case.driver(), case.quota(max=1)
        quotas = {name: child_of(case, org) for name in ("chat", "embed", "rerank")}
        quotas |= {"org": org, "capped": child_of(case, org, max=1)}
        names = path.split()
        call = nested(quotas[names[-1]])
        for name in reversed(names[:-1]):
            call = nested(quotas[name], call)
        assert granted([driver.call(**call)]) == len(names)
        cluster.wait_for_usage(org, running=0, queued=0)
        assert cluster.used(org) == {"requests": len(names)}


def test_related_quotas_borrow_one_at_a_time(each: Each, cluster):
    @each
    def _(case: Case):
        driver, org, vendor = case.driver(), case.quota(max=1), HeldVendor(case)
        quotas = [child_of(case, org), child_of(case, org), org]
        driver.send(**nested(org, *[nested(quota, url=vendor.url) for quota in quotas]))
        for started in range(1, 4):
            vendor.wait_for_calls(started)
            cluster.wait_for_usage(org, running=1, queued=3 - started)
            vendor.finishes.release()
        assert granted([driver.result()]) == 4
        assert vendor.running_max == 1


@pytest.mark.parametrize("limits", [{"max": 1}, {"per_tenant": {"max": 1}}])
def test_childs_own_max_is_enforced(each: Each, limits):
    @each
    def _(case: Case):
        driver, org = case.driver(), case.quota(max=5)
        child = child_of(case, org, **limits)
        case.driver().call("permit", quota=child, tenant="acme")
        outer = driver.call(**nested(org, *[nested(child, tenant="acme", timeout_s=1)] * 2))
        assert [reply.get("error") for reply in outer["inner"]] == ["QuotaTimeout"] * 2


def test_callers_that_fill_a_parent_call_a_sibling_with_a_tenant_max(each: Each, cluster):
    @each
    def _(case: Case):
        driver, org = case.driver(), case.quota(max=3)
        chat, embed = child_of(case, org), child_of(case, org, per_tenant={"max": 1})
        chats, embeds = HeldVendor(case), HeldVendor(case)
        call = nested(chat, nested(embed, tenant="acme", url=embeds.url), url=chats.url)
        driver.call("spawn", calls=[call] * 3)
        chats.wait_for_calls(3)
        chats.finishes.release(3)
        for started in range(1, 4):
            embeds.wait_for_calls(started)
            cluster.wait_for_usage(embed, queued=3 - started)
            embeds.finishes.release()
        assert granted(driver.join()) == 6
        assert embeds.running_max == 1


def test_tenants_permits_inside_one_without_keep_the_tenants_max(each: Each, cluster):
    @each
    def _(case: Case):
        driver, vendor = case.driver(), HeldVendor(case)
        quota = child_of(case, case.quota(), max=20, per_tenant={"max": 1})
        call = nested(quota, nested(quota, tenant="acme", url=vendor.url))
        driver.call("spawn", calls=[call] * 8)
        for started in range(1, 9):
            vendor.wait_for_calls(started)
            cluster.wait_for_usage(quota, queued=8 - started)
            vendor.finishes.release()
        assert granted(driver.join()) == 16
        assert vendor.running_max == 1


def test_unrelated_quotas_in_between_pass_the_slot_on(each: Each):
    @each
    def _(case: Case):
        a, b = case.quota(max=1), case.quota(max=1)
        assert granted([case.driver().call(**nested(a, nested(b, nested(a, nested(b)))))]) == 4


def test_deadlock_fails_one_call_even_with_fail_open(each: Each):
    @each
    def _(case: Case):
        driver, vendor = case.driver(fail_open=True), HeldVendor(case)
        a, b = case.quota(max=1), case.quota(max=1)
        calls = [nested(a, nested(b), url=vendor.url), nested(b, nested(a), url=vendor.url)]
        driver.call("spawn", calls=calls)
        vendor.wait_for_calls(2)
        vendor.finishes.release(2)
        inner = [outer["inner"][0] for outer in driver.join()]
        [failed] = [reply for reply in inner if "error" in reply]
        assert (failed["error"], failed["code"]) == ("ApiError", "deadlock")
        assert f'quota "{a}"' in failed["message"] or f'quota "{b}"' in failed["message"]


def test_opting_out_hides_the_slots_of_related_quotas(each: Each):
    @each
    def _(case: Case):
        driver, org, vendor = case.driver(), case.quota(max=2), HeldVendor(case)
        child = child_of(case, org)
        driver.send(**nested(org, nested(child, *[nested(org, url=vendor.url)] * 2, borrow=False)))
        case.cluster.wait_for_usage(org, running=2, queued=1)
        vendor.finishes.release(2)
        assert granted([driver.result()]) == 4


def test_wrapped_sdk_of_a_declared_child_borrows_on_first_use(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        driver, org, child = case.driver(cluster.env()), case.quota(max=1), case.name()
        driver.call("declare", quota=child, parents=[org])
        chat = {"op": "chat", "sdk": "openai", "quota": child, "prompt": "Hi", "max_tokens": 50}
        chat |= {"base_url": vendor.base_url("openai"), "api_key": vendor.account().key}
        assert driver.call(**nested(org, chat, chat))["inner"] == [{"text": TEXT}] * 2
