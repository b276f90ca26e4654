"""The official `openai` and `anthropic` packages, wrapped, against the stand-in vendor."""

import itertools
import signal
import socket
from collections import Counter

import pytest

from harness.scenario import Case, Each
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import wait_for

SDKS = ["openai", "anthropic"]
VARIANTS = list(itertools.product(SDKS, [False, True]))
TENANTS = ["acme", "globex", "initech"]
MAX_TOKENS = 50
ACTUAL_TOKENS = INPUT_TOKENS + OUTPUT_TOKENS


@pytest.fixture(scope="module")
def drivers(commands, cluster):
    """One driver of each kind for the module, because importing the SDKs takes seconds."""
    cases = [Case(kind, command, cluster) for kind, command in commands.items()]
    yield {case.kind: case.driver() for case in cases}
    for case in cases:
        case.cleanup.close()


def chat(vendor, account, sdk, quota, **arguments):
    return {
        "sdk": sdk,
        "base_url": vendor.base_url(sdk),
        "api_key": account.key,
        "quota": quota,
        "prompt": "Say hello",
        "max_tokens": MAX_TOKENS,
        "stream": False,
        **arguments,
    }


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


def test_spent_budget_fails_long_before_the_timeout(each: Each, cluster, vendor, drivers, request):
    if request.config.getoption("--released"):
        pytest.skip("0.3.0 waits for its timeout")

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


# The vendor counts a call when it arrives, and fermata learns its cost at completion. So the quota
# is lower than the vendor's limit by max × (largest actual cost + largest underestimate).
RUNNING_MAX = 3
MARGIN = RUNNING_MAX * (ACTUAL_TOKENS + (ACTUAL_TOKENS - min(MAX_TOKENS, OUTPUT_TOKENS)))
QUOTA_TOKENS = 2000
WINDOW_S = 5
WINDOWS = 3


def test_four_processes_share_a_quota_through_a_failover(cases, cluster, vendor, drivers):
    processes = list(drivers.values())
    processes += [cases[-1].driver() for _ in range(4 - len(processes))]
    limits = {"running_max": RUNNING_MAX, "tokens_max": QUOTA_TOKENS + MARGIN, "window_s": WINDOW_S}

    def start_load(account, quota, seconds):
        variants = itertools.cycle(VARIANTS)
        for process in processes:
            calls = [
                chat(vendor, account, sdk, quota, stream=stream, tenant=tenant, prompt=tenant)
                for tenant, (sdk, stream) in zip(TENANTS, variants, strict=False)
            ]
            process.send("load", calls=calls, seconds=seconds)

    # Without fermata. This also imports the SDKs before the measurement.
    direct, errors = vendor.account(**limits), Counter()

    def exceeds_the_token_limit():
        start_load(direct, None, 2)
        for process in processes:
            errors.update(process.result()["errors"])
        return any(call.refused_by == "tokens" for call in direct.calls)

    wait_for(exceeds_the_token_limit, "the vendor's token limit")
    assert set(errors) == {"RateLimitError"}

    account, quota = vendor.account(**limits), cases[0].name()
    rate = {"unit": "tokens", "count": QUOTA_TOKENS, "per_seconds": WINDOW_S}
    cluster.api("PUT", f"/v1/quotas/{quota}", {"max": RUNNING_MAX, "rates": [rate]})
    start_load(account, quota, WINDOWS * WINDOW_S)
    # Early in the second window, while calls are running.
    second_window = QUOTA_TOKENS // ACTUAL_TOKENS + 2 * RUNNING_MAX
    wait_for(lambda: len(account.calls) >= second_window, "the second window")
    cluster.fail_leader(signal.SIGKILL)
    results = [process.result() for process in processes]

    assert [call for call in account.calls if call.refused_by] == []
    assert all(result["ok"] and not result["errors"] for result in results), results
    assert sum(result["ok"] for result in results) == len(account.calls)
    start = account.calls[0].at
    share = account.tokens_between(start, start + WINDOWS * WINDOW_S) / (WINDOWS * QUOTA_TOKENS)
    tenants = Counter(call.prompt for call in account.calls)
    print(f"used {share:.0%}; calls {dict(tenants)}; without fermata {dict(errors)}")
    assert share >= 0.9
    assert min(tenants[tenant] for tenant in TENANTS) >= len(account.calls) / 4
    cluster.wait_for_usage(quota, running=0, queued=0)
