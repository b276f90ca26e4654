"""Concurrent calls of one client share requests and connections, but nothing else."""

import signal

from harness.driver import Driver
from harness.scenario import LONG_LEASE_S, Case, Each
from harness.wait import keep_checking, wait_for

SOCKETS_MAX = 12
# Each waiter of the synchronous client is a thread.
THREADS_MAX = 200
# A process puts the first waiter of this many tenants in the cluster.
TENANTS_MAX = 5000
# Leaves a debug build time to renew all waiters.
CROWD_LEASE_S = 8


def test_calls_share_requests_and_keep_their_own_results(each: Each, cluster):
    @each
    def _(case: Case):
        quota, full, other = case.quota(tokens=1000), case.full_quota(), case.quota()
        event, relay, rounds = case.name(), case.relay(), range(1, 11)
        cluster.api("PUT", f"/v1/events/{event}", {"quota": full})
        key = case.key(capacity_keys=[quota, full], events=[event])
        driver = case.driver({"FERMATA_URL": relay.url, "FERMATA_API_KEY": key})
        calls = [
            call
            for n in rounds
            for call in (
                {"op": "take", "quota": quota, "cost": {"tokens": n}},
                {"op": "take", "quota": quota, "cost": {f"unit{n}": 1}},
                {"op": "try_take", "quota": full},
                {"op": "take", "quota": other},
                {"op": "submit", "event": event, "id": f"{event}-{n}"},
                {"op": "use", "quota": quota, "cost": {"tokens": 10 * n}},
            )
        ]
        with relay.paused():
            driver.call("spawn", calls=[*calls, {"op": "take", "quota": quota, "tenant": "\ud800"}])
            wait_for(lambda: relay.requests, "the first request")
        results = iter(driver.join())
        for n in rounds:
            taken, invalid, denied, forbidden, job, permit = (next(results) for _ in range(6))
            assert taken == {}
            assert invalid["status"] == 400 and f"unit{n}" in invalid["message"]
            assert not denied["ok"] and denied["retry_after_s"] > 3000
            assert (forbidden["status"], forbidden["code"]) == (403, "forbidden")
            assert job == {"id": f"{event}-{n}", "state": "queued"}
            stored = cluster.job(permit["id"])
            assert (stored["state"], [*stored["cost"].values()]) == ("complete", [10 * n])
            assert permit["fencing_token"] == stored["start_index"]
        assert "error" in next(results), "a lone surrogate is not text"
        assert cluster.used(quota) == {"requests": 20, "tokens": 11 * sum(rounds)}
        assert len(relay.requests) <= len(calls) / 2


def test_equal_takes_get_what_fits_despite_lost_responses(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.quota(tokens=10)
        relay.lose_first_responses()
        driver.call("spawn", calls=[{"op": "try_take", "quota": quota, "cost": {"tokens": 3}}] * 8)
        denied = [result for result in driver.join() if not result["ok"]]
        assert len(denied) == 5 and all(result["retry_after_s"] > 3000 for result in denied)
        assert cluster.used(quota) == {"requests": 3, "tokens": 9}


def test_different_takes_count_once_despite_lost_responses(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), quota = case.relayed_driver(), case.quota(tokens=100)
        take = {"op": "try_take", "quota": quota}
        # The response tells the client that the cluster accepts lists.
        driver.call("try_take", quota=quota, cost={"tokens": 50})
        relay.lose_first_responses()
        costs = [1, 60, 2, 3, 70, 4, 5, 6]
        driver.call(
            "spawn", calls=[take | {"tenant": f"t{n}", "cost": {"tokens": n}} for n in costs]
        )
        assert [result["ok"] for result in driver.join()] == [cost < 50 for cost in costs]
        assert cluster.used(quota) == {"requests": 7, "tokens": 71}


def test_waiting_or_cancelled_call_delays_no_other(each: Each, cluster):
    @each
    def _(case: Case):
        (driver, relay), free, full = case.relayed_driver(), case.quota(), case.full_quota()
        waits = [{"op": "take", "quota": full}, {"op": "use", "quota": full, "tenant": "a"}]
        driver.call("spawn", calls=waits * 4)
        cluster.wait_for_usage(full, queued=8)
        driver.call("take", quota=free)
        driver.fails("QuotaTimeout", "take", quota=full, timeout_s=0.2)
        driver.send("permit", quota=full, lease_s=LONG_LEASE_S)
        cluster.wait_for_usage(full, queued=9)
        driver.cancel()
        cluster.wait_for_usage(full, queued=8)
        driver.call("use", quota=free)
        assert driver.call("results")["results"] == [None] * 8
        cluster.api("PUT", f"/v1/quotas/{full}", {"rates": [{"count": 99, "per_seconds": 3600}]})
        assert not [result for result in driver.join() if "error" in result]
        assert cluster.used(full) == {"requests": 9}

        if case.kind == "sync":
            return
        shared = case.quota()
        use = {"op": "use", "quota": shared, "lease_s": LONG_LEASE_S}
        with relay.paused():
            relay.take_requests()
            driver.call("spawn", calls=[use] * 4)
            wait_for(lambda: relay.routes().count("POST /v1/jobs") == 4, "the submissions")
            driver.call("abort", calls=[1, 2])
        errors = [result.get("error") for result in driver.join()]
        assert errors == [None, "Cancelled", "Cancelled", None]
        cluster.wait_for_usage(shared, running=0, queued=0)
        # A withdrawal may submit a placeholder, which has no limits.
        bodies = [call.body for request in relay.requests for call in request.calls]
        submissions = [body for body in bodies if shared in body and '"limits"' in body]
        assert len(submissions) == 4, "the shared request was sent again"


def test_many_waiters_share_a_few_sockets(each: Each, cluster, pytestconfig):
    @each
    def _(case: Case):
        count = pytestconfig.getoption("--waiters")
        count = min(count, THREADS_MAX if case.kind == "sync" else TENANTS_MAX)
        driver, quota = case.driver(), case.quota(max=1, queue=count, requests=count + 1)
        holder = {"id": case.name(), "quota": quota, "executor": "caller", "confirm": True}
        cluster.api("POST", "/v1/jobs", {**holder, "lease_s": LONG_LEASE_S})
        use = {"op": "use", "quota": quota, "lease_s": CROWD_LEASE_S}
        driver.call("spawn", calls=[{**use, "tenant": f"t{n}"} for n in range(count)])

        def has_queued(waiters: int) -> bool:
            assert driver.sockets() <= SOCKETS_MAX
            return cluster.usage(quota)["queued"] == waiters

        def check():
            assert has_queued(count)

        wait_for(lambda: has_queued(count), "all waiters")
        keep_checking(check, CROWD_LEASE_S + 1)
        assert cluster.jobs(quota, "aborted") == []

        withdrawn = range(0 if case.kind == "sync" else count)[::2]
        driver.call("abort", calls=list(withdrawn))
        wait_for(lambda: has_queued(count - len(withdrawn)), "the withdrawals")
        rates = cluster.api("GET", f"/v1/quotas/{quota}")["rates"]
        cluster.api("PUT", f"/v1/quotas/{quota}", {"max": 100, "queue": count, "rates": rates})
        wait_for(lambda: has_queued(0), "the grants")
        errors = [result.get("error") for result in driver.join()]
        assert errors == ["Cancelled" if n in withdrawn else None for n in range(count)]
        assert cluster.usage(quota)["running"] == 1
        assert cluster.used(quota) == {"requests": 1 + count - len(withdrawn)}


def test_each_call_counts_once_when_the_leader_is_killed(each: Each, cluster):
    def counts(quota: str, full: str) -> list[int]:
        return [cluster.used(quota)["requests"], cluster.usage(full)["queued"]]

    def wait_for_progress(driver: Driver, quota: str, full: str) -> None:
        before = counts(quota, full)

        def has_grown():
            assert not any(driver.call("results")["results"]), "a call failed"
            return all(
                now >= then + 50 for now, then in zip(counts(quota, full), before, strict=True)
            )

        wait_for(has_grown, "more calls")

    @each
    def _(case: Case):
        driver, event = case.driver(), case.name()
        quota, full = case.quota(requests=10**6), case.full_quota(queue=10**6)
        cluster.api("PUT", f"/v1/events/{event}", {"quota": full})
        take, try_take = ({"op": op, "quota": quota} for op in ("take", "try_take"))
        calls = [take, try_take] * 4 + [{"op": "submit", "event": event}] * 8
        driver.call("spawn", calls=[{"op": "repeat", "call": call} for call in calls])
        wait_for_progress(driver, quota, full)
        case.once_for_all(lambda: cluster.fail_leader(signal.SIGKILL))
        wait_for_progress(driver, quota, full)
        driver.call("stop")
        results = driver.join()
        assert not [result for result in results if "error" in result]
        done = [result["count"] for result in results]
        assert counts(quota, full) == [sum(done[:8]), sum(done[8:])]
