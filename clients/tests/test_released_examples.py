"""The examples of the previous release work with the current packages and nodes.

Unlike the tests of the current examples, these never follow a change to a package.
"""

import json
import shutil
import subprocess
from contextlib import closing

import httpx
import pytest

from harness.cluster import running_cluster
from harness.driver import client_environment
from harness.installed import RELEASED, RELEASES
from harness.page import Shell
from harness.server import Server
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import TIMEOUT_S

EXAMPLES = RELEASED / RELEASES[-1]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of their own, because the current examples use the same quota names."""
    with running_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def node_examples(installed):
    """The examples, copied into the project that has the package."""
    return shutil.copytree(EXAMPLES / "typescript", installed.node_dir / "released-examples")


def output(command, directory, variables):
    env = client_environment(variables)
    return subprocess.check_output(command, env=env, cwd=directory, text=True, timeout=TIMEOUT_S)


@pytest.fixture
def python(cluster, installed):
    def run(program, **variables):
        command = [installed.python, "-B", "-c", program]
        return output(command, EXAMPLES / "python", {**cluster.env("submitter"), **variables})

    return run


def set_quota(cluster, arguments):
    result = cluster.cli("quota", "set", *arguments.split())
    assert result.returncode == 0, result.stderr


def test_python_celery_task(cluster, python):
    set_quota(cluster, "crm --max 1 --rate 10/1h")
    seen = []

    def serve(exchange):
        seen.append((exchange.path, cluster.usage("crm")["running"]))
        exchange.respond(200, {})

    with closing(Server(serve)) as crm:
        python("import tasks; tasks.sync_account.apply([42]).get()", CRM_URL=crm.url)
    assert seen == [("/accounts/42/sync", 1)]
    assert [job["code"] for job in cluster.jobs("crm", "complete")] == [0]


def test_python_web_handler(cluster, python):
    set_quota(cluster, "api --tenant-rate 2/1h")
    program = """
import web
for customer in "aaab":
    response = web.app.test_client().get(f"/customers/{customer}/report")
    print(response.status_code, int(response.headers.get("Retry-After", 0)) > 3000)
"""
    assert python(program).splitlines() == ["200 False", "200 False", "429 True", "200 False"]


def test_python_own_preset(cluster, python):
    set_quota(cluster, "search --rate credits=100/1h")
    with closing(Server(lambda exchange: exchange.respond(200, {"credits_used": 7}))) as server:
        python(f"import vendor; vendor.client.post({server.url!r}, json={{'queries': [1, 2]}})")
    assert cluster.used("search") == {"credits": 7}


def test_typescript_web_handler(cluster, node_examples):
    set_quota(cluster, "pdf --max 10 --tenant-rate 2/1m")
    env = client_environment({**cluster.env("submitter"), "PORT": "0"})
    command = ["node", node_examples / "web-handler.mjs"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as server:
        try:
            url = f"http://127.0.0.1:{int(server.stdout.readline())}"
            with httpx.Client(trust_env=False, timeout=TIMEOUT_S) as http:
                tenants = ("acme", "acme", "acme", "globex")
                responses = [http.get(url, headers={"x-tenant": tenant}) for tenant in tenants]
        finally:
            server.kill()
    assert [response.status_code for response in responses] == [200, 200, 429, 200]
    assert 1 < int(responses[2].headers["retry-after"]) <= 61


def test_typescript_own_preset(cluster, node_examples):
    set_quota(cluster, "sf --rate 100/1h")
    refusal = [{"errorCode": "REQUEST_LIMIT_EXCEEDED"}]
    with closing(Server(lambda exchange: exchange.respond(403, refusal))) as server:
        # Without a timeout, the call would wait for the backoff to end.
        program = f"""
import {{ Fermata }} from "fermata-client";
import {{ salesforce }} from "./own-preset.mjs";
const fetch = new Fermata().quota("sf").fetch(salesforce, {{ timeoutMs: 5000 }});
console.log((await fetch({json.dumps(server.url)})).status);
"""
        command = ["node", "--input-type=module", "--eval", program]
        assert output(command, node_examples, cluster.env("submitter")) == "429\n"
    assert cluster.usage("sf")["rates"][0]["backoff_until"]


@pytest.fixture
def example(cluster, installed, node_examples):
    """Runs a file. The Python and TypeScript examples share their quotas."""

    def run(name, **variables):
        variables = {**cluster.env(), **variables}
        if name.endswith(".py"):
            return output([installed.python, "-B", name], EXAMPLES / "python", variables)
        return output(["node", name], node_examples, variables)

    return run


def test_openai_clients_with_prices(cluster, vendor, example):
    sdk = {"OPENAI_BASE_URL": vendor.base_url("openai"), "OPENAI_API_KEY": vendor.account().key}
    price = INPUT_TOKENS * 2.5 + OUTPUT_TOKENS * 10
    for calls, name in enumerate(["app.py", "main.mjs"], start=1):
        assert example(name, **sdk) == f"{TEXT}\n"
        assert cluster.used("llm")["microusd"] == calls * price


def test_permits(cluster, example):
    assert example("permits.py") == "exporting 42\n"
    assert cluster.used("exports")["rows"] == 900 + 1 + 10
    assert example("permits.mjs") == "exporting 42\n"
    assert cluster.used("exports")["rows"] == 911 + 900 + 10


def test_jobs_with_inline_limits(cluster, example, tmp_path):
    cluster.api("PUT", "/v1/events/sync", {})
    (tmp_path / "fermata").symlink_to(cluster.binary)
    with Shell(tmp_path, cluster).start("./fermata worker --server w1 -- grep 42"):
        assert example("submit.py") == "succeeded\n"
        assert example("submit.mjs") == "succeeded\n"
