"""The examples of docs/typescript.md, with the installed package and real nodes."""

import http.client
import re
import shlex
import shutil
import subprocess

import pytest

from harness.driver import client_environment
from harness.installed import CLIENTS
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import TIMEOUT_S


@pytest.fixture
def example(cluster, installed):
    """Returns an example's command, after defining the quota that its comment asks for."""

    def prepare(name):
        path = installed.node_dir / name
        shutil.copy(CLIENTS / "typescript/examples" / name, path)
        for arguments in re.findall(r"^// fermata (.*)", path.read_text(), re.MULTILINE):
            command = [cluster.binary, *shlex.split(arguments)]
            subprocess.run(command, env=cluster.env("admin"), check=True, timeout=TIMEOUT_S)
        return ["node", path]

    return prepare


def output(command, variables):
    env = client_environment(variables)
    return subprocess.check_output(command, env=env, text=True, timeout=TIMEOUT_S)


def test_typescript_quickstart(cluster, example):
    assert output(example("quickstart.mjs"), cluster.env("admin")) == "syncing 42\n"
    assert cluster.used("salesforce") == {"requests": 1}


def test_typescript_openai_example(cluster, vendor, example):
    sdk = {"OPENAI_BASE_URL": vendor.base_url("openai"), "OPENAI_API_KEY": vendor.account().key}
    assert output(example("openai.mjs"), {**cluster.env("submitter"), **sdk}) == f"{TEXT}\n"
    assert cluster.used("gpt") == {"requests": 1, "tokens": INPUT_TOKENS + OUTPUT_TOKENS}


def test_typescript_web_handler_answers_429(cluster, example):
    command, env = (
        example("web-handler.mjs"),
        client_environment({**cluster.env("submitter"), "PORT": "0"}),
    )
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as server:
        try:
            port = int(server.stdout.readline())

            def get(tenant):
                connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
                connection.request("GET", "/", headers={"x-tenant": tenant})
                response = connection.getresponse()
                connection.close()
                return response

            responses = [get(tenant) for tenant in ("acme", "acme", "acme", "globex")]
        finally:
            server.kill()
    assert [response.status for response in responses] == [200, 200, 429, 200]
    assert 1 < int(responses[2].headers["retry-after"]) <= 61
