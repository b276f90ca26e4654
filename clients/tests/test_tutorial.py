"""Follows the tutorial and the two pages on limits, and checks the results that they promise."""

import json
import signal
from datetime import datetime, timedelta

from harness.terminal import blocks, finish
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import wait_for


def test_tutorial(terminal):
    page = "docs/tutorial.md"
    start, create, sync, sync_again, show, raise_limit, set_budget, ask = blocks(page, "sh")
    created, synced, status = blocks(page, "text")
    for name, program in zip(["sync.py", "ask.py"], blocks(page, "python"), strict=True):
        (terminal.directory / name).write_text(program)

    def jobs(state):
        return terminal.query(f"job list --quota crm --state {state}")["items"]

    node = terminal.start_node(start)
    assert terminal.run(create) == created
    assert terminal.run(sync) == synced
    assert terminal.query("usage crm")["total"]["peak_running"] == 2

    waiting = terminal.start(sync_again)
    wait_for(lambda: len(jobs("queued")) == 6, "six waiting calls")
    assert terminal.run(show).startswith(status)
    first_start = min(datetime.fromisoformat(job["started_at"]) for job in jobs("complete"))
    why = terminal.query(f"job why {jobs('queued')[0]['id']}")
    assert why["earliest_is_exact"]
    assert datetime.fromisoformat(why["earliest_at"]) - first_start == timedelta(hours=1)

    terminal.run(raise_limit)
    assert finish(waiting) == synced
    assert terminal.used("crm") == [12]

    terminal.run(set_budget)
    assert terminal.run(ask).startswith(TEXT)
    assert terminal.used("openai") == [INPUT_TOKENS + OUTPUT_TOKENS] * 2

    (state,) = terminal.directory.glob("fermata-dev-*")
    node.send_signal(signal.SIGINT)
    finish(node)
    assert not state.exists()


def test_quotas_page(terminal):
    terminal.start_node()
    for script in blocks("docs/quotas.md", "sh"):
        print(terminal.run(script))

    # Four uses at the default cost, the settled permit, the charge and the tenant's permit.
    tokens = 4 + 900 + 300 + 1200
    assert terminal.used("openai") == [0, 0, tokens], "the reset keeps only the month"
    assert terminal.used("org") == [1200]
    assert terminal.query("override list")["items"] == []


def test_inline_limits_page(terminal):
    exported = {"id": "imported", "title": "Imported", "enabled": True, "limits": []}
    (terminal.directory / "export.json").write_text(json.dumps(exported))
    terminal.start_node()
    for script in blocks("docs/inline-limits.md", "sh"):
        print(terminal.run(script))

    assert terminal.query("job submit daily-report --wait end")["pool"] == "cap:warehouse"
    assert terminal.query("job submit imported --wait end")["code"] == 0
