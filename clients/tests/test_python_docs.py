"""The examples of docs/python.md run against real nodes. test_celery.py has the Celery recipe."""

import re
import socket
import subprocess
from contextlib import closing

from harness.driver import client_environment
from harness.installed import CLIENTS
from harness.server import Server
from harness.wait import TIMEOUT_S

EXAMPLES = CLIENTS / "python/examples"
PAGE = (CLIENTS.parent / "docs/python.md").read_text(encoding="utf-8")
BLOCKS = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


def run(installed, variables, program):
    command = [installed.python, "-B", "-c", program]
    env = client_environment(variables)
    return subprocess.check_output(command, env=env, cwd=EXAMPLES, text=True, timeout=TIMEOUT_S)


def test_page_has_the_recipes():
    for name in ("tasks.py", "vendor.py", "web.py"):
        assert (EXAMPLES / name).read_text() in BLOCKS, f"docs/python.md differs from {name}"


def test_introduction_and_jobs(cluster, installed):
    # No worker runs the job, so the example must cancel it.
    cluster.api("PUT", "/v1/quotas/held", {"rates": [{"count": 1, "per_seconds": 3600}]})
    cluster.api("POST", "/v1/quotas/held/charge", {})
    cluster.api("PUT", "/v1/events/python-docs", {"quota": "held"})
    jobs = BLOCKS[2].replace("timeout=60", "timeout=0.2").replace('"sync"', '"python-docs"')
    program = (BLOCKS[0] + jobs).replace('"llm"', '"python-docs"')
    assert run(installed, cluster.env(), program + "summarize(''); print(job.state)") == "aborted\n"
    assert cluster.used("python-docs") == {"requests": 3, "tokens": 900 + 1 + 300 + 1}


def test_web_handler_answers_429_or_503(cluster, installed):
    assert cluster.cli("quota", "set", "api", "--tenant-rate", "2/1h").returncode == 0
    program = """
import web
for customer in {}:
    response = web.app.test_client().get(f"/customers/{{customer}}/report")
    print(response.status_code, int(response.headers.get("Retry-After", 0)) > 3000)
"""
    output = run(installed, cluster.env("submitter"), program.format("'aaab'"))
    assert output.splitlines() == ["200 False", "200 False", "429 True", "200 False"]
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        variables = {"FERMATA_URL": f"http://127.0.0.1:{closed.getsockname()[1]}"}
        assert run(installed, variables, program.format("'a'")) == "503 False\n"


def test_own_preset_settles_its_unit(cluster, installed):
    rate = {"unit": "credits", "count": 100, "per_seconds": 3600}
    cluster.api("PUT", "/v1/quotas/search", {"rates": [rate]})
    with closing(Server(lambda exchange: exchange.respond(200, {"credits_used": 7}))) as server:
        program = f"import vendor; vendor.client.post({server.url!r}, json={{'queries': [1, 2]}})"
        run(installed, cluster.env("submitter"), program)
    assert cluster.used("search") == {"credits": 7}
