"""Runs the examples of the README and of docs/failover.md, with binaries that are already built."""

import json
import os
import random
import re
import socket
from contextlib import ExitStack, suppress

import pytest

from harness.installed import CLIENTS
from harness.terminal import blocks, finish
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import wait_for

REQUEST = """
reply = client.chat.completions.create(model="test", messages=[{"role": "user", "content": "Hi"}])
print(reply.choices[0].message.content)
"""


def free_base_port():
    """Stays below the ephemeral range, from which the other tests get their ports."""
    for base in random.sample(range(10_000, 20_000, 100), 100):
        with suppress(OSError), ExitStack() as sockets:
            for offset in (0, 1, 10, 11, 20, 21):
                sockets.enter_context(socket.create_server(("127.0.0.1", base + offset)))
            return base
    pytest.fail("no free ports")


@pytest.fixture
def run(terminal):
    """Runs a block as in a checkout, with the cluster moved to free ports."""
    base = free_base_port()
    (terminal.directory / "scripts").symlink_to(CLIENTS.parent / "scripts")
    terminal.env |= {name: os.environ[name] for name in ("FERMATA_BIN", "FERMATA_CHAOS_BIN")}
    terminal.env["FERMATA_URL"] = f"http://127.0.0.1:{base}"

    def run(block):
        block = block.replace("cluster up\n", f"cluster up --base-port {base}\n")
        return terminal.run(block.replace("127.0.0.1:74", f"127.0.0.1:{base // 100}"))

    yield run
    terminal.run("[ ! -d .cluster ] || scripts/cluster destroy")


def test_readme_is_short():
    assert len((CLIENTS.parent / "README.md").read_text(encoding="utf-8").split()) < 800


def test_install_commands_name_the_packages():
    install = blocks("docs/reference/install.md", "sh")[0]
    crate, package = re.findall(r"(?:--path|pip install) (\S+)", install)
    assert 'name = "fermata"' in (CLIENTS.parent / crate / "Cargo.toml").read_text()
    assert 'name = "fermata-client"' in (CLIENTS.parent / package / "pyproject.toml").read_text()


def test_cluster_curl_and_sdk(terminal, run):
    _, start, submit, _ = blocks("README.md", "sh")
    handler, example = blocks("README.md", "python")
    assert f"dashboard: {terminal.env['FERMATA_URL']}/" in run(start)
    (terminal.directory / "handler.py").write_text(handler)
    worker = terminal.start("exec python handler.py")
    wait_for(lambda: terminal.query("workers list")["items"], "the worker")
    assert terminal.query("event show sync")["schedule_status"]["next_runs"]
    job = json.loads(run(submit))["id"]
    wait_for(lambda: terminal.query(f"job show {job}").get("result") == "succeeded", "the job")
    worker.terminate()
    assert "syncing 42\n" in finish(worker)

    # Permits keep their slots, so they show the event's limit without a slow handler.
    permit = submit.replace('{"event"', '{"executor": "caller", "confirm": true, "event"')
    assert [json.loads(run(permit))["state"] for _ in range(6)] == ["active"] * 5 + ["queued"]

    (terminal.directory / "example.py").write_text(example + REQUEST)
    assert terminal.run("python example.py") == TEXT + "\n"
    quota = terminal.query("quota show openai")
    assert quota["max"] == 20
    assert [rate["count"] for rate in quota["rates"]] == [500, 50_000_000]
    assert terminal.used("openai") == [1, INPUT_TOKENS + OUTPUT_TOKENS]

    run("fermata quota set cli --max 5 --rate 100/1m")
    assert run("fermata exec --quota cli -- echo hello") == "hello\n"
    assert terminal.used("cli") == [1]

    assert "is running with" in run("! scripts/cluster up --base-port 9000 2>&1")
    assert "expected 1 to 65514" in run("! scripts/cluster up --base-port x 2>&1")
    assert "is in use" in run("exec 2>&1; ! FERMATA_CLUSTER=other scripts/cluster up\n")
    assert not (terminal.directory / "other").exists()
    assert "node 2 is paused" in run("scripts/cluster pause 2; scripts/cluster status")
    assert "node 2: SIGCONT" in run("scripts/cluster up")
    assert run("scripts/cluster down").count("stopped") == 3


def test_chaos_script(run):
    output = run(blocks("README.md", "sh")[-1])
    verdict = blocks("docs/failover.md", "text")[-1]
    assert "result  kill-leader passed" in output
    assert set(re.findall("^ok .*", verdict, re.MULTILINE)) < set(output.splitlines())


def test_failover_by_hand(terminal, run):
    start, fill, kill, record, stop, restart, destroy, _ = blocks("docs/failover.md", "sh")
    log, saved, _ = blocks("docs/failover.md", "text")
    # The reader stays in one shell. `fermata` is on this one's PATH already.
    (export,) = re.findall("^export FERMATA_URL=.*\n", start, re.MULTILINE)

    def type_in(block):
        return run(export + block)

    def query(arguments):
        return json.loads(type_in(f"fermata {arguments} --output json"))

    def assert_window_is_full(output):
        assert re.search("^cap:crm .* 3/3 starts", output, re.MULTILINE), output
        assert query("job show fourth")["state"] == "queued"

    run(start)
    # On a busy machine, another node may have been elected.
    type_in("fermata cluster transfer --to 1")
    assert_window_is_full(type_in(fill))
    assert query("quota list")["items"] == []
    third = query("job show third")
    assert (third["state"], third["attempt"], third["lease_s"]) == ("starting", 1, 86_400)

    assert_window_is_full(type_in(kill))
    assert [line["text"] for line in query("job show third")["meta"]][:4] == log.splitlines()
    type_in(record)
    assert query("stats")["refunded"]["takeover"] >= 1
    changes = query("cluster status")["leader_changes"]
    assert any(change["leader"] != 1 and change["refunded"] == 1 for change in changes)

    attempt = query("job show third")["attempt"]
    stopped = type_in(stop)
    assert "saved the recovery state" in stopped
    assert re.search("^snapshots +up to entry", stopped, re.MULTILINE)
    assert saved in stopped

    restarted = type_in(restart)
    assert_window_is_full(restarted)
    assert f"attempt {attempt} refunded: 1 start to cap:crm, which now counts 2" in restarted
    type_in(destroy)
