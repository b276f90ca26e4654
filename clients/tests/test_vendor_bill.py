"""A mixed load through the real SDKs, compared with the vendor's own limiter and bill.

Each kind of client runs `drivers/vendor_load.*` in one process. After `{"ready": true}`, it reads a
command with `lanes` (one for each vendor) and the number of `workers` in a lane. The workers repeat
the lane's calls until a second command arrives, and make each call at least once. The process then
prints the number of calls with the `expected` outcome, and of those with each other outcome.
"""

import secrets
import signal
import time
from collections import Counter
from contextlib import closing
from dataclasses import dataclass

import pytest

from harness.billing_calls import mixed_calls
from harness.billing_quota import monthly_rates, monthly_use
from harness.billing_vendor import PRICES, BillingVendor, Bucket
from harness.scenario import KINDS, Case
from harness.wait import wait_for

WORKERS = 3
# The time for which each vendor's use is measured, before the failover and again after it.
MEASURED_S = 7


@dataclass
class Limit:
    """A token bucket. The quota has the vendor's rate, and leaves a margin in the burst."""

    unit: str
    per_s: int
    burst: int
    margin: int


# The first limit of each vendor is the one that the load exhausts.
LIMITS = {
    "openai": [Limit("tokens", per_s=16_000, burst=32_000, margin=24_000)],
    "anthropic": [
        Limit("output_tokens", per_s=800, burst=3000, margin=1500),
        Limit("input_tokens", per_s=4000, burst=10_000, margin=5000),
    ],
}


class Lane:
    """One vendor's account, and the quota that protects it."""

    def __init__(self, cluster, vendor, name):
        self.cluster, self.name, self.quota = cluster, name, f"{name}-{secrets.token_hex(4)}"
        self.base_url = vendor.url + ("/v1" if name == "openai" else "")
        limits = LIMITS[name]
        buckets = {each.unit: Bucket(each.per_s, each.burst + each.margin) for each in limits}
        self.account, self.bucket = vendor.account(**buckets), buckets[limits[0].unit]
        style = {"per_seconds": 60, "style": "token_bucket"}
        rates = [
            {"unit": each.unit, "count": 60 * each.per_s, "burst": each.burst, **style}
            for each in limits
        ]
        cluster.api("PUT", f"/v1/quotas/{self.quota}", {"rates": rates + monthly_rates()})
        self.measured_s = self.measured_tokens = 0
        self.previous_sample = None

    def arguments(self, kind):
        options = {"base_url": self.base_url, "api_key": self.account.key}
        return {
            "vendor": self.name,
            "quota": self.quota,
            "prices": PRICES,
            "options": {**options, "max_retries": 1, "timeout": 120},
            "calls": mixed_calls(self.name, kind),
        }

    def has_demand(self):
        return self.cluster.usage(self.quota)["queued"] > 0

    def sample(self):
        """Measures the time since the last sample, if calls were waiting then."""
        has_demand = self.has_demand()
        now, counted = time.monotonic(), self.bucket.counted
        if self.previous_sample:
            self.measured_s += now - self.previous_sample[0]
            self.measured_tokens += counted - self.previous_sample[1]
        self.previous_sample = (now, counted) if has_demand else None

    def figures(self):
        month = monthly_use(self.cluster, self.quota)
        statuses = Counter(call.status for call in self.account.calls)
        return {
            **{unit: month[unit] / billed for unit, billed in self.account.bill().items()},
            "calls": statuses.total(),
            "refused": statuses[429] / statuses.total(),
            "used": self.measured_tokens / (self.measured_s * self.bucket.per_s),
        }


def measure(lanes, until_s):
    def is_measured():
        for lane in lanes:
            lane.sample()
        return all(lane.measured_s >= until_s for lane in lanes)

    for lane in lanes:
        lane.previous_sample = None
    wait_for(is_measured, f"{until_s} s in which calls wait")


def wait_for_calls(lanes, count):
    goals = [(lane.account, len(lane.account.calls) + count) for lane in lanes]
    wait_for(lambda: all(len(account.calls) >= goal for account, goal in goals), "more calls")


@pytest.fixture
def loads(request, cluster, installed):
    """A load process for each kind of client, after it has imported the SDKs."""

    def command(kind):
        if kind == "typescript":
            return ["node", str(installed.node_dir / "vendor_load.mjs")]
        return [str(installed.python), str(installed.directory / "vendor_load.py"), kind]

    kinds = request.config.getoption("--driver") or KINDS
    cases = [Case(kind, command(kind), cluster) for kind in kinds]
    loads = {case.kind: case.driver() for case in cases}
    with cluster.repaired_afterwards():
        yield loads
        for case in cases:
            print(loads[case.kind].log(), end="")
            case.cleanup.close()


def test_mixed_load_matches_the_vendors_bill(cluster, loads):
    with closing(BillingVendor()) as vendor:
        lanes = [Lane(cluster, vendor, name) for name in LIMITS]
        for load in loads.values():
            load.wait_until_ready()
        for kind, load in loads.items():
            arguments = [lane.arguments(kind) for lane in lanes]
            load.send("start", lanes=arguments, workers=WORKERS * len(KINDS) // len(loads))

        wait_for_calls(lanes, 20)
        measure(lanes, MEASURED_S)
        cluster.fail_leader(signal.SIGKILL)
        cluster.leader()
        wait_for_calls(lanes, 10)
        measure(lanes, 2 * MEASURED_S)

        for load in loads.values():
            load.send("stop")
        outcomes = {kind: load.result() for kind, load in loads.items()}
        wait_for(lambda: not any(lane.account.running for lane in lanes), "the last stream")

    figures = {lane.name: lane.figures() for lane in lanes}
    print(figures, outcomes)
    for kind, outcome in outcomes.items():
        assert list(outcome) == ["expected"], kind
    for name, figure in figures.items():
        assert figure["tokens"] == pytest.approx(1, abs=0.02), name
        assert figure["microusd"] == pytest.approx(1, abs=0.02), name
        assert figure["refused"] < 0.01, name
        assert figure["used"] >= 0.85, name
