"""The TypeScript client on Bun and Deno, in a subset of the scenarios."""

import signal

import pytest

import test_caller_failures
import test_concurrent_calls
import test_operations
from harness.runtimes import install_runtimes
from harness.scenario import KINDS, LONG_LEASE_S, SHORT_LEASE_S, Case, Each


@pytest.fixture(scope="module")
def commands(request, installed, tmp_path_factory):
    """Replaces the kinds of drivers for the scenarios of this module."""
    if "typescript" not in (request.config.getoption("--driver") or KINDS):
        pytest.skip("the TypeScript driver is not selected")
    runtimes = install_runtimes(tmp_path_factory.mktemp("runtimes"))
    driver = str(installed.node_dir / "driver.mjs")
    return {name: [*command, driver] for name, command in runtimes.items()}


def test_late_first_permit_outlives_a_blocked_event_loop(each: Each, cluster):
    @each
    def _(case: Case):
        driver = case.driver()
        # The worker thread, and with it its clock, starts more than a lease after the process.
        driver.call("block", seconds=SHORT_LEASE_S)
        test_caller_failures.assert_permit_outlives_blocked_loop(case, driver, cluster)


def test_sigterm_releases_the_permit(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1)
        driver.call("permit", quota=quota, lease_s=LONG_LEASE_S)
        driver.process.send_signal(signal.SIGTERM)
        assert driver.exit_code() == -signal.SIGTERM
        assert cluster.usage(quota)["running"] == 0


test_permits_takes_and_charges = test_operations.test_define_permit_take_and_charge
test_cancelled_wait = test_caller_failures.test_cancelled_or_timed_out_wait_leaves_the_queue
test_exit = test_caller_failures.test_normal_exit_releases_the_permit
test_killed_leader = test_concurrent_calls.test_each_call_counts_once_when_the_leader_is_killed
