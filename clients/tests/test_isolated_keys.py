"""Keys from `fermata key create NAME --quota QUOTA --isolated`."""

from harness.scenario import Case, Each


def test_isolated_key_needs_no_options(each: Each, cluster):
    @each
    def _(case: Case):
        quota, other = case.quota(max=1, tokens=1000), case.quota()
        driver = case.isolated_driver(quota)
        permit = driver.call("permit", quota=quota, cost={"tokens": 100})
        assert cluster.job(permit["id"])["tenant"] == quota, "the key supplies its tenant"
        driver.call("leave", settle={"tokens": 40})
        driver.call("take", quota=quota, cost={"tokens": 2})
        driver.call("charge", quota=quota, cost={"tokens": 3})
        assert cluster.used(quota) == {"requests": 3, "tokens": 45}

        for field, value in (("tenant", "someone-else"), ("priority", 1)):
            error = driver.fails("ApiError", "permit", quota=quota, **{field: value})
            assert (error["status"], error["code"], error["field"]) == (403, "forbidden", field)
        assert driver.fails("ApiError", "permit", quota=other)["status"] in (403, 404)
        assert cluster.used(other) == {"requests": 0}


def test_unfinished_max_is_a_full_queue(each: Each, cluster):
    @each
    def _(case: Case):
        quota = case.quota()
        driver = case.isolated_driver(quota, "--unfinished-max", "1")
        driver.call("permit", quota=quota)
        error = driver.fails("QueueFull", "permit", quota=quota)
        assert "unfinished_max" in error["message"] and error["retry_after_s"] > 0
        driver.call("leave")
        driver.call("permit", quota=quota)
        driver.call("leave")
        assert cluster.used(quota) == {"requests": 2}
