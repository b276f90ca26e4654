"""A worker whose jobs are short holds further ones."""

import signal
from collections import Counter
from itertools import accumulate
from typing import Any

from harness.cluster import Cluster
from harness.handlers import Event, Worker, new_key
from harness.scenario import Case, Each
from harness.wait import wait_for
from test_handlers import audit
from test_next_jobs import has_note

WITH_PROCESSES = True


def submit_all(event: Event, params: list[dict[str, Any]]) -> list[str]:
    jobs = [{"id": event.case.name(), "event": event.id, "params": it} for it in params]
    requests = [{"path": "/v1/jobs", "body": job} for job in jobs]
    event.case.cluster.api("POST", "/v1/batch", {"requests": requests})
    return [str(job["id"]) for job in jobs]


def begun(*workers: Worker) -> list[tuple[str, int]]:
    return [(note["begin"], note["attempt"]) for it in workers for note in it.find("begin")]


def most_at_once(worker: Worker) -> int:
    worker.find("begin")
    return max(accumulate(("begin" in note) - ("end" in note) for note in worker.notes))


def test_slow_job_hides_no_backlog_from_another_worker(each: Each, cluster: Cluster) -> None:
    @each
    def _(case: Case) -> None:
        event = Event(case)
        worker = event.worker(max_jobs=1)
        # On a busy machine an empty job may not count as short.
        for number in range(20):
            gate = event.gate.with_name(f"slow-{number}")
            *_, slow, behind = submit_all(event, [{}] * 30 + [{"until": str(gate)}, {}])
            worker.wait_for("begin", slow)
            if has_note(event.wait_for(behind, "queued"), "did not begin it in time"):
                break
            gate.touch()
            event.wait_for(behind)
        other = event.worker()
        ended = event.wait_for(behind)
        assert has_note(ended, "did not begin it in time") and ended["result"] == "succeeded"
        assert other.wait_for("begin", behind) and not worker.find("begin", behind)
        assert cluster.job(slow)["state"] == "active" and most_at_once(worker) == 1


def test_job_behind_a_blocked_event_loop_does_not_fail_at_its_time_limit(each: Each) -> None:
    @each
    def _(case: Case) -> None:
        if case.kind not in ("asyncio", "typescript"):
            return
        blocking = Event(case)
        timed = Event(case, retries=9, limits=[{"type": "time", "duration": 1}])
        # These make the worker begin several jobs at a time.
        submit_all(timed, [{}] * 100)
        blocking.submit({"block_s": 2})
        behind = submit_all(timed, [{}] * 10)
        worker = timed.worker(events=[blocking.id, timed.id])
        for job in map(timed.wait_for, behind):
            assert job["result"] == "succeeded"
            # On a busy machine, a job that has begun may need a retry.
            retries = sum(line["text"].startswith("retry") for line in job["meta"])
            wait_for(lambda id=job["id"], n=retries: len(worker.find("begin", id)) > n, "a run")


def test_audit_passes_with_a_leader_and_a_worker_killed(each: Each, cluster: Cluster) -> None:
    def replace_leader() -> None:
        with cluster.repaired_afterwards():
            cluster.fail_leader(signal.SIGKILL)

    @each
    def _(case: Case) -> None:
        event, per_share = Event(case), 120
        # Each share waits for a file, so that the faults find a backlog.
        gates = [event.gate.with_name(f"share-{number}") for number in range(3)]
        shares = [submit_all(event, [{"until": str(gate)}] * per_share) for gate in gates]
        env = {"FERMATA_API_KEY": new_key(case, "worker")}
        killed = event.worker(env, server=event.id, max_jobs=2)
        workers = [killed, event.worker(max_jobs=2)]

        def release(number: int) -> None:
            case.once_for_all(lambda: None)
            gates[number].touch()
            wait_for(lambda: len(begun(*workers)) >= number * per_share + 60, "some jobs to run")

        release(0)
        case.once_for_all(replace_leader)
        release(1)
        killed.kill()
        workers.append(event.worker(env, server=event.id, max_jobs=2))
        release(2)
        ended = {job: event.wait_for(job) for share in shares for job in share}
        assert {job["result"] for job in ended.values()} == {"succeeded"}
        assert any(has_note(job, "given to its worker ahead") for job in ended.values())
        wait_for(lambda: {job for job, _ in begun(*workers)} == set(ended), "the last notes")
        assert max(Counter(begun(*workers)).values()) == 1
        assert max(Counter(job for job, _ in begun(*workers[1:])).values()) == 1
        assert max(most_at_once(worker) for worker in workers) == 2
        # The cluster shows only a job's last start.
        last = {job: it["attempt"] for job, it in ended.items()}
        killed.notes = [
            it for it in killed.notes if it["attempt"] == last[it.get("begin") or it["end"]]
        ]
        audit(f"event:{event.id}", len(ended), workers, ended)
