"""Follows the tutorial and the other pages that need one node, and checks what they promise."""

import json
import signal
from datetime import datetime, timedelta

from harness.terminal import blocks, finish
from harness.vendor import INPUT_TOKENS, OUTPUT_TOKENS, TEXT
from harness.wait import wait_for


def test_tutorial_event(terminal):
    start, define, submit, override, *_ = blocks("docs/tutorial.md", "sh")
    waiting = blocks("docs/tutorial.md", "text")[0]
    terminal.start_node(start)
    terminal.run(define + submit)
    show = submit.splitlines()[-1]
    wait_for(lambda: terminal.run(show).startswith(waiting), "three finished jobs")
    assert "all 3 starts" in terminal.run("fermata job why mail-5")

    terminal.run(override)
    wait_for(lambda: "5/10 starts" in terminal.run("fermata pool windows"), "five starts")


def test_tutorial_quotas(terminal):
    page = "docs/tutorial.md"
    start, _, _, _, *quota_steps = blocks(page, "sh")
    create, sync, sync_again, show, raise_limit, set_budget, ask = quota_steps
    _, created, synced, status = blocks(page, "text")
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
    used = INPUT_TOKENS + OUTPUT_TOKENS
    assert terminal.used("openai") == [200, used], "the minute counts the maximum output"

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
    terminal.start_node()
    for script in blocks("docs/inline-limits.md", "sh"):
        print(terminal.run(script))

    assert terminal.query("pool windows")["items"] == []
    assert terminal.query("override list")["items"] == []
    assert terminal.query("job show leads-1")["pool"] == "cap:salesforce"
    assert terminal.query("job submit daily-report --wait end")["pool"] == "cap:warehouse"


def test_migration_page(terminal):
    exported = {"id": "imported", "title": "Imported", "enabled": True, "limits": []}
    (terminal.directory / "export.json").write_text(json.dumps(exported))
    terminal.start_node()
    terminal.run("".join(blocks("docs/migrate.md", "sh")))
    assert terminal.query("job submit imported --wait end")["code"] == 0


def test_sizing_page(terminal):
    terminal.start_node()
    terminal.run("".join(blocks("docs/sizing.md", "sh")))
    assert terminal.query("job submit sync --wait end")["code"] == 0


def test_jobs_page(terminal):
    page = "docs/jobs.md"
    limit, cron, work, apply, submit, delay, fail, rerun, workflow, drain = blocks(page, "sh")
    for name, language in [("sync.py", "python"), ("sync.yaml", "yaml")]:
        (terminal.directory / name).write_text(blocks(page, language)[0])
    terminal.start_node()
    terminal.run(limit + cron + apply)
    worker = terminal.start(f"exec {work}")

    assert terminal.run(submit).endswith("sync-42  complete  code 0\n")
    terminal.run(delay)
    assert terminal.query("job show sync-42")["pool"] == "cap:crm"

    # The submission exits with the code of its job.
    assert "e85baa40" in terminal.run(f"set +e\n{fail}")
    terminal.run(rerun)
    jobs = terminal.query("job list --event sync")["items"]
    assert len(jobs) == 4, "the page submits three jobs and reruns one"

    assert terminal.run(workflow).endswith("fetched everything\n")
    (parent,) = terminal.query("job list --event import")["items"]
    steps = terminal.query("job list --event fetch")["items"]
    assert parent["result"] == "succeeded"
    assert [step["pool"] for step in steps] == [f"node:fetch@{parent['id']}"] * 5

    terminal.run(drain)
    worker.terminate()
    finish(worker)


def test_http_page(terminal):
    page = "docs/http.md"
    # `scripts/check-openapi` covers the last block, which generates a client.
    create, submit, take, denied, acquire, renew, report, keyed, typo, _ = blocks(page, "sh")
    terminal.start_node()
    terminal.env["API"] = terminal.env["FERMATA_URL"].rstrip("/") + "/v1"
    terminal.run(create)

    outputs = [terminal.run(submit), terminal.run(take)]
    assert terminal.run(denied).startswith("HTTP/1.1 429 Too Many Requests\nretry-after: ")
    outputs.append(terminal.run(acquire))
    assert json.loads(terminal.run(renew))["cancel"] is False
    outputs += map(terminal.run, [report, typo])
    assert outputs == blocks(page, "json")

    terminal.run(keyed + keyed)
    assert terminal.used("openai") == [60_000 + 900 + 500]
