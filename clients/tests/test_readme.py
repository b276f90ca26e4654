import subprocess

from harness.driver import client_environment
from harness.installed import CLIENTS
from harness.wait import TIMEOUT_S


def test_python_example_of_the_readme(cluster, installed, tmp_path):
    page = (CLIENTS.parent / "README.md").read_text(encoding="utf-8")
    example = page.split("```python\n")[1].split("```")[0]
    command, env = [installed.python, "-c", example], client_environment(cluster.env())
    output = subprocess.check_output(command, env=env, cwd=tmp_path, text=True, timeout=TIMEOUT_S)
    assert output == "syncing 42\n"
    quota = cluster.api("GET", "/v1/quotas/crm")
    assert (quota["max"], quota["rates"][0]["count"]) == (5, 100)
    assert cluster.jobs("crm", "complete")
