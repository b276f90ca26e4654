"""The current packages on a current node that is held on the previous release's format."""

import pytest

from harness.cluster import Cluster, find_binary
from harness.handlers import Event
from harness.installed import CLIENTS
from harness.scenario import Case, Each
from harness.spending import Journal, ledger
from harness.wait import wait_for
from test_children import App

# A new cluster starts on the newest format, so the node is restored from the release's backup.
BACKUP = CLIENTS.parent / "crates/replica/tests/fixtures/backups/0.8.0.backup"
FORMAT = 8


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(str(find_binary()), tmp_path_factory.mktemp("held"))
    try:
        cluster.start_held(BACKUP)
        yield cluster
        assert cluster.api("GET", "/v1/cluster/format")["format"] == FORMAT
    finally:
        cluster.stop()


def test_declared_quota_grants_takes_permits_and_charges(each: Each, cluster):
    @each
    def _(case: Case):
        admin, quota = case.driver(cluster.env()), case.name()
        admin.call("declare", quota=quota, rate=["100/1h", "tokens=1000/1h"])
        admin.call("take", quota=quota, cost={"tokens": 1})
        assert admin.call("try_take", quota=quota, cost={"tokens": 2})["ok"]
        admin.call("permit", quota=quota, cost={"tokens": 500})
        admin.call("use", quota=quota, cost={"tokens": 4})
        admin.call("leave", settle={"tokens": 8})
        admin.call("charge", quota=quota, cost={"tokens": 16})
        assert cluster.used(quota)["tokens"] == 31

        admin.call("declare", quota=quota, rate="tokens=31/1h")
        assert not admin.call("try_take", quota=quota, cost={"tokens": 1})["ok"]


def test_permit_and_take_wait_for_their_turn(each: Each, cluster):
    @each
    def _(case: Case):
        holder, waiter, quota = case.driver(), case.driver(), case.quota(max=1)
        holder.call("permit", quota=quota)
        waiter.send("use", quota=quota)
        cluster.wait_for_usage(quota, queued=1)
        holder.call("leave")
        assert cluster.job(waiter.result()["id"])["result"] == "succeeded"

        full = case.full_quota()
        waiter.send("take", quota=full)
        cluster.wait_for_usage(full, queued=1)
        case.driver(cluster.env()).call("define", quota=full, rate="2/1h", queue=100)
        waiter.result()
        assert cluster.used(full) == {"requests": 2}


def test_defined_quota_limits_tenants_by_their_plans(each: Each, cluster):
    @each
    def _(case: Case):
        admin, acme = case.driver(cluster.env()), {"quota": case.name(), "tenant": "acme"}
        plans = {"free": {"max": "none", "rate": "1/month"}}
        admin.call("define", quota=acme["quota"], rate="100/1h", plans=plans)
        admin.call("assign", **acme, plan="free")
        assert [admin.call("try_take", **acme)["ok"] for _ in range(2)] == [True, False]
        assert admin.call("tenant", **acme)["plan"] == "free"
        admin.call("assign", **acme)
        assert admin.call("try_take", **acme)["ok"]


def test_handler_runs_a_submitted_job_and_drains(each: Each):
    @each
    def _(case: Case):
        driver, event = case.driver(), Event(case, limits=[{"type": "queue", "amount": 10}])
        job = driver.call("submit", event=event.id, id=case.name(), params={})["id"]
        worker = event.worker()
        assert driver.call("wait_job", id=job)["result"] == "succeeded"
        worker.process.terminate()
        assert worker.exit_code() == 0


def test_work_in_a_handler_has_its_jobs_tenant(each: Each, cluster):
    @each
    def _(case: Case):
        journal, quota = Journal(case), case.quota(tokens=1000)
        event = Event(case, quota=quota)
        journal.worker(event)
        steps = [journal.step(way, quota, 10) for way in ("permit", "take", "try_take", "charge")]
        steps.append(journal.step("permit", quota, 5, tenant=None))
        job = event.submit({"steps": steps}, tenant="acme", cost={"tokens": 0})
        assert event.wait_for(job)["result"] == "succeeded"
        wait_for(lambda: ledger(case, quota) == {"acme": 40, None: 5}, "the tenant's bill")


def test_handler_returns_a_value_and_spawns(each: Each):
    @each
    def _(case: Case):
        app = App(case, "act")
        app.worker()
        act = app.events["act"]
        job = act.wait_for(act.submit({"value": 1, "spawn": [app.child()]}))
        assert (job["result"], job["value"]) == ("succeeded", 1)
        assert job["child_counts"]["succeeded"] == 1


def test_status_names_the_holding_node(cluster):
    result = cluster.cli("cluster", "status")
    assert result.returncode == 0, result.stderr
    assert "--hold-format" in result.stdout + result.stderr
