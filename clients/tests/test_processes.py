"""Python workers with `processes=True`. Other modules run their scenarios in this mode too."""

import signal
import subprocess

import pytest

from harness.handlers import Event, is_alive
from harness.scenario import Case
from harness.wait import wait_for


@pytest.fixture
def case(cluster, installed):
    case = Case("processes", installed.driver_command("processes"), cluster)
    with case.cleanup:
        yield case


def test_children_are_reused_and_end_with_their_worker(case):
    event = Event(case)
    worker = event.worker(max_jobs=2)
    for job in [event.submit({"sleep_s": 0.02}) for _ in range(20)]:
        assert event.wait_for(job)["code"] == 0
    pids = {note["pid"] for note in worker.find("begin")}
    assert len(pids) <= 2 and worker.process.pid not in pids
    worker.process.terminate()
    assert worker.exit_code() == 0 and not any(map(is_alive, pids))


def test_no_descendant_outlives_a_killed_worker(case):
    event = Event(case)
    worker = event.worker()
    jobs = [event.submit({"crash": "spin"}), event.submit({"child": "orphan"})]
    pids = [worker.wait_for("begin", job)["pid"] for job in jobs]
    pids.append(worker.wait_for("child", jobs[1])["pid"])
    worker.process.kill()
    wait_for(lambda: not any(map(is_alive, pids)), "the end of the descendants")


def test_signal_to_a_child_leaves_its_job_to_the_drain(case):
    event = Event(case)
    worker = event.worker()
    job = event.running(worker)
    subprocess.run(["kill", str(worker.wait_for("begin", job)["pid"])], check=True)
    worker.process.send_signal(signal.SIGTERM)
    event.release()
    assert worker.exit_code() == 0 and case.cluster.job(job)["result"] == "succeeded"


def test_report_before_a_crash_counts(case):
    quota = case.quota(tokens=1000)
    event = Event(case, retries=3, quota=quota)
    event.worker()
    report = {"retry": False, "cost": {"tokens": 90}}
    job = event.submit({"report": report, "crash": "segfault"}, cost={"tokens": 500})
    job = event.wait_for(job)
    assert (job["attempt"], job["code"]) == (1, 128 + signal.SIGSEGV)
    assert case.cluster.used(quota)["tokens"] == 90
