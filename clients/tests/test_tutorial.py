"""Follows the tutorial and the other pages that need one node, and checks what they promise."""

import json
import re
import signal
from datetime import datetime, time, timedelta
from zoneinfo import ZoneInfo

from harness.terminal import blocks, finish
from harness.wait import wait_for


def start_with_worker(terminal, command="fermata dev"):
    """Returns once the sample worker has registered, so that it competes for the jobs."""
    terminal.start_node(command)
    wait_for(lambda: terminal.query("workers list")["items"], "the sample worker")


def start_worker(terminal, command):
    """Returns once it has registered. Until then, the sample worker takes its events' jobs."""

    def count():
        return len(terminal.query("workers list")["items"])

    before = count()
    worker = terminal.start(f"exec {command}")
    wait_for(lambda: count() > before, "the page's worker")
    return worker


def test_tutorial_event(terminal):
    page = "docs/tutorial.md"
    start, define, work, limit, submit, why, raise_limit, schedule, *_ = blocks(page, "sh")
    echoed, explanation = blocks(page, "text")

    def wait_for_success(job):
        wait_for(lambda: terminal.query(f"job show {job}").get("result") == "succeeded", job)

    start_with_worker(terminal, start)
    terminal.run(define)
    worker = start_worker(terminal, work)
    terminal.run(limit + submit)
    wait_for_success("stock-3")
    assert stable_words(terminal.run(why)) == stable_words(explanation)
    first, second = (terminal.query(f"job show stock-{number}") for number in (1, 2))
    assert first["ended_at"] <= second["started_at"]

    assert "stock-3" in terminal.run(raise_limit)
    wait_for_success("stock-4")
    worker.send_signal(signal.SIGINT)
    assert finish(worker) == echoed + "[stock-4] fetched the stock\n"
    assert terminal.run(schedule).count("T02:00:00+0") >= 2, "one night a year has no 02:00"


def test_schedules_page(terminal):
    page = "docs/schedules.md"
    schedule, *_, check, notify, work, own = blocks(page, "sh")
    (terminal.directory / "alert.py").write_text(blocks(page, "python")[0])
    start_with_worker(terminal)
    # The dates follow.
    assert terminal.run(schedule).splitlines()[:4] == blocks(page, "text")[0].splitlines()[:4]
    assert "0 2 * * * (Europe/Berlin)" in terminal.run(check)

    terminal.run(notify)
    worker = start_worker(terminal, work)
    terminal.run("fermata exec --event stock -- false || true")
    wait_for(lambda: terminal.query("event show alert").get("last_success"), "the notification")
    worker.terminate()
    assert re.search(r"to ops@example\.com: job \S+ of stock failed", finish(worker))
    assert "tenant: none -> acme" in terminal.run(own)


def test_schedule_for_each_customer(terminal):
    _, _, define, work, *_ = blocks("docs/schedules.md", "sh")
    start_with_worker(terminal)
    terminal.run(define)
    worker = start_worker(terminal, work)

    zones = {"acme": "America/New_York", "globex": "Asia/Tokyo"}
    for customer, zone in zones.items():
        status = terminal.query(f"event show report-{customer}")["schedule_status"]
        next_run = datetime.fromisoformat(status["next_runs"][0])
        assert next_run.astimezone(ZoneInfo(zone)).time() == time(8)
        terminal.run(f"fermata job submit report-{customer} --wait end")
    worker.terminate()
    assert re.findall(r"report for (\w+)", finish(worker)) == list(zones)


def stable_words(text):
    """Leaves out the times, and the worker's name and capacity, which differ between runs."""
    return re.sub(r"\d{4}-\S+Z|needs capacity .*", "", text).split()


def test_tutorial_quotas(terminal):
    page = "docs/tutorial.md"
    start, *_, create, sync, raise_limit = blocks(page, "sh")
    synced = "".join(f"synced account {account}\n" for account in range(1, 7))
    (terminal.directory / "sync.py").write_text(blocks(page, "python")[0])

    def jobs(state):
        return terminal.query(f"job list --quota crm --state {state}")["items"]

    node = terminal.start_node(start)
    terminal.run(create)
    assert terminal.run(sync) == synced
    assert terminal.query("usage crm")["total"]["peak_running"] == 2

    waiting = terminal.start(sync)
    wait_for(lambda: len(jobs("queued")) == 6, "six waiting calls")
    first_start = min(datetime.fromisoformat(job["started_at"]) for job in jobs("complete"))
    why = terminal.query(f"job why {jobs('queued')[0]['id']}")
    assert why["earliest_is_exact"]
    assert datetime.fromisoformat(why["earliest_at"]) - first_start == timedelta(hours=1)

    terminal.run(raise_limit)
    assert finish(waiting) == synced
    assert terminal.used("crm") == [12]

    (state,) = terminal.directory.glob("fermata-dev-*")
    node.send_signal(signal.SIGINT)
    finish(node)
    assert not state.exists()


def test_quota_and_billing_pages(terminal):
    terminal.start_node()
    for script in blocks("docs/quotas.md", "sh") + blocks("docs/billing.md", "sh"):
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


def test_exec_page(terminal):
    terminal.start_node()
    output = terminal.run("".join(blocks("docs/exec.md", "sh")))
    assert output == "syncing\nwaited at most ten minutes\ndid not have to wait\n"


def test_jobs_page(terminal):
    define, submit, promote, replace = blocks("docs/jobs.md", "sh")
    start_with_worker(terminal)
    terminal.run(define)
    assert terminal.run(submit).endswith("sync-42  complete  code 0\n")
    terminal.run(promote)
    wait_for(lambda: terminal.query("job show sync-7").get("code") == 0, "the promoted job")
    terminal.run(replace)
    assert terminal.query("job show old")["replaced_by"] == "new"


def test_workers_and_failures_pages(terminal):
    define, work, submit, drain = blocks("docs/workers.md", "sh")
    check, fail, rerun = blocks("docs/failures.md", "sh")
    (terminal.directory / "sync.py").write_text(blocks("docs/workers.md", "python")[0])
    start_with_worker(terminal)
    terminal.run(define)
    worker = start_worker(terminal, work)
    terminal.run(submit)
    assert "sync-42" in terminal.run(check)

    # The submission exits with the code of its job.
    group = blocks("docs/failures.md", "text")[-1].splitlines()[1].split()[0]
    assert group in terminal.run(f"set +e\n{fail}")
    terminal.run(rerun)
    jobs = terminal.query("job list --event sync")["items"]
    assert len(jobs) == 3, "the pages submit two jobs and rerun one"

    terminal.run(drain)
    worker.terminate()
    assert "[sync-42] synced account 42\n" in finish(worker)


def assert_shows_steps(output, table):
    for row in table.splitlines():
        cells = re.split(r"  +", row)
        assert re.search(f"{cells[0]} +{cells[1]} .*{cells[-1].strip('…')}", output), output


def test_nightly_page(terminal):
    page = "docs/nightly.md"
    *define, work, trial, look, rerun, export = blocks(page, "sh")
    notification, steps = blocks(page, "text")
    start_with_worker(terminal)
    terminal.run("".join(define))
    worker = start_worker(terminal, work)

    terminal.run(f"! {trial}")
    wait_for(lambda: terminal.query("event show alert").get("last_success"), "the notification")
    shown = terminal.run(look)
    assert "0 2 * * * (Europe/Berlin)" in shown
    assert_shows_steps(shown, steps)

    terminal.run(rerun)
    wait_for(lambda: terminal.query("event show nightly").get("last_success"), "the rerun")
    starts = terminal.query("pool show vendor")["window"]["count"]
    assert starts == 6, "the stock once, the invoices four times, and the report"
    terminal.run(f"{export}fermata apply -f night.yaml --check")
    worker.terminate()
    assert notification in finish(worker)


def test_workflows_page(terminal):
    page = "docs/workflows.md"
    define, work, show, rerun, work_on_steps, workflow = blocks(page, "sh")
    start_with_worker(terminal)
    terminal.run(define)
    start_worker(terminal, work)

    # The submission exits with an error, because the run fails.
    assert_shows_steps(terminal.run(f"set +e\n{show}"), blocks(page, "text")[0])
    terminal.run(rerun)
    wait_for(lambda: terminal.query("event show nightly").get("last_success"), "the rerun")
    assert len(terminal.query("job list --event stock")["items"]) == 1

    start_worker(terminal, work_on_steps)
    assert terminal.run(workflow).endswith("fetched everything\n")
    (parent,) = terminal.query("job list --event import")["items"]
    steps = terminal.query("job list --event fetch")["items"]
    assert parent["result"] == "succeeded"
    assert [step["pool"] for step in steps] == [f"node:fetch@{parent['id']}"] * 5


def test_pausing_on_call(terminal):
    *pauses, resume = blocks("docs/on-call.md", "sh")[1].splitlines(keepends=True)
    terminal.start_node()
    terminal.run("fermata quota set openai --max 5; fermata event set stock --quota openai")
    terminal.run("".join(pauses))
    assert "incident 7" in terminal.run("fermata quota show openai")
    for kind in ["quota", "pool", "event"]:
        assert "paused" in terminal.run(f"fermata {kind} list")

    held = terminal.run(resume)
    assert "acme" in held
    assert "stock" in held
    terminal.run("fermata job submit --quota openai --wait end")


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
