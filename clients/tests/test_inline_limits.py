"""Jobs that carry their own limits, and the steps of a workflow."""

import re
import subprocess
import sys

from harness.installed import CLIENTS
from harness.scenario import Case, Each

ONE_AT_A_TIME = [{"type": "job", "amount": 1}, {"type": "queue", "amount": 5}]


def every_field(key):
    bucket = {"style": "token_bucket", "burst": 2, "mode": "wait"}
    return [
        {"type": "job", "amount": 3, "rate": 9, "window": 10, "align": "utc", "cap_key": key},
        {"type": "queue", "amount": 5},
        {"type": "rate", "key": key, "count": 4, "per_seconds": 60, **bucket},
        {"type": "time", "duration": 600},
        {"type": "retry", "amount": 2, "duration": 1, "backoff": 2},
    ]


def spelled(case: Case, limits):
    names = {"cap_key": "capKey", "per_seconds": "perSeconds"} if case.kind == "typescript" else {}
    return [{names.get(name, name): value for name, value in limit.items()} for limit in limits]


def driver_with_limits(case: Case):
    created = case.cluster.cli("key", "create", case.name(), "--role", "submitter", "--limits")
    assert created.returncode == 0, created.stderr
    return case.driver({"FERMATA_API_KEY": created.stdout.strip()})


def event_without_workers(case: Case) -> str:
    event = case.name()
    case.cluster.api("PUT", f"/v1/events/{event}", {"targets": [event]})
    return event


def test_job_carries_its_limits(each: Each, cluster):
    @each
    def _(case: Case):
        driver, event, key = driver_with_limits(case), event_without_workers(case), case.name()
        limits = every_field(key)
        # TypeScript also accepts the API's names.
        for given in (spelled(case, limits), limits):
            job = cluster.job(driver.call("submit", event=event, limits=given)["id"])
            assert (job["state"], job["pool"]) == ("queued", f"cap:{key}")
            stored = {each["limit"]["type"]: each["limit"] for each in job["limits"]}
            for limit in limits:
                assert limit.items() <= stored[limit["type"]].items()
            driver.call("cancel_job", id=job["id"])

        misspelt = [{"type": "job", "amonut": 3}]
        assert (
            "amonut" in driver.fails("ApiError", "submit", event=event, limits=misspelt)["message"]
        )


def test_job_over_its_limit_is_an_error(each: Each, cluster):
    @each
    def _(case: Case):
        driver, event, key = driver_with_limits(case), event_without_workers(case), case.name()
        cluster.api("PUT", f"/v1/overrides/cap:{key}", {"amount": 0})
        slot = spelled(case, [{"type": "job", "amount": 1, "cap_key": key}])
        driver.fails("QuotaTimeout", "submit", event=event, limits=slot)
        queued = [*slot, {"type": "queue", "amount": 1}]
        job = driver.call("submit", event=event, limits=queued)
        driver.fails("QueueFull", "submit", event=event, limits=queued)
        driver.call("cancel_job", id=job["id"])


def test_step_runs_in_its_nodes_pool(each: Each, cluster):
    @each
    def _(case: Case):
        driver, event, workflow = case.driver(), event_without_workers(case), case.name()
        nodes = [{"id": "fetch", "event": event, "limits": ONE_AT_A_TIME}]
        cluster.api("PUT", f"/v1/events/{workflow}", {"type": "workflow", "nodes": nodes})
        parent = driver.call("submit", event=workflow)["id"]
        step = driver.call("submit", event=event, workflow={"job": parent, "node": "fetch"})
        assert cluster.job(step["id"])["pool"] == f"node:fetch@{parent}"

        unknown = {"job": parent, "node": "parse"}
        assert (
            "parse" in driver.fails("ApiError", "submit", event=event, workflow=unknown)["message"]
        )
        for id in (step["id"], parent):
            driver.call("cancel_job", id=id)


def rejected_lines(command, path, program):
    path.write_text(program)
    result = subprocess.run([*command, path.name], cwd=path.parent, capture_output=True, text=True)
    return {int(line) for line in re.findall(rf"(?m)^{path.name}[:(](\d+).*error", result.stdout)}


def test_python_types(installed, tmp_path):
    program = f"""from fermata_client import AsyncFermata, Fermata, InlineLimit
limits: list[InlineLimit] = {every_field("crm")}
Fermata().submit("sync", limits=limits, workflow={{"job": "run-1", "node": "fetch"}})
job = AsyncFermata().submit("sync", limits=[{{"type": "job", "amount": 3}}])
Fermata().submit("sync", limits=[{{"type": "job", "amonut": 3}}])
Fermata().submit("sync", limits=[{{"type": "rate", "key": "mail"}}])
Fermata().submit("sync", workflow={{"job": "run-1"}})
"""
    mypy = [sys.executable, "-m", "mypy", "--python-executable", installed.python]
    assert rejected_lines(mypy, tmp_path / "types_test.py", program) == {5, 6, 7}


def test_typescript_types(installed):
    limits = str(every_field("crm")).replace("cap_key", "capKey").replace("per_s", "perS")
    program = f"""import {{ Fermata, type InlineLimit }} from "fermata-client";
const limits: InlineLimit[] = {limits};
new Fermata().submit("sync", {{ limits, workflow: {{ job: "run-1", node: "fetch" }} }});
new Fermata().submit("sync", {{ limits: [{{ type: "job", amount: 3 }}] }});
new Fermata().submit("sync", {{ limits: [{{ type: "job", amonut: 3 }}] }});
new Fermata().submit("sync", {{ limits: [{{ type: "rate", key: "mail" }}] }});
new Fermata().submit("sync", {{ workflow: {{ job: "run-1" }} }});
"""
    compiler = CLIENTS / "typescript/node_modules/.bin/tsc"
    tsc = [compiler, "--noEmit", "--strict", "--skipLibCheck", "--module", "node16"]
    assert rejected_lines(tsc, installed.node_dir / "types_test.mts", program) == {5, 6, 7}
