"""Replacing, joining and promoting jobs that wait."""

from harness.scenario import Case, Each
from harness.wait import wait_for


def blocked_event(case: Case) -> str:
    event = case.name()
    case.cluster.api("PUT", f"/v1/events/{event}", {"quota": case.full_quota()})
    return event


def test_replace_cancels_only_the_tenants_waiting_job(each: Each, cluster):
    @each
    def _(case: Case):
        driver, relay = case.relayed_driver()
        deploy = {"event": blocked_event(case), "dedup_key": "prod", "replace": True}
        relay.lose_first_responses()
        old = driver.call("submit", **deploy, tenant="acme", params={"commit": 1})
        other = driver.call("submit", **deploy, tenant="globex")
        new = driver.call("submit", **deploy, tenant="acme", params={"commit": 2})
        assert new == {"id": new["id"], "state": "queued"}
        replaced = {
            "id": old["id"],
            "state": "aborted",
            "result": "cancelled",
            "replaced_by": new["id"],
        }
        assert driver.call("wait_job", id=old["id"]) == replaced

        repeat = driver.call("submit", **deploy, id=old["id"], tenant="acme", params={"commit": 1})
        assert repeat.items() >= replaced.items()
        assert all(f"job {new['id']} has replaced it" in it for it in repeat.get("warnings", ()))
        assert [cluster.job(job["id"])["state"] for job in (other, new)] == ["queued", "queued"]
        assert cluster.job(new["id"])["params"] == {"commit": 2}

        error = driver.fails("ApiError", "submit", event=deploy["event"], replace=True)
        assert error["status"] == 400 and "dedup_key" in error["message"]


def test_delay_max_bounds_a_debounce(each: Each, cluster):
    @each
    def _(case: Case):
        driver = case.driver()
        update = {"event": blocked_event(case), "dedup_key": "a7", "replace": True, "delay": 600}

        def due(delay_max: float) -> str:
            return cluster.job(driver.call("submit", **update, delay_max=delay_max)["id"])["due_at"]

        first = due(600)
        assert due(599.5) <= first < due(900)
        error = driver.fails("ApiError", "submit", **update, delay_max=5)
        assert error["status"] == 400 and "delay_max_s" in error["message"]


def test_waiter_learns_of_the_replacement(each: Each, cluster):
    @each
    def _(case: Case):
        (waiter, relay), driver = case.relayed_driver(), case.driver()
        deploy = {"event": blocked_event(case), "dedup_key": "prod", "replace": True}
        old = driver.call("submit", **deploy)
        waiter.send("wait_job", id=old["id"])
        wait_for(lambda: any("/v1/watches/" in line for line in relay.take_requests()), "the watch")
        new = driver.call("submit", **deploy)
        assert waiter.result()["replaced_by"] == new["id"]


def test_key_joins_only_within_a_tenant_and_warns_of_other_params(each: Each):
    @each
    def _(case: Case):
        driver = case.driver()
        deploy = {
            "event": blocked_event(case),
            "dedup_key": "prod",
            "tenant": "acme",
            "params": {"n": 1},
        }
        first = driver.call("submit", **deploy)
        assert driver.call("submit", **deploy) == {**first, "deduplicated": True}
        joined = driver.call("submit", **{**deploy, "params": {"n": 2}})
        [warning] = joined["warnings"]
        assert joined["id"] == first["id"] and "params" in warning and warning in driver.log()
        other = driver.call("submit", **{**deploy, "tenant": "globex"})
        assert other == {"id": other["id"], "state": "queued"} and other["id"] != first["id"]


def test_promote_moves_a_job_to_the_front(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), event = case.relayed_driver(), blocked_event(case)
        first, second, third = (driver.call("submit", event=event)["id"] for _ in range(3))

        def positions():
            whys = (cluster.api("GET", f"/v1/jobs/{id}/why") for id in (first, second, third))
            return [why.get("position", 0) for why in whys]

        relay.lose_first_responses()
        assert driver.call("promote_job", id=third) == {"id": third, "state": "queued"}
        assert positions() == [1, 2, 0]
        driver.call("promote_job", id=second, priority=10)
        assert positions() == [2, 0, 1]
        assert cluster.job(second)["priority"] == 10

        error = driver.fails("ApiError", "promote_job", id=second, priority=5)
        assert (error["status"], error["field"]) == (400, "priority")
        cancelled = driver.call("cancel_job", id=first)
        assert driver.call("promote_job", id=first) == cancelled
