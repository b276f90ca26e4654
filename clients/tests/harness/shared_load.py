"""The load on a shared quota, for test_vendor_sdks.py and scripts/bench/vendor_use."""

import itertools
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .cluster import Cluster
from .driver import Driver
from .vendor import INPUT_TOKENS, OUTPUT_TOKENS, Account, Vendor
from .wait import wait_for

SDKS = ["openai", "anthropic"]
VARIANTS = list(itertools.product(SDKS, [False, True]))
TENANTS = ["acme", "globex", "initech"]
MAX_TOKENS = 50
ACTUAL_TOKENS = INPUT_TOKENS + OUTPUT_TOKENS
PROCESSES = 4

# The vendor counts a call when it arrives, and fermata learns its cost at completion. So the quota
# is lower than the vendor's limit by max × (largest actual cost + largest underestimate).
RUNNING_MAX = 3
MARGIN = RUNNING_MAX * (ACTUAL_TOKENS + (ACTUAL_TOKENS - min(MAX_TOKENS, OUTPUT_TOKENS)))
QUOTA_TOKENS = 2000
WINDOW_S = 5
WINDOW_CALLS = QUOTA_TOKENS // ACTUAL_TOKENS
RATE = {"unit": "tokens", "count": QUOTA_TOKENS, "per_seconds": WINDOW_S}
VENDOR_LIMITS = {
    "running_max": RUNNING_MAX,
    "tokens_max": QUOTA_TOKENS + MARGIN,
    "window_s": WINDOW_S,
}


def chat(
    vendor: Vendor, account: Account, sdk: str, quota: str | None, **arguments: Any
) -> dict[str, Any]:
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


def tenant_calls(vendor: Vendor, account: Account, quota: str | None) -> list[list[dict[str, Any]]]:
    """For each process, one call of each tenant. The prompt names the tenant."""
    variants = itertools.cycle(VARIANTS)
    return [
        [
            chat(vendor, account, sdk, quota, stream=stream, tenant=tenant, prompt=tenant)
            for tenant, (sdk, stream) in zip(TENANTS, variants, strict=False)
        ]
        for _ in range(PROCESSES)
    ]


@contextmanager
def shared_load(
    processes: list[Driver], vendor: Vendor, account: Account, quota: str
) -> Iterator[None]:
    """Runs the load during the block, and checks that every call succeeded at its first attempt."""
    # Import the SDKs first, so that all tenants start together.
    for sdk in SDKS:
        for process in processes:
            process.send("chat", **chat(vendor, vendor.account(), sdk, None))
        for process in processes:
            process.result()
    for process, calls in zip(processes, tenant_calls(vendor, account, quota), strict=True):
        # A call fails early if it cannot start before its timeout, and a window may last an hour.
        repeats = [
            {"op": "repeat", "call": {"op": "chat", "timeout_s": 7200, **call}} for call in calls
        ]
        process.call("spawn", calls=repeats)
    try:
        yield
    finally:
        for process in processes:
            process.call("stop")
    results = [result for process in processes for result in process.join()]
    assert [call for call in account.calls if call.refused_by] == []
    assert all(result.get("count") for result in results), results
    assert sum(result["count"] for result in results) == len(account.calls)


def kill_leader_in_second_window(cluster: Cluster, account: Account) -> None:
    # Early in the window, while calls are running.
    wait_for(lambda: len(account.calls) >= WINDOW_CALLS + 2 * RUNNING_MAX, "the second window")
    cluster.fail_leader(signal.SIGKILL)
