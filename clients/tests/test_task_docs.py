"""The code of docs/tasks.md and docs/celery-bullmq.md, on real nodes."""

import json
import socket
from contextlib import suppress
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from harness.cluster import running_cluster
from harness.page import Page, Shell
from harness.wait import wait_for

TASKS = Page("tasks.md")
MOVING = Page("celery-bullmq.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("task-docs")) as cluster:
        yield cluster


@pytest.fixture
def shell(cluster, installed, tmp_path):
    TASKS.write_files(tmp_path)
    MOVING.write_files(tmp_path)
    (tmp_path / "fermata").symlink_to(cluster.binary)
    (tmp_path / "node_modules").symlink_to(installed.node_dir / "node_modules")
    return Shell(tmp_path, cluster, tmp_path, installed.python.parent)


def disable_workers(cluster, shell):
    """A killed worker would get jobs until it times out."""
    for worker in cluster.api("GET", "/v1/servers")["items"]:
        shell.run(f"fermata workers disable {worker['id']}")


def test_pages_have_no_untested_block():
    assert not TASKS.fragments + MOVING.fragments
    assert [*TASKS.commands, *MOVING.commands] == ["Test", "FastAPI", "Express"]


def test_deploy_step_and_both_workers(cluster, shell):
    assert "send: would be created" in shell.run("python3 deploy.py --dry-run")
    assert "nightly: created" in shell.run("python3 deploy.py")
    with shell.start("fermata-worker mail:fermata"):
        assert shell.run("python3 submit.py") == "250\n5\n"
        shell.run("fermata job submit nightly --id trial --wait end")
    assert cluster.api("GET", "/v1/jobs/trial")["child_counts"]["succeeded"] == 2
    disable_workers(cluster, shell)
    with shell.start("node mail.mts"):
        assert shell.run("node submit.mts") == "250\n"


def test_tests_pass(shell):
    python, node = TASKS.commands["Test"]
    assert "1 passed" in shell.run(f"python3 -m {python}")
    assert "pass 1" in shell.run(node)


def test_django_worker_finds_the_tasks_of_each_application(shell):
    (shell.directory / "shop").mkdir()
    for name, code in {
        "settings.py": 'INSTALLED_APPS = ["shop"]',
        "jobs.py": "from fermata_client import Fermata\nfermata = Fermata()",
        "tasks.py": "from shop.jobs import fermata\n@fermata.task\ndef total(): return 7",
    }.items():
        (shell.directory / "shop" / name).write_text(code)
    shell.env["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    assert "total: created" in shell.run("python3 worker.py")
    with shell.start("fermata-worker worker:fermata"):
        assert "code 0" in shell.run("fermata job submit total --wait end")


@pytest.mark.parametrize("framework", ["FastAPI", "Express"])
def test_web_application_submits_and_reads_a_job(cluster, shell, installed, framework):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def call(method, path):
        request = Request(f"http://127.0.0.1:{port}/signups{path}", method=method)
        with suppress(OSError), build_opener(ProxyHandler({})).open(request) as response:
            return json.load(response)

    disable_workers(cluster, shell)
    web, worker = MOVING.commands[framework]
    web = web.replace("8000", str(port)).replace("uvicorn", "python3 -m uvicorn")
    shell.env["PYTHONPATH"] = str(installed.frameworks) if framework == "FastAPI" else ""
    with shell.start(web):
        job = wait_for(lambda: call("POST", "?email=a@example.com"), "the web server")["job"]
        assert call("GET", f"/{job}")["state"] == "queued"
        with shell.start(worker):
            value = wait_for(lambda: call("GET", f"/{job}")["value"], "the job's value")
    assert value == "welcomed a@example.com"
