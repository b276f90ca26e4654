"""A worker's completion takes its next job, confirmed in the same commit."""

import json
import signal
from collections import Counter
from typing import Any

import pytest

from harness.cluster import Cluster
from harness.handlers import Event
from harness.relay import Request
from harness.scenario import Case, Each
from harness.wait import wait_for
from test_handlers import audit

WITH_PROCESSES = True


def confirmed_offers(request: Request) -> list[str]:
    offers = (request.response or {}).get("launches", [])
    return [offer["job"] for offer in offers if offer.get("confirmed")]


def has_note(job: Any, text: str) -> bool:
    return any(text in line["text"] for line in job["meta"])


def was_taken_next(job: Any) -> bool:
    return has_note(job, "confirmed as its worker's next job")


def test_backlog_needs_no_confirmations(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event, relay = Event(case), case.relay()
        worker = event.worker({"FERMATA_URL": relay.url}, max_jobs=1)
        first = event.running(worker, settle=True)
        waiting = event.submit()
        event.release()
        assert was_taken_next(event.wait_for(waiting))
        polls = [json.loads(it.body) for it in relay.requests if it.path.endswith("/poll")]
        assert {it["job"] for poll in polls for it in poll.get("started", [])} == {first}


def test_lost_responses_run_each_job_of_a_backlog_once(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        quota, per_backlog, lost_min = case.quota(), 30, 3
        event, relay, deliveries = Event(case, quota=quota), case.relay(), Counter[str]()

        def is_first_delivery(request: Request) -> bool:
            offers = confirmed_offers(request)
            deliveries.update(offers)
            return any(deliveries[job] == 1 for job in offers)

        relay.lose_responses(is_first_delivery)
        worker, jobs = event.worker({"FERMATA_URL": relay.url}), list[str]()
        # A worker asks for no next job while it probes its event loop or has offers to confirm.
        while len(deliveries) < lost_min:
            assert len(jobs) < 10 * per_backlog, "too few offers came confirmed"
            gate = event.gate.with_name(f"backlog-{len(jobs)}")
            jobs += [event.submit({"until": str(gate), "settle": True}) for _ in range(per_backlog)]
            full = len(jobs) - per_backlog + 4
            wait_for(lambda full=full: len(worker.find("begin")) == full, "a full worker")
            gate.touch()
            ended = [event.wait_for(job) for job in jobs]
        assert {(job["result"], job["attempt"]) for job in ended} == {("succeeded", 1)}
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert sorted(note["begin"] for note in worker.find("begin")) == sorted(jobs)
        assert cluster.used(quota) == {"requests": len(jobs)} and min(deliveries.values()) > 1


@pytest.mark.parametrize("has_other_job", [False, True], ids=["leaving", "draining"])
def test_drain_after_a_lost_response_refunds_the_attempt(
    each: Each, cluster: Cluster, has_other_job: bool
) -> None:
    @each
    def _(case: Case) -> None:
        quota, begun = case.quota(), 1 + has_other_job
        event, other, relay = Event(case, retries=0, quota=quota), Event(case), case.relay()
        worker = event.worker({"FERMATA_URL": relay.url}, max_jobs=begun)
        event.running(worker, settle=True)
        if has_other_job:
            event.running(worker, until=str(other.gate), settle=True)
        job = event.submit()
        relay.lose_responses(lambda request: job in confirmed_offers(request))
        event.release()
        assert was_taken_next(event.wait_for(job, "active"))
        wait_for(lambda: not relay.unused_faults, "a lost response")

        worker.process.terminate()
        event.wait_for(job, "queued")
        assert cluster.used(quota) == {"requests": begun}
        other.release()
        assert worker.exit_code() == 0 and not worker.find("begin", job)
        event.worker()
        ended = event.wait_for(job)
        assert ended["result"] == "succeeded" and not has_note(ended, "retry 1")
        assert cluster.used(quota) == {"requests": begun + 1}


def test_audit_passes_with_leaders_killed_under_a_backlog(each: Each, cluster: Cluster) -> None:
    def replace_leader() -> None:
        with cluster.repaired_afterwards():
            cluster.fail_leader(signal.SIGKILL)

    @each
    def _(case: Case) -> None:
        quota, per_leader = case.quota(max=5, queue=300), 100
        event = Event(case, quota=quota)
        # Each leader's share of the backlog waits for a file, so that no worker can run ahead.
        gates = [event.gate.with_name(f"leader-{number}") for number in range(3)]
        shares = [
            [event.submit({"block_s": 0.02, "until": str(gate)}) for _ in range(per_leader)]
            for gate in gates
        ]
        workers = [event.worker(), event.worker()]

        def begun() -> int:
            return sum(len(worker.find("begin")) for worker in workers)

        for number, gate in enumerate(gates):
            case.once_for_all(lambda: None)
            gate.touch()
            if gate != gates[-1]:
                wait_for(lambda done=number * per_leader: begun() >= done + 15, "some jobs to run")
                case.once_for_all(replace_leader)
        ended = {job: event.wait_for(job) for share in shares for job in share}
        assert {job["code"] for job in ended.values()} == {0} and begun() == len(ended)
        assert cluster.used(quota) == {"requests": len(ended)}
        assert all(any(was_taken_next(ended[job]) for job in share) for share in shares)
        audit(f"cap:{quota}", 5, workers, ended)
