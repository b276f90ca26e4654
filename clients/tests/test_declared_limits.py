"""Code changes only the limits that it names, and a lower number takes effect."""

from harness.scenario import Case, Each
from harness.wait import wait_for

BUDGET = {"unit": "tokens", "count": 1000, "period": "month"}


def admin_driver(case: Case):
    return case.driver(case.cluster.env())


def granted(driver, quota: str, count: int, **options) -> int:
    return sum(driver.call("try_take", quota=quota, **options)["ok"] for _ in range(count))


def counts(case: Case, quota: str) -> dict[str, int]:
    rates = case.cluster.api("GET", f"/v1/quotas/{quota}")["rates"]
    return {rate["unit"]: rate["count"] for rate in rates}


def edit(case: Case, quota: str, *flags: str) -> None:
    case.cluster.cli("quota", "set", quota, *flags).check_returncode()


def test_lower_number_applies_once_and_a_higher_one_warns(each: Each):
    @each
    def _(case: Case):
        quota = case.name()

        def restart(rate: str):
            driver = admin_driver(case)
            driver.call("declare", quota=quota, rate=rate)
            return driver

        restart("1000/1h").call("charge", quota=quota, cost={"requests": 0})
        assert granted(restart("5/1h"), quota, 20) == 5
        edit(case, quota, "--rate", "8/1h")
        assert granted(restart("5/1h"), quota, 20) == 3
        raiser = restart("2000/1h")
        assert granted(raiser, quota, 2) == 0
        assert raiser.log().count(quota) and counts(case, quota) == {"requests": 8}


def test_key_that_may_not_lower_a_limit_fails_until_it_is_lowered(each: Each):
    @each
    def _(case: Case):
        quota, admin, driver = case.name(), admin_driver(case), case.driver()
        admin.call("define", quota=quota, rate="1000/1h")
        driver.call("declare", quota=quota, rate="1000/1h")
        driver.call("take", quota=quota)
        driver.call("declare", quota=quota, rate="5/1h")
        for op in ("use", "take", "try_take"):
            error = driver.fails("ApiError", op, quota=quota)
            assert error["status"] == 403 and "requests/1h" in error["message"]
        edit(case, quota, "--rate", "5/1h")

        def is_accepted() -> bool:
            driver.send("take", quota=quota)
            return "error" not in driver.reply()

        wait_for(is_accepted, "the next declaration")


def test_key_of_a_child_can_use_code_that_declares_its_parent(each: Each):
    @each
    def _(case: Case):
        org, child = case.name(), case.name()

        def use(driver) -> None:
            driver.call("declare", quota=org, rate="100/1h")
            driver.call("declare", quota=child, parents=org)
            driver.call("take", quota=child)

        use(admin_driver(case))
        use(case.isolated_driver(child))


def test_definition_keeps_an_admins_budget(each: Each):
    @each
    def _(case: Case):
        quota, admin = case.name(), admin_driver(case)
        admin.call("define", quota=quota, rate=["10/1h", "rows=5/1h"])
        edit(case, quota, "--rate", "tokens=1000/month")
        admin.call("define", quota=quota, rate="20/1h")
        assert counts(case, quota) == {"requests": 20, "tokens": 1000}


def test_plan_follows_the_ordinary_limits_that_it_does_not_lift(each: Each, cluster):
    @each
    def _(case: Case):
        quota, admin = case.name(), admin_driver(case)
        cluster.api("PUT", f"/v1/quotas/{quota}", {"per_tenant": {"max": 2, "rates": [BUDGET]}})
        plans = {
            "gold": {"max": 10},
            "open": {"max": "none", "rate": ["tokens=none/month", "none/1m"]},
        }
        admin.call("define", quota=quota, plans=plans)
        for plan, expected in (("gold", 1), ("open", 20)):
            admin.call("assign", quota=quota, tenant=plan, plan=plan)
            assert granted(admin, quota, 20, tenant=plan, cost={"tokens": 1000}) == expected


def test_ending_a_plan_keeps_the_billing_day(each: Each):
    @each
    def _(case: Case):
        admin, acme = admin_driver(case), {"quota": case.name(), "tenant": "acme"}
        admin.call("define", quota=acme["quota"], plans={"gold": {"rate": "9/month"}})

        def assignment():
            status = admin.call("tenant", **acme)
            return status.get("plan"), status.get("starts_on")

        admin.call("assign", **acme)
        admin.call("assignment", **acme, starts_on=17)
        admin.call("assign", **acme, plan="gold")
        assert assignment() == ("gold", 17)
        admin.call("assign", **acme)
        assert assignment() == (None, 17)
        admin.call("assignment", **acme)
        assert assignment() == (None, None)
