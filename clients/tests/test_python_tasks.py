"""Declared tasks in Python: under the type checkers, in unit tests, and deployed on a cluster.

drivers/tasks has the programs.
"""

import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from harness.cluster import find_binary
from harness.driver import client_environment
from harness.wait import TIMEOUT_S, wait_for


@pytest.mark.parametrize(
    "checker", [["mypy", "--strict", "--python-executable"], ["pyright", "--pythonpath"]]
)
def test_type_checker_rejects_only_the_mistakes(installed, checker):
    file = installed.directory / "tasks/typed.py"
    command = [sys.executable, "-m", *checker, installed.python, file.name]
    # Otherwise pyright's launcher asks the registry for a newer version.
    env = os.environ | {"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"}
    result = subprocess.run(command, cwd=file.parent, env=env, capture_output=True, text=True)
    lines = enumerate(file.read_text().splitlines(), 1)
    expected = {number for number, line in lines if line.endswith("# error")}
    found = re.findall(r"typed\.py:(\d+)(?::\d+ -|:) error", result.stdout)
    assert set(map(int, found)) == expected, result.stdout + result.stderr


def test_unit_tests_of_an_application(installed):
    options = ["-q", "-W", "error", "-p", "no:langsmith_plugin", "-o", "fermata_node=on"]
    result = subprocess.run(
        [installed.python, "-m", "pytest", *options, "suite.py"],
        cwd=installed.directory / "tasks",
        env=client_environment({"FERMATA_BIN": str(find_binary())}),
        capture_output=True,
        text=True,
        timeout=5 * TIMEOUT_S,
    )
    assert result.returncode == 0, result.stdout + result.stderr


class App:
    """Runs the commands of deployed.py, whose task `query` gets the options."""

    def __init__(self, installed, cluster, directory, cleanup):
        self.installed, self.cluster, self.directory = installed, cluster, directory
        self.cleanup, self.prefix = cleanup, secrets.token_hex(4)
        self.event = f"{self.prefix}.query"

    def start(self, *arguments, role="admin", program="deployed.py", **options):
        variables = {"PREFIX": self.prefix, "OPTIONS": json.dumps(options)}
        process = subprocess.Popen(
            [self.installed.python, self.installed.directory / "tasks" / program, *arguments],
            cwd=self.directory,
            env=client_environment(self.cluster.env(role) | variables),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process

    def run(self, *arguments, status=0, **options):
        """Returns its output, or its log if it is to fail."""
        process = self.start(*arguments, **options)
        output, log = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == status, log
        return log if status else output.strip()

    def work(self, *arguments, **options):
        """Runs a worker for a few jobs, and returns its log."""
        worker = self.start("work", *arguments, **options)
        assert self.run("query", **options) == str([(7, 0)] * 4)
        worker.terminate()
        log = worker.communicate(timeout=TIMEOUT_S)[1]
        assert worker.returncode == 0, log
        return log

    def stored(self):
        return self.cluster.api("GET", f"/v1/events/{self.event}")

    def wait_until_started(self):
        wait_for((self.directory / "started").exists, "the file `started`")


@pytest.fixture
def app(installed, cluster, tmp_path):
    with cluster.repaired_afterwards(), ExitStack() as cleanup:
        yield App(installed, cluster, tmp_path, cleanup)


@pytest.mark.parametrize("kind", [[], ["asyncio"], ["processes"]], ids=str)
def test_django_connections_end_with_each_job(app, kind):
    app.work(*kind)


@pytest.mark.parametrize("kind", ["threads", "asyncio", "processes"])
def test_with_sentry_threads_run_and_jobs_keep_their_users_apart(app, kind):
    app.cluster.api("PUT", f"/v1/events/{app.event}", {})
    worker = app.start(kind, program="with_sentry.py")
    assert app.run("submit", program="with_sentry.py") == "[true, true]"
    worker.terminate()
    assert worker.wait(TIMEOUT_S) == 0


def test_event_follows_the_newest_code_that_runs(app):
    app.work(max=5)
    new = app.start("work", max=9, retries=2, schedule="0 0 1 1 *")
    wait_for(lambda: app.stored()["max"] == 9, "the new declaration")
    assert app.stored()["schedule"] == ["0 0 1 1 *"]
    old = app.start("work", max=5)
    assert "follows newer code" in old.stderr.readline() and app.stored()["max"] == 9
    app.run("query", max=5)
    for worker in (old, new):
        worker.terminate()
        assert worker.wait(TIMEOUT_S) == 0
    assert f"{app.event}: would be updated\n  max: 9 -> 3" in app.run("preview", max=3)
    app.run("define", max=3)
    assert (app.stored()["max"], app.stored().get("schedule")) == (3, None)


def test_old_worker_leaves_a_new_argument_to_a_new_one(app):
    def submit(**params):
        return app.run("submit", json.dumps(params), program="rolling.py", is_new=True)

    def ended(id):
        return wait_for(lambda: (job := app.cluster.job(id)).get("result") and job, "the job's end")

    app.start("work", program="rolling.py")
    with_cc, without = submit(to="a", cc="b"), submit(to="c")
    assert ended(without)["value"] == "c"
    wait_for(lambda: app.cluster.job(with_cc)["state"] == "delayed", "the returned job")
    app.start("work", program="rolling.py", is_new=True)
    assert ended(with_cc)["value"] == "a,b"


def test_task_of_another_application_with_the_same_name_is_refused(app):
    worker = app.start("work", program="rolling.py")
    job = app.run("submit", '{"to": "a"}', program="rolling.py")
    assert app.cluster.cli("job", "watch", job).returncode == 0
    other = shutil.copy(app.installed.directory / "tasks/rolling.py", app.directory / "other.py")
    assert 'module "rolling" has a task of this name' in app.run("work", program=other, status=1)
    assert worker.poll() is None


def test_key_that_may_not_create_the_event_gets_the_cause(app):
    for command in ("work", "command"):
        assert "run define_tasks" in app.run(command, role="submitter", status=1)
    error = app.run("submit_many", "1", role="submitter", status=1).splitlines()[-1]
    assert "SubmitManyError: 1 of 1" in error and "run define_tasks" in error


def test_deploy_requeues_a_job_whose_error_retry_on_lacks(app):
    id = app.run("command")
    worker = app.start("work")
    app.wait_until_started()
    os.killpg(worker.pid, signal.SIGTERM)
    assert worker.wait(TIMEOUT_S) == 0
    assert app.cluster.job(id)["state"] == "queued"


def test_submit_many_creates_each_job_once_across_a_killed_leader(app):
    def queued():
        return app.cluster.api("GET", f"/v1/events/{app.event}?status=true")["queued"]

    app.run("define")
    script = app.start("submit_many", "10000")
    wait_for(queued, "the first batch")
    app.cluster.fail_leader(signal.SIGKILL)
    ids = json.loads(script.communicate(timeout=TIMEOUT_S)[0])
    assert len(set(ids)) == queued() == 10_000
    assert app.cluster.job(ids[-1])["params"] == {"number": 9999}
    assert app.cluster.cli("event", "delete", app.event).returncode == 0
