"""The official `openai` and `anthropic` packages, wrapped, against the stand-in vendor."""

import socket
from collections import Counter

import pytest

from harness.scenario import Case, Each
from harness.shared_load import (
    ACTUAL_TOKENS,
    MARGIN,
    MAX_TOKENS,
    PROCESSES,
    QUOTA_TOKENS,
    RATE,
    RUNNING_MAX,
    SDKS,
    TENANTS,
    VARIANTS,
    VENDOR_LIMITS,
    WINDOW_CALLS,
    chat,
    kill_leader_in_second_window,
    shared_load,
    tenant_calls,
)
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import wait_for


@pytest.fixture(scope="module")
def drivers(commands, cluster):
    """One driver of each kind for the module, because importing the SDKs takes seconds."""
    cases = [Case(kind, command, cluster) for kind, command in commands.items()]
    yield {case.kind: case.driver() for case in cases}
    for case in cases:
        case.cleanup.close()


def test_usage_is_settled_when_the_body_ends(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver = drivers[case.kind]
        for sdk, stream in VARIANTS:
            account = vendor.account()
            quota = case.quota(max=1, tokens=1000, input_tokens=1000, output_tokens=1000)
            account.may_finish.clear()
            driver.send("chat", **chat(vendor, account, sdk, quota, stream=stream, tenant="acme"))
            wait_for(lambda account=account: account.running, "the vendor's first bytes")
            (job,) = cluster.jobs(quota, "active")
            assert job["tenant"] == "acme" and job["cost"]["tokens"] >= MAX_TOKENS
            account.may_finish.set()
            assert driver.result() == {"text": TEXT}
            cluster.wait_for_usage(quota, running=0)
            used = cluster.used(quota)
            assert (used["requests"], used["tokens"]) == (1, ACTUAL_TOKENS), (sdk, stream)
            if sdk == "anthropic":
                assert used["input_tokens"] == INPUT_TOKENS
                assert used["output_tokens"] == OUTPUT_TOKENS


def test_presets_fit_any_quota(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, account = drivers[case.kind], vendor.account()
        for sdk in SDKS:
            no_tokens, small = case.quota(), case.quota(tokens=MAX_TOKENS - 10)
            for quota in (no_tokens, small):
                assert driver.call("chat", **chat(vendor, account, sdk, quota)) == {"text": TEXT}
                cluster.wait_for_usage(quota, running=0)
            assert cluster.used(no_tokens) == {"requests": 1}
            assert cluster.used(small) == {"requests": 1, "tokens": ACTUAL_TOKENS}


def test_presets_fit_the_tenant_of_an_isolated_key(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        quota = case.quota(tokens=1000)
        cluster.cli("quota", "set", quota, "--tenant-rate", f"tokens={MAX_TOKENS - 10}/1h")
        driver = case.isolated_driver(quota)
        assert driver.call("chat", **chat(vendor, vendor.account(), "openai", quota))["text"]
        cluster.wait_for_usage(quota, running=0)
        # The tenant has no room for the overrun, so the shared rate keeps only the reservation.
        assert cluster.used(quota) == {"requests": 1, "tokens": MAX_TOKENS}


def test_refusal_backs_off_the_whole_cluster(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver = drivers[case.kind]
        for sdk in SDKS:
            account, quota = vendor.account(refusals=[("slow_down", 50)]), case.quota(tokens=1000)
            driver.send("chat", **chat(vendor, account, sdk, quota, timeout_s=120))
            cluster.wait_for_usage(quota, running=0, queued=1)
            assert cluster.usage(quota)["rates"][0]["backoff_until"]
            assert len(account.calls) == 1
            cluster.api("DELETE", f"/v1/windows/cap:{quota}/backoff")
            assert driver.result() == {"text": TEXT}
            assert [call.refused_by for call in account.calls] == ["slow_down", None]


def test_hopeless_call_raises_the_sdks_rate_limit_error(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver = drivers[case.kind]
        for sdk in SDKS:
            account, quota = vendor.account(), case.full_quota()
            driver.fails("RateLimitError", "chat", **chat(vendor, account, sdk, quota, timeout_s=0))
            assert account.calls == []
            assert len(cluster.jobs(quota, "aborted")) == 1, "the SDK retried"
        account, quota = vendor.account(refusals=[("insufficient_quota", 0)] * 9), case.quota()
        driver.fails("RateLimitError", "chat", **chat(vendor, account, "openai", quota))
        assert "backoff_until" not in cluster.usage(quota)["rates"][0]


def test_only_a_call_that_finally_fails_is_a_failure(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, quota = drivers[case.kind], case.quota(max=1)
        for sdk in SDKS:
            account = vendor.account(refusals=[("server_error", 0)])
            assert driver.call("chat", **chat(vendor, account, sdk, quota)) == {"text": TEXT}
        cluster.wait_for_usage(quota, running=0)
        assert not cluster.usage(quota).get("recent_failures")
        account = vendor.account(refusals=[("server_error", 0)] * 3)
        driver.fails("InternalServerError", "chat", **chat(vendor, account, "openai", quota))
        cluster.wait_for_usage(quota, running=0)
        assert cluster.usage(quota)["recent_failures"] == 1
        assert cluster.api("GET", f"/v1/usage/cap:{quota}")["total"]["failures"] == 1


def test_spent_budget_fails_long_before_the_timeout(each: Each, cluster, vendor, drivers):
    @each
    def _(case: Case):
        driver, account, quota = drivers[case.kind], vendor.account(), case.name()
        # Not a calendar month, which could end during the test.
        rate = {"unit": "tokens", "count": 100, "per_seconds": 86400}
        cluster.api("PUT", f"/v1/quotas/{quota}", {"rates": [rate]})
        cluster.api("POST", f"/v1/quotas/{quota}/charge", {"cost": {"tokens": 100}})
        arguments = chat(vendor, account, "openai", quota, timeout_s=3600)
        driver.fails("RateLimitError", "chat", **arguments)
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert (account.calls, cluster.used(quota)) == ([], {"tokens": 100})


def test_keys_stay_apart_and_outage_is_no_rate_limit(each: Each, cluster, vendor):
    @each
    def _(case: Case):
        (driver, relay), account = case.relayed_driver(), vendor.account()
        driver.call("chat", **chat(vendor, account, "openai", case.quota(tokens=1000)))
        wait_for(lambda: any("completed" in route for route in relay.routes()), "the completion")
        for private in (account.key, "Say hello", vendor.url, "chat/completions"):
            assert private not in repr(relay.requests)
        assert cluster.keys["submitter"] not in account.calls[0].headers

        closed = case.cleanup.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        url = f"https://127.0.0.1:{closed.getsockname()[1]}"
        driver = case.driver({"FERMATA_URL": url}, unavailable_timeout_s=0.2)
        driver.send("chat", **chat(vendor, account, "openai", "any"))
        assert driver.reply()["error"] != "RateLimitError"
        assert len(account.calls) == 1


@pytest.fixture(scope="module")
def processes(commands, cluster, drivers):
    kind = list(commands)[-1]
    case = Case(kind, commands[kind], cluster)
    with case.cleanup:
        yield [*drivers.values(), *(case.driver() for _ in range(PROCESSES - len(drivers)))]


def test_four_processes_wait_only_for_a_full_window(cases, cluster, vendor, processes):
    account, quota = vendor.account(), cases[0].name()

    def define(count):
        rate = {**RATE, "count": count, "per_seconds": 3600}
        cluster.api("PUT", f"/v1/quotas/{quota}", {"max": RUNNING_MAX, "rates": [rate]})

    define(QUOTA_TOKENS)
    with shared_load(processes, vendor, account, quota):
        cluster.wait_for_usage(quota, running=0, queued=PROCESSES * len(TENANTS))
        served = sum(call.tokens for call in account.calls)
        # Let the waiting calls finish.
        define(10**9)
    assert QUOTA_TOKENS - ACTUAL_TOKENS < served <= QUOTA_TOKENS + MARGIN


def test_four_processes_share_a_quota_through_a_failover(cases, cluster, vendor, processes):
    # Without fermata.
    direct, errors = vendor.account(**VENDOR_LIMITS), Counter()

    def exceeds_the_token_limit():
        for process, calls in zip(processes, tenant_calls(vendor, direct, None), strict=True):
            process.send("load", calls=calls, seconds=1)
        for process in processes:
            errors.update(process.result()["errors"])
        return any(call.refused_by == "tokens" for call in direct.calls)

    wait_for(exceeds_the_token_limit, "the vendor's token limit")
    assert set(errors) == {"RateLimitError"}

    account, quota = vendor.account(**VENDOR_LIMITS), cases[0].name()
    total = {"unit": "tokens", "count": 10**9, "per_seconds": 3600}
    cluster.api("PUT", f"/v1/quotas/{quota}", {"max": RUNNING_MAX, "rates": [RATE, total]})
    with shared_load(processes, vendor, account, quota):
        kill_leader_in_second_window(cluster, account)
        # The calls that are waiting then fall into the third window.
        wait_for(lambda: len(account.calls) >= 2 * WINDOW_CALLS, "a full second window")

    tenants = Counter(call.prompt for call in account.calls)
    print(f"calls {dict(tenants)}; without fermata {dict(errors)}")
    assert min(tenants[tenant] for tenant in TENANTS) >= len(account.calls) / 4
    cluster.wait_for_usage(quota, running=0, queued=0)
    # The failover wasted no token: each one that was charged reached the vendor.
    assert cluster.usage(quota)["rates"][-1]["used"] == sum(call.tokens for call in account.calls)
