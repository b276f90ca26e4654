"""With `failOpen`, the TypeScript client tells an expired lease from a cancellation."""

from contextlib import closing

import pytest

from harness.scenario import SHORT_LEASE_S, Case
from harness.wait import keep_checking, wait_for


@pytest.fixture
def case(installed, cluster):
    case = Case("typescript", installed.driver_command("typescript"), cluster)
    with closing(case.cleanup):
        yield case


def test_only_cancelled_work_stops_after_an_outage(case: Case, cluster, pytestconfig):
    relay, quota = case.relay(), case.quota(max=2)
    kept, cancelled = (case.driver({"FERMATA_URL": relay.url}, fail_open=True) for _ in range(2))
    kept_id, cancelled_id = (
        driver.call("permit", quota=quota, lease_s=SHORT_LEASE_S)["id"]
        for driver in (kept, cancelled)
    )
    with relay.partitioned():
        wait_for(lambda: not relay.unused_faults, "the partition")
        cluster.api("POST", f"/v1/jobs/{cancelled_id}/cancel", {})
        cluster.wait_for_usage(quota, running=0)
        wait_for(lambda: "could not be renewed" in kept.log(), "the warning")
    wait_for(lambda: cancelled.call("lost")["lost"], "the work to see the cancellation")
    if pytestconfig.getoption("--released"):
        wait_for(lambda: f"GET /v1/jobs/{kept_id}" in relay.routes(), "the request for the cause")
    else:
        wait_for(lambda: "expired during an outage" in kept.log(), "the client to see the expiry")

    def check():
        assert kept.call("lost") == {"lost": False}

    keep_checking(check, 1)
    kept.call("leave")
