"""Runs the README's example and commands, except those that build and test the checkout."""

import re

from harness.installed import CLIENTS
from harness.terminal import blocks
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT

REQUEST = """
reply = client.chat.completions.create(model="test", messages=[{"role": "user", "content": "Hi"}])
print(reply.choices[0].message.content)
"""


def test_install_commands_name_the_packages():
    install = blocks("README.md", "sh")[0]
    crate, package = re.findall(r"(?:--path|pip install) (\S+)", install)
    assert 'name = "fermata"' in (CLIENTS.parent / crate / "Cargo.toml").read_text()
    assert 'name = "fermata-client"' in (CLIENTS.parent / package / "pyproject.toml").read_text()


def test_example_and_commands(terminal):
    _, start, limit_command = blocks("README.md", "sh")
    (example,) = blocks("README.md", "python")
    terminal.start_node(start)

    (terminal.directory / "example.py").write_text(example + REQUEST)
    assert terminal.run("python example.py") == TEXT + "\n"
    quota = terminal.query("quota show openai")
    assert quota["max"] == 20
    assert [rate["count"] for rate in quota["rates"]] == [500, 50_000_000]
    assert terminal.used("openai") == [1, INPUT_TOKENS + OUTPUT_TOKENS]

    assert terminal.run(limit_command).endswith("\nhello\n")
    assert terminal.used("crm") == [1]
