"""The commands and code of docs/handlers.md, with the installed packages and real nodes."""

import pytest

from harness.cluster import running_cluster
from harness.page import Page, Shell

PAGE = Page("handlers.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of its own, because other pages use the same event."""
    with running_cluster(tmp_path_factory.mktemp("handler-docs")) as cluster:
        yield cluster


@pytest.fixture
def shell(cluster, installed, tmp_path):
    PAGE.write_files(tmp_path)
    (tmp_path / "fermata").symlink_to(cluster.binary)
    (tmp_path / "node_modules").symlink_to(installed.node_dir / "node_modules")
    return Shell(tmp_path, cluster, tmp_path, installed.python.parent)


def test_page_has_no_untested_block():
    assert not PAGE.fragments
    assert list(PAGE.commands) == ["Start a worker", "Use API keys", "Test a handler"]


def test_workers_run_a_job_with_a_worker_key(cluster, shell):
    *setup, submit = PAGE.commands["Start a worker"]
    for command in setup + PAGE.commands["Use API keys"]:
        shell.run(command)
    key = (shell.directory / "worker.key").read_text()
    for worker in ("python3 worker.py", "python3 processes.py", "node worker.mjs"):
        with shell.start(worker, FERMATA_API_KEY=key):
            ended = shell.run(submit)
            assert "code 0" in ended
            assert "account 42" in shell.run(f"fermata job logs {ended.split()[0]}")
            (stored,) = [it for it in cluster.api("GET", "/v1/servers")["items"] if it["online"]]
            shell.run(f"fermata workers drain {stored['id']} --wait")


def test_tests_pass(shell):
    python, node = PAGE.commands["Test a handler"]
    assert "2 passed" in shell.run(f"python3 -m {python}")
    assert "pass 2" in shell.run(node)
