"""A mixed load through the real SDKs, for test_vendor_bill.py and scripts/bench/vendor_use.

Each kind of client runs `drivers/vendor_load.*` in one process. After `{"ready": true}`, it reads a
command with `lanes` (one for each vendor) and the number of `workers` in a lane. The workers repeat
the lane's calls until a second command arrives, and make each call at least once. The process then
prints the number of calls with the `expected` outcome, and of those with each other outcome.
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from typing import Any

from .billing_calls import mixed_calls
from .billing_quota import monthly_rates
from .billing_vendor import PRICES, BillingVendor, Bucket
from .cluster import Cluster
from .installed import Installed
from .scenario import KINDS, Case
from .wait import wait_for

WORKERS = 3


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

    def __init__(self, cluster: Cluster, vendor: BillingVendor, name: str) -> None:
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
        # Short enough to be charged like the buckets, and long enough to keep the total.
        rates.append({"unit": limits[0].unit, "count": 10**9, "per_seconds": 3600})
        cluster.api("PUT", f"/v1/quotas/{self.quota}", {"rates": rates + monthly_rates()})

    def arguments(self, kind: str) -> dict[str, Any]:
        options = {"base_url": self.base_url, "api_key": self.account.key}
        return {
            "vendor": self.name,
            "quota": self.quota,
            "prices": PRICES,
            "options": {**options, "max_retries": 1, "timeout": 120},
            "calls": mixed_calls(self.name, kind),
        }

    def has_demand(self) -> bool:
        return bool(self.cluster.usage(self.quota)["queued"])

    def charged(self) -> int:
        """What the quota's short rates were charged in the unit of `bucket`."""
        return int(self.cluster.usage(self.quota)["rates"][len(LIMITS[self.name])]["used"])


def load_command(installed: Installed, kind: str) -> list[str]:
    if kind == "typescript":
        return ["node", str(installed.node_dir / "vendor_load.mjs")]
    return [str(installed.python), str(installed.directory / "vendor_load.py"), kind]


@contextmanager
def mixed_load(cluster: Cluster, installed: Installed, kinds: list[str]) -> Iterator[list[Lane]]:
    """Runs the load during the block, and checks that every call had its expected outcome."""
    with closing(BillingVendor()) as vendor, ExitStack() as cleanup:
        loads = {}
        for kind in kinds:
            case = Case(kind, load_command(installed, kind), cluster)
            cleanup.enter_context(case.cleanup)
            loads[kind] = case.driver()
        cleanup.callback(lambda: print("".join(load.log() for load in loads.values()), end=""))
        lanes = [Lane(cluster, vendor, name) for name in LIMITS]
        for load in loads.values():
            load.wait_until_ready()
        for kind, load in loads.items():
            arguments = [lane.arguments(kind) for lane in lanes]
            load.send("start", lanes=arguments, workers=WORKERS * len(KINDS) // len(loads))

        yield lanes

        for load in loads.values():
            load.send("stop")
        for kind, load in loads.items():
            outcomes = load.result()
            assert list(outcomes) == ["expected"], (kind, outcomes)
        wait_for(lambda: not any(lane.account.running for lane in lanes), "the last stream")
