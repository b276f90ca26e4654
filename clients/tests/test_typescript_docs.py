"""The commands and code of docs/typescript.md, with the installed package and real nodes.

test_packages.py runs its installation and its tests.
"""

import httpx
import pytest

from harness.cluster import running_cluster
from harness.installed import CLIENTS
from harness.page import Page, Shell
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import TIMEOUT_S, wait_for

PAGE, REFERENCE = Page("typescript.md"), Page("reference/clients.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of its own, because other pages use the same quota names."""
    with running_cluster(tmp_path_factory.mktemp("typescript-docs")) as cluster:
        yield cluster


@pytest.fixture
def shell(cluster, installed, tmp_path):
    PAGE.write_files(tmp_path)
    modules = tmp_path / "node_modules"
    (modules / ".bin").mkdir(parents=True)
    (modules / ".bin/fermata").symlink_to(cluster.binary)
    for name in ("fermata-client", "openai"):
        (modules / name).symlink_to(installed.node_dir / "node_modules" / name)
    return Shell(tmp_path, cluster)


def test_page_has_no_untested_block():
    assert not PAGE.fragments
    names = ["submit", "app", "main", "app.test", "permits", "web-handler"]
    assert list(PAGE.files) == [f"{name}.mjs" for name in names]
    assert list(PAGE.commands) == [
        "TypeScript",
        "Submit a job",
        "Limit an OpenAI client",
        "Test your code",
        "Limit your own API",
    ]


def test_example_files_match_the_manual():
    for path in (CLIENTS / "typescript/examples").iterdir():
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


def test_permit_and_take(cluster, shell):
    assert shell.run("node permits.mjs") == "exporting 42\n"
    assert cluster.used("exports") == {"requests": 2, "rows": 900 + 10}


def test_web_handler_answers_429(cluster, shell):
    define, serve = PAGE.commands["Limit your own API"]
    shell.run(define)
    with shell.start(serve, PORT="0", **cluster.env("submitter")) as log:
        url = f"http://127.0.0.1:{int(wait_for(log.read_text, 'the port'))}"
        with httpx.Client(trust_env=False, timeout=TIMEOUT_S) as http:
            responses = [http.get(url, headers={"x-tenant": tenant}) for tenant in "aaab"]
    assert [response.status_code for response in responses] == [200, 200, 429, 200]
    assert 1 < int(responses[2].headers["retry-after"]) <= 61


def test_job_runs_on_a_worker(cluster, shell):
    define, submit = PAGE.commands["Submit a job"]
    shell.run(define)
    with shell.start("node_modules/.bin/fermata worker --server w1 -- grep 42"):
        wait_for(lambda: cluster.api("GET", "/v1/servers")["items"], "the worker")
        assert shell.run(submit) == "succeeded\n"
    assert cluster.api("GET", "/v1/jobs?pool=cap:salesforce")["items"]


def test_package_readme(shell):
    code = "".join(Page("../clients/typescript/README.md").fragments)
    (shell.directory / "readme.mjs").write_text(code)
    assert shell.run("node readme.mjs", OPENAI_API_KEY="unused") == "syncing 42\n"
