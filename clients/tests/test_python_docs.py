"""The commands and code of docs/python.md, with the installed package and real nodes.

test_packages.py runs its installation and its tests, and test_celery.py its Celery recipe.
"""

import re
import socket
from contextlib import closing, contextmanager

import httpx
import pytest

from harness.cluster import running_cluster
from harness.installed import CLIENTS
from harness.page import Page, Shell
from harness.server import Server
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import TIMEOUT_S, wait_for

PAGE, REFERENCE = Page("python.md"), Page("reference/clients.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of its own, because other pages use the same quota names."""
    with running_cluster(tmp_path_factory.mktemp("python-docs")) as cluster:
        yield cluster


@pytest.fixture
def shell(cluster, installed, tmp_path):
    PAGE.write_files(tmp_path)
    REFERENCE.write_files(tmp_path)
    (tmp_path / "fermata").symlink_to(cluster.binary)
    return Shell(tmp_path, cluster, tmp_path, installed.python.parent)


def test_page_has_no_untested_block():
    assert not PAGE.fragments
    names = ["sync_account", "submit", "app", "test_app", "permits", "web", "tasks"]
    assert list(PAGE.files) == [f"{name}.py" for name in names]
    assert list(PAGE.commands) == [
        "Python",
        "Submit a job",
        "Limit an OpenAI client",
        "Test your code",
        "Limit your own API",
        "Limit Celery tasks",
    ]


def test_example_files_match_the_manual():
    for path in (CLIENTS / "python/examples").glob("*.py"):
        assert path.read_text() == (PAGE.files | REFERENCE.files)[path.name]


def test_openai_client_has_a_monthly_budget(cluster, vendor, shell):
    run, show, raise_budget = PAGE.commands["Limit an OpenAI client"]
    sdk = {"OPENAI_BASE_URL": vendor.base_url("openai"), "OPENAI_API_KEY": vendor.account().key}
    assert shell.run(run, **sdk) == f"{TEXT}\n"
    price = INPUT_TOKENS * 2.5 + OUTPUT_TOKENS * 10
    assert cluster.used("llm") == {"tokens": INPUT_TOKENS + OUTPUT_TOKENS, "microusd": price}
    assert "month" in shell.run(show)

    cluster.api("POST", "/v1/quotas/llm/charge", {"cost": {"microusd": 500_000_000}})
    assert "RateLimitError" in shell.run(f"! {run} 2>&1", **sdk)
    shell.run(raise_budget)
    assert shell.run(run, **sdk, **cluster.env("submitter")) == f"{TEXT}\n"


def test_handler_runs_the_first_example(cluster, shell):
    (define,) = PAGE.commands["Submit a job"]
    shell.run(define)
    worker = "from fermata_client import Fermata; Fermata().worker({'sync': print}).run()"
    with shell.start(f'python -c "{worker}"'):
        status = "/v1/events/sync?status=true"
        wait_for(lambda: cluster.api("GET", status).get("dedicated"), "the handler's worker")
        assert shell.run("python sync_account.py") == "succeeded\n"


def test_permits_and_jobs(cluster, shell):
    assert shell.run("python permits.py") == "exporting 42\n"
    assert cluster.used("exports") == {"requests": 3, "rows": 900 + 1 + 10}
    with shell.start("fermata worker --server w1 -- grep 42"):
        assert shell.run("python submit.py") == "succeeded\n"
    assert cluster.api("GET", "/v1/jobs?pool=cap:salesforce")["items"]


def test_web_handler_answers_429_or_503(cluster, shell):
    define, serve = PAGE.commands["Limit your own API"]

    @contextmanager
    def flask(**variables):
        with shell.start(f"python -m {serve} --port 0", **variables) as log:
            url = wait_for(lambda: re.search(r"Running on (\S+)\n", log.read_text()), "Flask")[1]
            with httpx.Client(base_url=url, trust_env=False, timeout=TIMEOUT_S) as http:
                yield lambda customer: http.get(f"/customers/{customer}/report")

    shell.run(define)
    with flask(**cluster.env("submitter")) as get:
        cluster.api("POST", "/v1/quotas/api/charge", {"tenant": "a", "cost": {"requests": 98}})
        responses = [get(customer) for customer in "aaab"]
    assert [response.status_code for response in responses] == [200, 200, 429, 200]
    assert 1 < int(responses[2].headers["retry-after"]) <= 61
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with flask(FERMATA_URL=f"http://127.0.0.1:{closed.getsockname()[1]}") as get:
            assert get("a").status_code == 503


def test_celery_quota_is_defined(cluster, shell):
    define, _worker = PAGE.commands["Limit Celery tasks"]
    shell.run(define)
    assert shell.run("""python -c 'import tasks; print(tasks.crm.get()["max"])'""") == "5\n"


def test_own_preset_settles_its_unit(cluster, shell):
    shell.run("fermata quota set search --rate credits=100/1h")
    with closing(Server(lambda exchange: exchange.respond(200, {"credits_used": 7}))) as server:
        program = f"import vendor; vendor.client.post({server.url!r}, json={{'queries': [1, 2]}})"
        shell.run(f'python -c "{program}"', **cluster.env("submitter"))
    assert cluster.used("search") == {"credits": 7}


def test_package_readme(shell):
    code = "".join(Page("../clients/python/README.md").fragments)
    (shell.directory / "readme.py").write_text(code)
    assert shell.run("python readme.py", OPENAI_API_KEY="unused") == "syncing 42\n"
