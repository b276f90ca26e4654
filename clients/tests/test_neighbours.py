"""What one job contains or does cannot harm the jobs beside it."""

import json
import signal

import pytest

from harness.handlers import Event, Worker, is_alive, new_key
from harness.scenario import Case, Each
from harness.wait import wait_for

WITH_PROCESSES = True
PYTHON = ("sync", "asyncio", "processes")
ID = 2**60 + 7


def submit_text(cluster, event, params):
    """Sends params that this process could not encode."""
    submitted = cluster.cli("job", "submit", event.id, "--id", event.id, "--params", params)
    assert submitted.returncode == 0, submitted.stderr
    return event.id


# Each misbehaving job's params, and a part of its error in each mode, or else in all others.
MISBEHAVIOURS = {
    "segfault": ({"crash": "segfault"}, {"processes": "killed by SIGSEGV", "": "server_lost"}),
    "kill": ({"crash": "kill"}, {"processes": "lack of memory", "": "server_lost"}),
    "exit": (
        {"crash": "exit"},
        {"processes": "exited with code 0", "typescript": "process.exit(0)", "": "server_lost"},
    ),
    "background": ({"crash": "background"}, {"typescript": "not awaited", "": "SystemExit: 3"}),
    "stream": ({"crash": "stream"}, {"typescript": "ENOENT"}),
    "spin": ({"crash": "spin"}, {"": "time_limit"}),
    "command": ({"child": "wait"}, {"": "time_limit"}),
    "blocking_command": ({"child": "block"}, {"typescript": "time_limit"}),
    "awaited_command": ({"child": "await"}, {"asyncio": "time_limit"}),
    "orphan": ({"child": "orphan"}, {"": "time_limit"}),
}


class Supervisor:
    """Restarts a worker under the same ID."""

    def __init__(self, event: Event, **options):
        env = {"FERMATA_API_KEY": new_key(event.case, "worker")}
        self._start = lambda: event.worker(env, server=event.id, **options)
        self.workers = [self._start()]

    def find(self, what, job=None):
        return [note for worker in self.workers for note in worker.find(what, job)]

    def wait_for(self, condition, what):
        def check():
            if self.workers[-1].process.poll() is not None:
                self.workers.append(self._start())
            return condition()

        return wait_for(check, what)


@pytest.mark.parametrize("name", MISBEHAVIOURS)
def test_healthy_jobs_succeed_beside_a_misbehaving_one(each: Each, cluster, name, request):
    params, errors = MISBEHAVIOURS[name]
    # The released packages do not ask for their lost jobs to be requeued.
    requeues = 0 if request.config.getoption("--released") else 2

    @each
    def _(case: Case):
        if not (error := errors.get(case.kind) or errors.get("")):
            return
        losses = requeues if error == "server_lost" else 0
        event = Event(case, retries=2 - losses or None)
        supervisor = Supervisor(event, grace=0.2)
        first = supervisor.workers[0]
        healthy = [event.running(first, sleep_s=0.5) for _ in range(3)]
        limits = [{"type": "time", "duration": 1}] if error == "time_limit" else []
        culprit = event.submit({"sleep_s": 0.1, **params}, limits=limits)

        def was_retried(job):
            return any("retry 1" in line["text"] for line in cluster.job(job)["meta"])

        def has_done_harm():
            has_exited = first.process.poll() is not None
            return has_exited or was_retried(culprit) or "within the grace period" in first.log()

        def has_ended(job):
            commands = [note["pid"] for note in supervisor.find("child", culprit)]
            assert not any(map(is_alive, commands[:-1])), "a command runs beside its retry"
            return cluster.job(job).get("ended_at")

        supervisor.wait_for(has_done_harm, "the first failure")
        event.release()
        for job in [*healthy, culprit]:
            supervisor.wait_for(lambda job=job: has_ended(job), f"the end of {job}")
        assert [cluster.job(job)["result"] for job in healthy] == ["succeeded"] * 3
        assert error in cluster.job(culprit)["error"]
        assert len(supervisor.find("begin", culprit)) == 3
        assert not any(is_alive(note["pid"]) for note in supervisor.find("child"))
        assert (error == "server_lost" and not losses) or not any(map(was_retried, healthy))
        if case.kind == "processes" or name == "background":
            assert len(supervisor.workers) == 1 and len(supervisor.find("begin")) == 6


def test_command_whose_shell_is_killed_at_a_stop_ends_before_its_job(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        jobs = [event.submit({"child": "shell"}) for _ in range(2)]
        stopped, other = (worker.wait_for("child", job)["pid"] for job in jobs)
        for job, pid in zip(jobs, (stopped, other), strict=True):
            assert is_alive(pid)
            cluster.api("POST", f"/v1/jobs/{job}/cancel")
            event.wait_for(job)
            assert not is_alive(pid)
        assert worker.process.poll() is None


def test_blocked_event_loop_takes_no_job(each: Each, cluster):
    @each
    def _(case: Case):
        if case.kind not in ("asyncio", "typescript"):
            return
        event = Event(case)
        blocking = event.submit({"block_s": 600})
        jobs = [event.submit() for _ in range(5)]
        blocked = event.worker(max_jobs=8)
        blocked.wait_for("begin", blocking)
        for job in jobs:
            event.wait_for(job, "queued")
        event.worker()
        assert [event.wait_for(job)["result"] for job in jobs] == ["succeeded"] * 5
        assert len(blocked.find("begin")) == 1


def test_jobs_that_each_block_the_event_loop_run_in_turn(each: Each, cluster):
    @each
    def _(case: Case):
        quota = case.quota()
        event = Event(case, quota=quota)
        jobs = [event.submit({"block_s": 0.8}) for _ in range(4)]
        event.worker()
        assert [event.wait_for(job)["result"] for job in jobs] == ["succeeded"] * 4
        assert cluster.used(quota) == {"requests": 4}


def test_exit_outside_any_job_counts_as_a_loss(cluster, installed):
    case = Case("typescript", installed.driver_command("typescript"), cluster)
    with case.cleanup:
        event = Event(case)
        job = event.submit({"until": "/never"})
        # A drain's jobs would be requeued more often.
        for _ in range(3):
            worker = event.worker()
            worker.wait_for("begin", job)
            worker.process.send_signal(signal.SIGUSR2)
            worker.exit_code()
        assert event.wait_for(job)["reason"] == "server_lost"


def test_end_of_the_asyncio_loop_requeues_its_jobs(cluster, installed):
    case = Case("asyncio", installed.driver_command("asyncio"), cluster)
    with case.cleanup:
        event = Event(case)
        worker = event.worker()
        job = event.running(worker)
        event.submit({"crash": "callback"})
        assert worker.exit_code() == 3 and cluster.job(job)["state"] == "queued"


def test_large_integer_arrives_intact(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        job = event.submit({"echo": ID})
        assert worker.wait_for("echo", job)["text"] == str(ID)


def test_params_beyond_a_parsers_limits_affect_no_other_job(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        healthy = event.running(worker)
        digits = "7" * 5000
        job = submit_text(cluster, event, f'{{"echo": {digits}, "text": "\\ud800", "x": 1e999}}')
        assert worker.wait_for("echo", job)["text"] == digits
        event.release()
        assert event.wait_for(healthy)["result"] == "succeeded"


@pytest.mark.parametrize("report", [{"cost": {"\ud800": 1}}, {"throttled": 1, "window": "\ud800"}])
def test_report_that_cannot_be_encoded_fails_only_its_job(each: Each, cluster, report):
    @each
    def _(case: Case):
        event = Event(case)
        worker = event.worker()
        healthy = event.running(worker)
        job = submit_text(cluster, event, json.dumps({"report": report}))
        assert "lone surrogate" in event.wait_for(job)["error"]
        event.release()
        assert event.wait_for(healthy)["result"] == "succeeded"


def test_error_names_the_innermost_cause(each: Each, cluster):
    @each
    def _(case: Case):
        event = Event(case)
        event.worker()
        job = event.wait_for(event.submit({"raise": "sync failed", "cause": "\n  disk full"}))
        assert job["error"] == "WorkError: sync failed, caused by WorkError: disk full"


@pytest.mark.parametrize(("how", "code"), [("exit", 3), ("raise", 1), ("return", 0)])
def test_forked_child_ends_as_outside_a_worker(each: Each, cluster, how, code):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        event = Event(case)
        jobs = [event.submit({"fork": how}) for _ in range(4)]
        worker = event.worker()
        for job in jobs:
            assert event.wait_for(job)["result"] == "succeeded"
            assert worker.wait_for("forked", job)["code"] == code
            assert len(worker.find("begin", job)) == len(worker.find("atexit", job)) == 1


def test_signal_drains_every_worker_of_a_process(each: Each, cluster):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        events = [Event(case), Event(case)]
        worker = Worker(case, {}, {"events": [event.id for event in events], "worker_each": True})
        jobs = [event.running(worker) for event in events]
        worker.process.send_signal(signal.SIGTERM)
        for event in events:
            event.release()
        assert worker.exit_code() == 0
        assert [cluster.job(job)["result"] for job in jobs] == ["succeeded"] * 2


def test_job_after_a_lost_django_connection_gets_a_new_one(each: Each, cluster, tmp_path):
    @each
    def _(case: Case):
        if case.kind not in PYTHON:
            return
        event = Event(case)
        database = str(tmp_path / f"{case.kind}.db")
        event.worker(max_jobs=1, django=database)
        results = [event.wait_for(event.submit({"query": how}))["result"] for how in ("lose", "ok")]
        assert results == ["failed", "succeeded"]
