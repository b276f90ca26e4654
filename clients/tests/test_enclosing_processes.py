"""A permit borrows from the worker's job or the `fermata exec` that its process runs under."""

import json
import subprocess

import pytest

from harness.driver import client_environment
from harness.scenario import Case, Each
from harness.wait import wait_for
from test_nested_permits import HeldVendor, granted, nested

REFUSED = "cannot borrow from job"


@pytest.mark.parametrize("role", ["submitter", "admin"], ids=["owns_the_job", "owns_the_worker"])
def test_jobs_that_fill_the_quota_can_each_take_permits(each: Each, cluster, role):
    @each
    def _(case: Case):
        quota, gate, worker_id = case.quota(max=2), HeldVendor(case), case.name()
        # The driver's only command is the job's parameters.
        text = f'curl -s {gate.url} > /dev/null && echo "$FERMATA_PARAMS" | "$@"'
        script = ["sh", "-c", text, "sh", *case.child_command(role), "{}"]
        command = [
            cluster.binary,
            "worker",
            "--server",
            worker_id,
            "--max-jobs",
            "2",
            "--",
            *script,
        ]
        worker = subprocess.Popen(command, env=client_environment(cluster.env()))
        case.cleanup.enter_context(worker)
        case.cleanup.callback(worker.kill)

        driver = case.driver()

        def submit(event: str) -> str:
            cluster.api("PUT", f"/v1/events/{event}", {"quota": quota, "targets": [worker_id]})
            return str(
                driver.call("submit", event=event, params=nested(quota, nested(quota)))["id"]
            )

        ids = [submit(case.name()) for _ in range(2)]
        gate.wait_for_calls(2)
        # It takes any slot that becomes free, so each job depends on its own.
        driver.send("permit", quota=quota)
        cluster.wait_for_usage(quota, running=2, queued=1)
        gate.finishes.release(2)
        wait_for(lambda: all(cluster.job(id).get("result") for id in ids), "both jobs to end")
        for job in map(cluster.job, ids):
            assert job["result"] == "succeeded" and REFUSED not in job["description"]
            assert granted([json.loads(job["description"].splitlines()[-1])]) == 2
        cluster.wait_for_usage(quota, running=1, queued=0)
        assert cluster.used(quota) == {"requests": 7}


def test_permits_under_exec_use_its_slot_one_at_a_time(each: Each, cluster):
    @each
    def _(case: Case):
        quota, vendor = case.quota(max=1), HeldVendor(case)
        driver = case.driver_under_exec("--quota", quota, "--tenant", "acme")
        for _ in range(2):
            assert cluster.job(driver.call("use", quota=quota)["id"])["tenant"] == "acme"
        driver.fails("QuotaTimeout", **nested(quota, borrow=False, timeout_s=0))

        driver.call("spawn", calls=[nested(quota, nested(quota), url=vendor.url)] * 3)
        for started in range(1, 4):
            vendor.wait_for_calls(started)
            cluster.wait_for_usage(quota, running=1, queued=3 - started)
            vendor.finishes.release()
        assert granted(driver.join()) == 6
        assert vendor.running_max == 1
        driver.end_input()
        assert driver.exit_code() == 0
        assert REFUSED not in driver.log()


@pytest.mark.parametrize("attempt", [None, 1])
def test_unknown_lender_warns_once_and_permits_proceed(each: Each, attempt):
    @each
    def _(case: Case):
        quota = case.quota(max=2)
        level = {"quota": quota, "tenant": None, "lender": "gone", "attempt": attempt}
        driver = case.driver({"FERMATA_ENCLOSING": json.dumps([level])})
        driver.call("spawn", calls=[nested(quota)] * 4)
        assert granted(driver.join()) == 4
        driver.call("use", quota=quota)
        assert driver.log().count(f"{REFUSED} gone") == 1


def test_process_that_outlives_its_lender_warns_and_proceeds(each: Each):
    @each
    def _(case: Case):
        holder, quota = case.driver(), case.quota(max=1)
        lender = holder.call("permit", quota=quota)["id"]
        level = {"quota": quota, "tenant": None, "lender": lender}
        driver = case.driver({"FERMATA_ENCLOSING": json.dumps([level])})
        driver.call("use", quota=quota)
        holder.call("leave")
        for _ in range(2):
            driver.call("use", quota=quota)
        assert driver.log().count(f"{REFUSED} {lender}") == 1
