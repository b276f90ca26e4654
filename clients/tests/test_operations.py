"""Each operation on a healthy cluster."""

import subprocess
import time

from harness.scenario import Case, Each
from harness.wait import wait_for

# On a busy machine a response can take this long, and the client then checks for a frozen node.
PROBE_AFTER_S = 0.9


def test_permit_takes_two_requests_and_take_one(each: Each, cluster):
    @each
    def _(case: Case):
        driver, relay = case.relayed_driver()
        quota = case.quota(max=1, tokens=1000)
        driver.wait_until_ready()
        slowest_s = 0.0

        def call(op, **arguments):
            nonlocal slowest_s
            started = time.monotonic()
            reply = driver.call(op, **arguments)
            slowest_s = max(slowest_s, time.monotonic() - started)
            return reply

        def requests():
            excused = "GET /v1/cluster/leader" if slowest_s >= PROBE_AFTER_S else None
            return [request for request in relay.take_requests() if request != excused]

        # The second round would show a request that a new client skips.
        for _ in range(2):
            id = call("permit", quota=quota, cost={"tokens": 100})["id"]
            call("leave", settle={"tokens": 40})
            assert requests() == ["POST /v1/jobs", f"POST /v1/jobs/{id}/completed"]
            for op in ("take", "try_take"):
                call(op, quota=quota, cost={"tokens": 5})
                assert requests() == [f"POST /v1/quotas/{quota}/take"]
        driver.end_input()
        assert driver.exit_code() == 0
        assert requests() == []
        assert cluster.used(quota) == {"requests": 6, "tokens": 100}


def test_define_permit_take_and_charge(each: Each, cluster, tmp_path):
    key_file = tmp_path / "key"
    key_file.write_text(f"\ufeff{cluster.keys['admin']}\n", encoding="utf-8")

    @each
    def _(case: Case):
        # The file overrides the submitter's key in FERMATA_API_KEY.
        driver, quota = case.driver({"FERMATA_API_KEY_FILE": str(key_file)}), case.name()
        driver.call("define", quota=quota, max=2, queue=7, rate="3/1h")
        stored = cluster.api("GET", f"/v1/quotas/{quota}")
        assert (stored["max"], stored["queue"]) == (2, 7)
        assert [(rate["count"], rate["per_seconds"]) for rate in stored["rates"]] == [(3, 3600)]

        permit = driver.call("permit", quota=quota, tenant="acme", priority=5)
        job = cluster.job(permit["id"])
        assert (job["state"], job["tenant"], job["priority"]) == ("active", "acme", 5)
        assert permit["fencing_token"] == job["start_index"]
        assert driver.call("lost") == {"lost": False}
        driver.call("leave")
        job = cluster.job(permit["id"])
        assert (job["state"], job["code"]) == ("complete", 0)

        assert driver.call("try_take", quota=quota)["ok"]
        denied = driver.call("try_take", quota=quota, cost={"requests": 2})
        assert not denied["ok"] and 3000 < denied["retry_after_s"] <= 3601
        driver.call("charge", quota=quota, cost={"requests": 10})
        assert cluster.used(quota) == {"requests": 12}

        driver.send("take", quota=quota)
        cluster.wait_for_usage(quota, queued=1)
        cluster.api("DELETE", f"/v1/windows/cap:{quota}")
        driver.result()
        assert cluster.used(quota) == {"requests": 1}


def test_take_reports_what_remains(each: Each, cluster):
    @each
    def _(case: Case):
        driver, quota = case.driver(), case.name()
        rates = [
            {"unit": unit, "count": count, "per_seconds": 3600, "style": "sliding"}
            for unit, count in [("requests", 10), ("tokens", 1000)]
        ]
        cluster.api("PUT", f"/v1/quotas/{quota}", {"rates": rates})
        for tokens, expected in [
            (1, [True, "requests", 10, 9]),
            (599, [True, "tokens", 1000, 400]),
            (599, [False, "tokens", 1000, 400]),
        ]:
            take = driver.call("take_result", quota=quota, cost={"tokens": tokens})
            assert take["rate"] == expected
            assert 3300 < take["s"] <= 3600


def start_worker(case: Case, program: str) -> str:
    """Returns its ID."""
    cluster, worker_id = case.cluster, case.name()
    command = [cluster.binary, "worker", "--server", worker_id, "--", program]
    worker = case.cleanup.enter_context(subprocess.Popen(command, env=cluster.env()))
    case.cleanup.callback(worker.kill)

    def is_online():
        workers = cluster.api("GET", "/v1/servers")["items"]
        return any(each["id"] == worker_id and each["online"] for each in workers)

    wait_for(is_online, "the worker")
    return worker_id


def test_submit_await_and_cancel_jobs(each: Each, cluster):
    @each
    def _(case: Case):
        driver, event, worker_id = case.driver(), case.name(), start_worker(case, "true")
        quota = case.full_quota()
        cluster.api("PUT", f"/v1/events/{event}", {"quota": quota, "targets": [worker_id]})
        first, second = (driver.call("submit", event=event, params={"n": n}) for n in (1, 2))
        assert first["state"] == second["state"] == "queued"
        assert cluster.job(second["id"])["params"] == {"n": 2}
        assert driver.call("cancel_job", id=first["id"])["state"] == "aborted"
        driver.send("wait_job", id=second["id"])
        cluster.api("DELETE", f"/v1/windows/cap:{quota}")
        assert driver.result() == {"id": second["id"], "state": "complete", "result": "succeeded"}
        assert driver.fails("ApiError", "retry_job", id=second["id"])["status"] == 400


def test_deduplicate_and_retry_jobs(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), event, quota = case.relayed_driver(), case.name(), case.full_quota()
        targets = [start_worker(case, "false")]
        cluster.api("PUT", f"/v1/events/{event}", {"quota": quota, "targets": targets})
        relay.lose_first_responses()
        first = driver.call("submit", event=event, dedup_key="a", params={"n": 1})
        assert first == {"id": first["id"], "state": "queued"}
        duplicate = {"event": event, "dedup_key": "a", "id": case.name(), "params": {"n": 1}}
        joined = driver.call("submit", **duplicate)
        # Its first response is lost, so the chosen ID is repeated.
        joined.pop("repeated", None)
        assert joined == {**first, "deduplicated": True}

        cluster.api("DELETE", f"/v1/windows/cap:{quota}")
        assert driver.call("wait_job", id=first["id"])["result"] == "failed"
        assert driver.call("submit", **duplicate)["id"] == first["id"], "a repeat adds no job"
        rerun = driver.call("retry_job", id=first["id"])
        assert rerun == {"id": rerun["id"], "state": "queued", "retry_of": first["id"]}
        assert driver.call("retry_job", id=first["id"]) == rerun
        assert driver.call("wait_job", id=first["id"])["retried_as"] == rerun["id"]
        assert [job["id"] for job in cluster.jobs(quota, "queued")] == [rerun["id"]]
        assert cluster.job(rerun["id"])["params"] == {"n": 1}


def test_errors_have_the_same_names(each: Each, cluster):
    @each
    def _(case: Case):
        # None of these errors may fail open.
        driver, quota = case.driver(fail_open=True), case.full_quota()
        for op in ("permit", "take"):
            error = driver.fails("ApiError", op, quota=quota + "x")
            assert (error["status"], error["code"]) == (404, "unknown_pool")
            assert f'"{quota}"' in error["message"]
            error = driver.fails("ApiError", op, quota=quota, cost={"unknown": 1})
            assert error["status"] == 400 and error["field"].startswith("cost")
            error = driver.fails("QuotaTimeout", op, quota=quota, timeout_s=0)
            assert 3000 < error["retry_after_s"] <= 3601
        driver.fails("QueueFull", "permit", quota=full_queue(case))
        assert driver.fails("ApiError", "define", quota=quota, max=1)["status"] == 403
        stranger = case.driver({"FERMATA_API_KEY": "x" * 40}, fail_open=True)
        rejected = stranger.fails("ApiError", "permit", quota=quota)
        assert (rejected["status"], rejected["code"]) == (401, "unauthenticated")
        assert cluster.used(quota) == {"requests": 1}


def full_queue(case: Case) -> str:
    quota = case.full_quota(queue=1)
    waiter = {"id": case.name(), "quota": quota, "executor": "caller", "lease_s": 600}
    case.cluster.api("POST", "/v1/jobs", waiter)
    return quota


def add_unknown_data(value):
    if isinstance(value, list):
        return [add_unknown_data(item) for item in value]
    if not isinstance(value, dict):
        return value
    fields = {name: add_unknown_data(item) for name, item in value.items()}
    if fields.get("code") == "unknown_pool":
        fields["code"] = "code_of_a_later_release"
    return {**fields, "added_later": {"list": [1, None], "state": "new"}}


def test_unknown_fields_and_codes_are_tolerated(each: Each, cluster):
    @each
    def _(case: Case):
        relay, quota, event = case.relay(), case.name(), case.name()
        relay.edit_responses(add_unknown_data)
        driver = case.driver({**cluster.env("admin"), "FERMATA_URL": relay.url})
        driver.call("define", quota=quota, max=1, rate="3/1h")
        assert driver.call("permit", quota=quota)["fencing_token"]["index"] > 0
        driver.call("leave")
        driver.call("take", quota=quota)
        driver.call("charge", quota=quota, cost={"requests": 1})
        assert not driver.call("try_take", quota=quota)["ok"]
        driver.fails("QuotaTimeout", "permit", quota=quota, timeout_s=0)
        cluster.api("PUT", f"/v1/events/{event}", {"quota": quota})
        id = driver.call("submit", event=event)["id"]
        driver.call("cancel_job", id=id)
        assert driver.call("wait_job", id=id)["state"] == "aborted"
        error = driver.fails("ApiError", "take", quota="missing")
        assert (error["status"], error["code"]) == (404, "code_of_a_later_release")
