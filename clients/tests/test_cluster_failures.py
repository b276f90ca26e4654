"""The client hides failures of the cluster and of the network, or fails closed."""

import signal
import socket
import subprocess
import time
from collections import Counter
from functools import partial
from pathlib import Path

import pytest

from harness.scenario import LONG_LEASE_S, Case, Each
from harness.wait import keep_checking, wait_for

# Leaves time for an election, and for giving up on a node that does not respond.
FAILOVER_LEASE_S = 9


@pytest.fixture
def closed_url():
    """A port of our own that refuses connections."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"https://127.0.0.1:{closed.getsockname()[1]}"


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_permits_and_waiters_survive_the_leader(each: Each, cluster, how):
    leader = cluster.leader()

    @each
    def _(case: Case):
        # The holder has to learn the other nodes from the leader.
        holder = case.driver({"FERMATA_URL": leader.url})
        waiter, taker = case.driver(), case.driver()
        quota, other, full = case.quota(max=1), case.quota(), case.full_quota()
        held = holder.call("permit", quota=quota, lease_s=FAILOVER_LEASE_S)
        waiter.send("permit", quota=quota, lease_s=FAILOVER_LEASE_S)
        taker.send("take", quota=full)
        cluster.wait_for_usage(quota, running=1, queued=1)
        cluster.wait_for_usage(full, queued=1)
        (queued,) = cluster.jobs(quota, "queued")

        case.once_for_all(lambda: cluster.fail_leader(how))
        leases_end = time.monotonic() + FAILOVER_LEASE_S + 1
        holder.call("take", quota=other)
        assert cluster.used(other) == {"requests": 1}
        assert cluster.usage(full)["queued"] == 1
        cluster.api("DELETE", f"/v1/windows/cap:{full}")

        def check():
            assert holder.call("lost") == {"lost": False}
            assert cluster.job(held["id"])["state"] == "active"
            assert cluster.job(queued["id"])["state"] == "queued"

        keep_checking(check, leases_end - time.monotonic())
        holder.call("leave")
        granted = waiter.result()
        assert granted["id"] == queued["id"]
        assert granted["fencing_token"]["index"] > held["fencing_token"]["index"]
        waiter.call("leave")
        taker.result()
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert (cluster.used(quota), cluster.used(full)) == ({"requests": 2}, {"requests": 1})


def test_request_with_a_lost_response_takes_effect_once(each: Each, cluster):
    @each
    def _(case: Case):
        driver, relay = case.relayed_driver()
        quota = case.quota(max=1, tokens=1000)
        relay.lose_first_responses()
        held = driver.call("permit", quota=quota, cost={"tokens": 500})["id"]
        driver.call("leave", settle={"tokens": 100})
        assert cluster.job(held)["state"] == "complete"
        driver.call("take", quota=quota, cost={"tokens": 20})
        assert driver.call("try_take", quota=quota, cost={"tokens": 3})["ok"]
        driver.call("charge", quota=quota, cost={"tokens": 4000})
        assert cluster.used(quota) == {"requests": 4, "tokens": 4123}

        event, full = case.name(), case.full_quota()
        cluster.api("PUT", f"/v1/events/{event}", {"quota": full})
        id = driver.call("submit", event=event)["id"]
        assert [job["id"] for job in cluster.jobs(full, "queued")] == [id]
        assert driver.call("cancel_job", id=id)["state"] == "aborted"
        paths = ["jobs", f"jobs/{held}/completed", *[f"quotas/{quota}/take"] * 2]
        paths += [f"quotas/{quota}/charge", "jobs", f"jobs/{id}/cancel"]
        assert not Counter(f"POST /v1/{path}" for path in paths) - Counter(relay.lost)


def test_lost_report_of_a_watch_is_recovered(each: Each, cluster):
    @each
    def _(case: Case):
        driver, relay = case.relayed_driver()
        relay.lose_first_responses()
        # With a long lease, no renewal tells the permit of its start.
        for op, lease in (("take", {}), ("use", {"lease_s": LONG_LEASE_S})):
            full = case.full_quota()
            driver.send(op, quota=full, **lease)
            (job,) = wait_for(partial(cluster.jobs, full, "queued"), "the waiter")
            wait_for(partial(relay.watches, job["id"]), "its watch")
            cluster.api("DELETE", f"/v1/windows/cap:{full}")
            driver.result()
            assert job["id"] in relay.lost
            assert cluster.used(full) == {"requests": 1}


def test_dead_url_is_skipped(each: Each, cluster, closed_url):
    follower = next(node for node in cluster.nodes.values() if node is not cluster.leader())

    @each
    def _(case: Case):
        driver, quota = case.driver({"FERMATA_URL": f"{closed_url},{follower.url}"}), case.quota()
        driver.call("permit", quota=quota)
        driver.call("leave")
        assert cluster.used(quota) == {"requests": 1}


def test_unreachable_cluster_fails_closed(each: Each, closed_url):
    @each
    def _(case: Case):
        driver = case.driver({"FERMATA_URL": closed_url}, unavailable_timeout_s=0.3)
        for op in ("permit", "take", "try_take"):
            driver.fails("Unavailable", op, quota="any")
        driver.fails("Unavailable", "submit", event="any")


def test_silent_cluster_fails_closed(each: Each):
    @each
    def _(case: Case):
        driver, relay = case.relayed_driver(unavailable_timeout_s=1)
        with relay.partitioned():
            driver.fails("Unavailable", "permit", quota="any", lease_s=3)


def test_fail_open_proceeds_with_a_warning(each: Each, closed_url):
    @each
    def _(case: Case):
        driver = case.driver({"FERMATA_URL": closed_url}, unavailable_timeout_s=0.3, fail_open=True)
        assert driver.call("permit", quota="nightly")["fencing_token"] is None
        assert driver.call("lost") == {"lost": False}
        driver.call("leave", settle={"tokens": 1})
        assert "nightly" in driver.log()
        driver.call("take", quota="nightly")
        assert driver.call("try_take", quota="nightly")["ok"]
        driver.fails("Unavailable", "submit", event="any")


def test_untrusted_node_gets_no_request(each: Each, cluster, tmp_path):
    subprocess.run([cluster.binary, "certs", "--dir", tmp_path, "--node", "n1"], check=True)

    @each
    def _(case: Case):
        relay = case.relay()
        env = {"FERMATA_URL": relay.url, "FERMATA_CA_CERT": str(tmp_path / "ca.pem")}
        driver = case.driver(env, unavailable_timeout_s=2)
        driver.send("take", quota=case.quota())
        assert "certificate" in driver.reply()["message"].lower()
        assert relay.requests == []


def test_running_client_rereads_its_ca_file(each: Each, cluster, tmp_path):
    subprocess.run([cluster.binary, "certs", "--dir", tmp_path, "--node", "n1"], check=True)
    old, new = (tmp_path / "ca.pem").read_text(), Path(cluster.env()["FERMATA_CA_CERT"]).read_text()

    @each
    def _(case: Case):
        quota = case.quota()
        file = tmp_path / f"{quota}.pem"
        file.write_text(old)
        driver = case.driver({"FERMATA_CA_CERT": str(file)}, unavailable_timeout_s=2)
        driver.send("take", quota=quota)
        assert "certificate" in driver.reply()["message"].lower()
        file.write_text(old + new)
        assert driver.call("try_take", quota=quota)["ok"]
