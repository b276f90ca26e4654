"""Nodes that respond but cannot commit, slow disks, silent addresses and restored clusters."""

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from harness.cluster import Cluster
from harness.driver import client_environment
from harness.relay import Relay, Request, Stall
from harness.scenario import SHORT_LEASE_S, Case, Each
from harness.wait import TIMEOUT_S, keep_checking, wait_for

UNAVAILABLE_S = 2
# Below every timeout that a call could be waiting for.
PROMPT_S = 1.5
SLOW_WRITE_S = 8


@contextmanager
def within(seconds: float) -> Iterator[None]:
    began = time.monotonic()
    yield
    assert (took := time.monotonic() - began) < seconds, f"took {took:.1f} s"


@pytest.fixture
def silent_url() -> Iterator[str]:
    """A port of our own whose connections are accepted, and never read."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        yield f"https://127.0.0.1:{silent.getsockname()[1]}"


@pytest.fixture
def relay(cluster: Cluster) -> Iterator[Relay]:
    with closing(Relay(cluster)) as relay:
        yield relay
    assert not relay.unused_faults


@pytest.fixture
def restored(cluster: Cluster, tmp_path: Path) -> Iterator[Cluster]:
    restored = Cluster(cluster.binary, tmp_path)
    yield restored
    restored.stop()


def run_exec(cluster: Cluster, relay: Relay, *flags: str) -> "subprocess.CompletedProcess[str]":
    command = [cluster.binary, "exec", "--key", "relayed", "--max", "9", *flags, "--", "true"]
    env = client_environment(cluster.env() | {"FERMATA_URL": relay.url})
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)


@pytest.mark.parametrize("how", ["held", "no_leader"])
def test_calls_end_near_the_timeout_without_commits(each: Each, how: Stall) -> None:
    @each
    def _(case: Case) -> None:
        driver, relay = case.relayed_driver(unavailable_timeout_s=UNAVAILABLE_S)
        quota = case.quota()
        # Its heartbeats go on succeeding.
        driver.call("permit", quota=case.quota(), lease_s=3)
        calls = [{"op": op, "quota": quota} for op in ("try_take", "take", "charge", "use")]
        with relay.stalled(how), within(UNAVAILABLE_S + PROMPT_S):
            driver.call("spawn", calls=calls)
            assert [reply.get("error") for reply in driver.join()] == ["Unavailable"] * len(calls)


@pytest.mark.parametrize("how", ["held", "unknown_outcome"])
def test_client_fails_open_until_a_write_commits(each: Each, cluster: Cluster, how: Stall) -> None:
    @each
    def _(case: Case) -> None:
        driver, relay = case.relayed_driver(unavailable_timeout_s=UNAVAILABLE_S, fail_open=True)
        full = case.full_quota()
        driver.call("permit", quota=case.quota(), lease_s=3)

        def check() -> None:
            with within(PROMPT_S):
                assert driver.call("try_take", quota=full)["ok"]
                assert driver.call("use", quota=full)["fencing_token"] is None

        with relay.stalled(how):
            with within(UNAVAILABLE_S + PROMPT_S):
                assert driver.call("try_take", quota=full)["ok"]
            keep_checking(check, 1.5 * UNAVAILABLE_S)
            with within(PROMPT_S):
                driver.call("leave")
        wait_for(lambda: not driver.call("try_take", quota=full)["ok"], "the limit to apply again")
        assert cluster.used(full) == {"requests": 1}


def test_probe_is_rejected_only_after_a_commit(cluster: Cluster) -> None:
    """If a node rejected it from memory, clients would end an outage too early."""
    cluster.api("PUT", "/v1/quotas/probed", {"rates": [{"count": 5, "per_seconds": 3600}]})
    key = cluster.cli("key", "create", "probed", "--quota", "probed", "--isolated").stdout.strip()
    url, indexes = f"{cluster.leader().url}/v1/quotas/probed/charge", set()
    for _ in range(5):
        body, headers = {"cost": {"fermata_probe": 0}}, {"authorization": f"Bearer {key}"}
        response = cluster.http.post(url, json=body, headers=headers)
        assert response.status_code == 400
        indexes.add(response.headers["fermata-applied-index"])
    assert (len(indexes), cluster.used("probed")) == (5, {"requests": 0})


def test_slow_commits_cause_no_errors(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(), case.quota()
        driver.call("permit", quota=case.quota(), lease_s=SHORT_LEASE_S)
        relay.delay_writes(SLOW_WRITE_S)
        # Each is a batch of its own, so that the later calls find no room.
        for count in (1, 2):
            driver.call("spawn", calls=[{"op": "take", "quota": quota}])
            wait_for(lambda: cluster.used(quota)["requests"] == count, "the take")  # noqa: B023
        calls = [{"op": op, "quota": quota} for op in ("try_take", "take", "charge", "acquire")]
        # More than half of this lease is over when the response arrives.
        driver.call("spawn", calls=[*calls, {"op": "acquire", "quota": quota, "lease_s": 14}])
        assert [reply for reply in driver.join() if "error" in reply] == []
        assert driver.call("lost") == {"lost": False}
        assert (cluster.used(quota), cluster.usage(quota)["running"]) == ({"requests": 7}, 2)


def test_write_without_a_response_is_hedged(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(), case.quota()
        relay.withhold_response(f"POST /v1/quotas/{quota}/take")
        assert driver.call("try_take", quota=quota)["ok"]
        assert cluster.used(quota) == {"requests": 1}


@pytest.mark.parametrize(("denied", "takes"), [("original", 1), ("original", 8), ("copy", 8)])
def test_hedged_takes_are_charged_as_reported(
    each: Each, cluster: Cluster, denied: str, takes: int
) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(), case.full_quota()
        # Leaves some takes of a batch denied both times.
        raised = {"rates": [{"count": 6, "per_seconds": 3600}]}

        @contextmanager
        def open_room_after_denial(request: Request) -> Iterator[None]:
            def twins() -> list[Request]:
                return [other for other in list(relay.requests) if other.body == request.body]

            wait_for(lambda: len(twins()) > 1, "the copy")
            earlier = twins()[0 if denied == "original" else 1]
            if request is not earlier:
                wait_for(lambda: earlier.status, "the denial")
                cluster.api("PUT", f"/v1/quotas/{quota}", raised)
            yield

        relay.wrap_writes(open_room_after_denial)
        driver.call("spawn", calls=[{"op": "try_take", "quota": quota}] * takes)
        granted = sum(reply["ok"] for reply in driver.join())
        wait_for(lambda: all(request.status for request in relay.requests), "every response")
        assert granted == cluster.used(quota)["requests"] - 1 == min(takes, 5)


def test_slow_denial_is_no_outage(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(fail_open=True), case.full_quota()
        relay.delay_writes(3.5)
        assert not driver.call("try_take", quota=quota)["ok"]


def test_lost_denial_is_recovered(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(), case.full_quota()
        relay.withhold_response(f"POST /v1/quotas/{quota}/take")
        assert not driver.call("try_take", quota=quota)["ok"]


def test_silent_advertised_url_delays_no_call(each: Each, silent_url: str) -> None:
    @each
    def _(case: Case) -> None:
        (driver, relay), quota = case.relayed_driver(), case.quota()
        relay.advertised = silent_url
        driver.call("take", quota=quota)

        def check() -> None:
            with within(PROMPT_S):
                driver.call("use", quota=quota)

        check()
        # A failure of the proxy is no reason to try that address either.
        relay.lose_first_responses()
        keep_checking(check, 2.5)


@pytest.mark.parametrize("fail_open", [False, True])
def test_client_moves_to_a_restored_cluster(
    each: Each, cluster: Cluster, restored: Cluster, fail_open: bool
) -> None:
    @each
    def _(case: Case) -> None:
        driver, relay = case.relayed_driver(unavailable_timeout_s=4, fail_open=fail_open)
        idle = case.driver({"FERMATA_URL": relay.url}, unavailable_timeout_s=4)
        quota, full = case.quota(), case.full_quota()
        assert not idle.call("try_take", quota=full)["ok"]
        held = driver.call("permit", quota=case.quota(), lease_s=12)["id"]
        case.once_for_all(lambda: restored.restore_from(cluster))

        relay.withhold_response(f"POST /v1/quotas/{quota}/charge")
        driver.call("spawn", calls=[{"op": "charge", "quota": quota}])
        wait_for(lambda: not relay.unused_faults, "the old cluster to apply the charge")
        relay.upstream = restored.leader().url
        idle.send("try_take", quota=full)
        driver.call("try_take", quota=full)
        assert not idle.result()["ok"]
        assert driver.join()[0].get("error") == (None if fail_open else "Unavailable")
        wait_for(lambda: driver.call("lost")["lost"], "the loss of the old permit")
        wait_for(lambda: not driver.call("try_take", quota=full)["ok"], "the limit to apply")
        driver.send("leave")
        driver.reply()
        assert restored.job(held)["state"] != "complete"
        assert restored.used(quota) == {"requests": 0}


def test_exec_ignores_a_silent_url(cluster: Cluster, relay: Relay, silent_url: str) -> None:
    relay.advertised = silent_url
    with within(PROMPT_S):
        result = run_exec(cluster, relay)
    assert (result.returncode, result.stderr) == (0, "")


def test_exec_waits_for_slow_commits(cluster: Cluster, relay: Relay) -> None:
    relay.delay_writes(3.5)
    result = run_exec(cluster, relay, "--if-unreachable", "refuse")
    assert (result.returncode, result.stderr) == (0, "")


def test_exec_gives_up_without_commits(cluster: Cluster, relay: Relay) -> None:
    flags = ["--if-unreachable", "refuse", "--deadline-s", str(UNAVAILABLE_S)]
    with relay.stalled("held"), within(UNAVAILABLE_S + PROMPT_S):
        assert run_exec(cluster, relay, *flags).returncode == 69
