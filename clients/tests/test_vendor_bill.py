"""A mixed load through the real SDKs, compared with the vendor's own limiter and bill."""

import signal
from collections import Counter

import pytest

from harness.billing_load import mixed_load
from harness.billing_quota import monthly_use
from harness.scenario import KINDS
from harness.wait import wait_for


def exhaust_limits(lanes):
    """Waits until calls have queued, and each vendor has counted another full bucket."""
    goals = [(lane.bucket, lane.bucket.counted + lane.bucket.capacity) for lane in lanes]
    for lane in lanes:
        wait_for(lane.has_demand, f"a waiting call to {lane.name}")
    wait_for(lambda: all(bucket.counted >= goal for bucket, goal in goals), "a bucket of tokens")


def test_mixed_load_matches_the_vendors_bill(request, cluster, installed):
    with cluster.repaired_afterwards():
        with mixed_load(cluster, installed, request.config.getoption("--driver") or KINDS) as lanes:
            exhaust_limits(lanes)
            cluster.fail_leader(signal.SIGKILL)
            cluster.leader()
            exhaust_limits(lanes)

        for lane in lanes:
            month, bill = monthly_use(cluster, lane.quota), lane.account.bill()
            statuses = Counter(call.status for call in lane.account.calls)
            counted_share = lane.bucket.counted / lane.charged()
            print(lane.name, month, bill, statuses, counted_share)
            assert month == pytest.approx(bill, rel=0.02), lane.name
            assert statuses[429] / statuses.total() < 0.01, lane.name
            # Charging more than the vendor's limiter counts wastes its limit, and less overruns it.
            assert 0.95 <= counted_share <= 1.02, lane.name
