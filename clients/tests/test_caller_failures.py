"""Whatever happens to the caller, its permit is neither leaked nor overrun."""

import os
import signal

import pytest

from harness.scenario import LONG_LEASE_S, SHORT_LEASE_S, Case, Each
from harness.wait import wait_for


def holder_and_waiter(case: Case, lease_s: int):
    holder, waiter, quota = case.driver(), case.driver(), case.quota(max=1)
    held = holder.call("permit", quota=quota, lease_s=lease_s)
    waiter.send("permit", quota=quota, lease_s=lease_s)
    case.cluster.wait_for_usage(quota, running=1, queued=1)
    return holder, waiter, quota, held["id"]


def test_killed_caller_is_gone_after_its_lease(each: Each, cluster):
    @each
    def _(case: Case):
        holder, waiter = case.driver(), case.driver()
        quota, full = case.quota(max=1), case.full_quota()
        id = holder.call("permit", quota=quota, lease_s=SHORT_LEASE_S)["id"]
        waiter.send("permit", quota=full, lease_s=SHORT_LEASE_S)
        (queued,) = wait_for(lambda: cluster.jobs(full, "queued"), "the waiter")
        assert cluster.job(id)["lease_s"] == queued["lease_s"] == SHORT_LEASE_S
        holder.kill()
        waiter.kill()
        cluster.wait_for_usage(quota, running=0, queued=0)
        cluster.wait_for_usage(full, running=0, queued=0)
        for job in (cluster.job(id), cluster.job(queued["id"])):
            assert job["reason"] == "lease_expired"


def test_waiting_takes_of_a_killed_caller_are_never_charged(each: Each, cluster):
    @each
    def _(case: Case):
        killed, live, quota = case.driver(), case.driver(), case.full_quota()
        # The live take is older, so it would expire first if its client did not renew it.
        live.send("take", quota=quota)
        (kept,) = wait_for(lambda: cluster.jobs(quota, "queued"), "the live take")
        killed.call("spawn", calls=[{"op": "take", "quota": quota}] * 3)
        cluster.wait_for_usage(quota, queued=4)
        dropped = {job["id"] for job in cluster.jobs(quota, "queued")} - {kept["id"]}
        killed.kill()
        cluster.wait_for_usage(quota, queued=1)
        assert [job["id"] for job in cluster.jobs(quota, "queued")] == [kept["id"]]
        assert [cluster.job(id)["reason"] for id in dropped] == ["lease_expired"] * 3
        rate = {"count": 100, "per_seconds": 3600}
        cluster.api("PUT", f"/v1/quotas/{quota}", {"rates": [rate]})
        live.result()
        assert cluster.used(quota) == {"requests": 2}


def test_paused_caller_submits_its_expired_take_again(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.full_quota()
        driver.send("take", quota=quota, timeout_s=600)
        cluster.wait_for_usage(quota, queued=1)
        # A pause before the take's response has arrived would outlast that request's deadline.
        (take,) = cluster.jobs(quota, "queued")
        wait_for(lambda: relay.watches(take["id"]), "its watch")
        driver.process.send_signal(signal.SIGSTOP)
        cluster.wait_for_usage(quota, queued=0)
        driver.process.send_signal(signal.SIGCONT)
        cluster.wait_for_usage(quota, queued=1)
        cluster.api("DELETE", f"/v1/windows/cap:{quota}")
        driver.result()
        assert cluster.used(quota) == {"requests": 1}


def assert_permit_outlives_blocked_loop(case: Case, driver, cluster):
    driver.send("permit", quota=case.quota(max=1), lease_s=SHORT_LEASE_S)
    # Sent ahead, so that the loop blocks as soon as the permit is granted.
    driver.send("block", seconds=SHORT_LEASE_S + 2)
    id = driver.result()["id"]
    driver.result()
    assert driver.call("lost") == {"lost": False}
    assert cluster.job(id)["state"] == "active"
    driver.call("leave")
    assert cluster.job(id)["state"] == "complete"


def test_lease_is_renewed_while_the_event_loop_is_blocked(each: Each, cluster):
    @each
    def _(case: Case):
        assert_permit_outlives_blocked_loop(case, case.driver(), cluster)


def test_cancelled_or_timed_out_wait_leaves_the_queue(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.full_quota()
        for op, lease in (("permit", {"lease_s": LONG_LEASE_S}), ("take", {})):
            driver.send(op, quota=quota, timeout_s=600, **lease)
            cluster.wait_for_usage(quota, queued=1)
            driver.cancel()
            # Well before a take's long poll would have ended.
            wait_for(lambda: not cluster.usage(quota)["queued"], f"the {op} to leave", 8)
            driver.fails("QuotaTimeout", op, quota=quota, timeout_s=0.5, **lease)
            cluster.wait_for_usage(quota, queued=0)
        cluster.api("DELETE", f"/v1/windows/cap:{quota}")
        assert driver.call("try_take", quota=quota)["ok"]


def test_cancellation_releases_a_permit_whose_grant_is_in_flight(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.quota(max=1)
        relay.withhold_response("POST /v1/jobs")
        driver.send("permit", quota=quota, lease_s=LONG_LEASE_S)
        cluster.wait_for_usage(quota, running=1)
        driver.cancel()
        cluster.wait_for_usage(quota, running=0, queued=0)


def test_withdrawn_permit_refunds_the_units_that_it_did_not_name(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.name()
        tokens, images, pages = (
            {"unit": unit, "count": 9, "per_seconds": 3600}
            for unit in ("tokens", "images", "pages")
        )
        # The refund also names `pages`, which a permit without a tenant does not pay.
        limits = {"max": 1, "rates": [tokens, images], "per_tenant": {"rates": [pages]}}
        cluster.api("PUT", f"/v1/quotas/{quota}", limits)
        relay.withhold_response("POST /v1/jobs")
        driver.send("permit", quota=quota, cost={"tokens": 5}, lease_s=LONG_LEASE_S)
        cluster.wait_for_usage(quota, running=1)
        assert cluster.used(quota) == {"tokens": 5, "images": 1}
        driver.cancel()
        cluster.wait_for_usage(quota, running=0)
        assert cluster.used(quota) == {"tokens": 0, "images": 0}


def test_exception_releases_the_permit(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1, tokens=100)
        id = driver.call("permit", quota=quota, cost={"tokens": 50}, lease_s=LONG_LEASE_S)["id"]
        driver.fails("WorkError", "leave", settle={"tokens": 20}, **{"raise": True})
        assert cluster.usage(quota)["running"] == 0
        assert cluster.used(quota) == {"requests": 1, "tokens": 20}
        assert cluster.job(id)["code"] != 0
        assert cluster.job(id)["description"] == "WorkError"


def test_ctrl_c_releases_the_permit_and_leaves_the_queue(each: Each, cluster):
    @each
    def _(case: Case):
        holder, waiter, quota, _ = holder_and_waiter(case, LONG_LEASE_S)
        taker, full = case.driver(), case.full_quota()
        taker.send("take", quota=full)
        cluster.wait_for_usage(full, queued=1)
        for driver in (taker, waiter, holder):
            driver.process.send_signal(signal.SIGINT)
            assert driver.exit_code() != 0
        assert cluster.usage(full)["queued"] == 0
        usage = cluster.usage(quota)
        assert (usage["running"], usage["queued"], usage["rates"][0]["used"]) == (0, 0, 1)


@pytest.mark.parametrize("op", ["permit", "acquire"])
def test_normal_exit_releases_the_permit(each: Each, cluster, op):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1)
        driver.call(op, quota=quota, lease_s=LONG_LEASE_S)
        if op == "permit":
            driver.send("exit")
        else:
            driver.end_input()
        assert driver.exit_code() == 0
        assert cluster.usage(quota)["running"] == 0


def test_work_sees_a_cancelled_job(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.quota(max=1)
        id = driver.call("permit", quota=quota, lease_s=SHORT_LEASE_S)["id"]
        cluster.api("POST", f"/v1/jobs/{id}/cancel", {})
        wait_for(lambda: driver.call("lost")["lost"], "the work to see the cancellation")
        # The work has not stopped yet, so it still needs its slot.
        assert cluster.usage(quota)["running"] == 1
        driver.send("leave")
        assert driver.reply().get("error") in (None, "LeaseLost")
        cluster.wait_for_usage(quota, running=0)


def test_work_sees_a_lost_lease_before_the_slot_is_reused(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.quota(max=1)
        id = driver.call("permit", quota=quota, lease_s=SHORT_LEASE_S)["id"]
        with relay.partitioned():
            cluster.wait_for_usage(quota, running=0)
            assert driver.call("lost") == {"lost": True}
        driver.send("leave")
        assert driver.reply().get("error") in (None, "LeaseLost")
        assert cluster.job(id)["reason"] == "lease_expired"
        driver.call("permit", quota=quota)


def test_forked_child_does_not_release_the_parents_permit(each: Each, cluster):
    @each
    def _(case: Case):
        parent, quota, own = case.driver(), case.quota(max=1), case.quota(max=1)
        id = parent.call("permit", quota=quota, lease_s=LONG_LEASE_S)["id"]
        assert parent.call("fork", quota=own)["exit_code"] == 0
        assert len(cluster.jobs(own, "complete")) == 1
        assert cluster.job(id)["state"] == "active"
        assert parent.call("lost") == {"lost": False}
        parent.call("leave")
        assert cluster.job(id)["state"] == "complete"


def test_forked_child_does_not_renew_the_parents_permit(each: Each, cluster):
    @each
    def _(case: Case):
        parent, quota, own = case.driver(), case.quota(max=1), case.quota(max=1)
        id = parent.call("permit", quota=quota, lease_s=SHORT_LEASE_S)["id"]
        child = parent.call("fork", quota=own, linger_s=120)["pid"]
        case.cleanup.callback(os.kill, child, signal.SIGKILL)
        wait_for(lambda: cluster.jobs(own, "complete"), "the child's own permit")
        parent.kill()
        cluster.wait_for_usage(quota, running=0)
        assert cluster.job(id)["reason"] == "lease_expired"
        with open(f"/proc/{child}/status") as status:
            assert "zombie" not in status.read()
