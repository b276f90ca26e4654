"""With default settings, each tenant pays for its own work and for nothing else."""

import os
import random
import subprocess
from collections import Counter

from harness.driver import client_environment
from harness.handlers import Event, new_key
from harness.scenario import SHORT_LEASE_S, Case, Each
from harness.spending import Journal, Step, ledger
from harness.wait import wait_for

PLENTY = 10**9
DIRECT_WAYS = ["permit", "take", "try_take", "charge", "executor", "thread", "background"]
TENANTS = ["acme", "globex", "initech"]

# A job's command, which spends its step's tokens in two halves.
COMMAND = """
eval "$(echo "$FERMATA_PARAMS" | jq -r '.step | @sh "id=\\(.id) half=\\(.tokens / 2)"')"
"$1" exec --quota "$2" --cost "tokens=$half" -- true &&
  "$1" quota charge "$2" --cost "tokens=$half" &&
  echo "{\\"made\\": \\"$id\\"}" >> "$3"
"""


def succeed(event: Event, steps: list[Step], **fields) -> None:
    job = event.wait_for(event.submit({"steps": steps}, **fields))
    assert job["result"] == "succeeded", job


def test_killed_waiter_is_not_billed_when_the_quota_opens(each: Each, cluster):
    @each
    def _(case: Case):
        holder, waiter, quota = case.driver(), case.driver(), case.quota(max=1, tokens=PLENTY)
        holder.call("permit", quota=quota, cost={"tokens": 7}, tenant="globex")
        permit = {"op": "use", "quota": quota, "tenant": "acme", "cost": {"tokens": 50_000}}
        waiter.call("spawn", calls=[{**permit, "lease_s": SHORT_LEASE_S}] * 10)
        cluster.wait_for_usage(quota, queued=10)
        waiter.kill()
        cluster.api(
            "PUT", f"/v1/quotas/{quota}", cluster.api("GET", f"/v1/quotas/{quota}") | {"max": 20}
        )
        holder.call("leave")
        cluster.wait_for_usage(quota, running=0, queued=0)
        assert cluster.used(quota)["tokens"] == 7 and ledger(case, quota) == {"globex": 7}


def test_work_has_its_own_tenant_then_its_events_then_its_jobs(each: Each, cluster):
    @each
    def _(case: Case):
        journal, quota = Journal(case), case.quota(tokens=PLENTY)
        event, child = Event(case), Event(case, quota=quota)
        house = Event(case, quota=quota, tenant="house")
        journal.worker(event, child, house)
        steps = [journal.step(way, quota, 100) for way in DIRECT_WAYS]
        steps += [journal.step("submit", quota, 100, event=it.id) for it in (child, house)]
        for tenant, tokens in (("globex", 10), (None, 1)):
            ways = ("permit", "take", "charge", "submit")
            steps += [
                journal.step(way, quota, tokens, tenant=tenant, event=house.id) for way in ways
            ]
        succeed(event, steps, tenant="acme")
        wait_for(lambda: len(journal.notes("made")) == len(steps), "the submitted jobs")
        cluster.wait_for_usage(quota, running=0)
        assert ledger(case, quota) == {"acme": 800, "house": 100, "globex": 40, None: 4}


def test_jobs_tenant_is_dropped_if_the_key_may_not_name_it(each: Each):
    @each
    def _(case: Case):
        journal, quota, event = Journal(case), case.quota(tokens=PLENTY), Event(case)
        journal.worker(event, key=case.key(tenants=["own"]))
        succeed(event, [journal.step(way, quota, 1) for way in DIRECT_WAYS[:4]], tenant="acme")
        assert ledger(case, quota) == {"own": 4}


def test_shared_pool_uses_the_slot_and_tenant_of_each_job(each: Each):
    """In Node.js, the second job also fails if it sees the first one's `enterWith`."""

    @each
    def _(case: Case):
        journal, quota = Journal(case), case.quota(max=1, tokens=PLENTY)
        event = Event(case, quota=quota)
        keys = {role: new_key(case, role, owner=event.id) for role in ("worker", "submitter")}
        journal.worker(event, key=keys["submitter"], FERMATA_API_KEY=keys["worker"])
        for tenant in TENANTS:
            steps = [journal.step(way, quota, 10) for way in ("executor", "thread")]
            succeed(event, steps, tenant=tenant, cost={"tokens": 0})
        assert ledger(case, quota) == dict.fromkeys(TENANTS, 20)


def test_process_under_exec_bills_its_tenant_in_another_quota(each: Each):
    @each
    def _(case: Case):
        other = case.quota(tokens=PLENTY)
        driver = case.driver_under_exec("--quota", case.quota(), "--tenant", "acme")
        for op in ("use", "take", "try_take", "charge"):
            driver.call(op, quota=other, cost={"tokens": 1})
        assert ledger(case, other) == {"acme": 4}


class Load:
    """Random jobs that spend in every way. Each step records who must pay for it."""

    def __init__(self, case: Case, seed: int) -> None:
        self.case, self.random, self.journal = case, random.Random(seed), Journal(case)
        self.quota, self.other = case.quota(max=3, tokens=PLENTY), case.quota(tokens=PLENTY)
        self.steps: dict[str, Step] = {}
        worker_id = case.name()
        self.child = Event(case, quota=self.quota)
        self.house = Event(case, quota=self.quota, tenant="house")
        self.command = Event(case, quota=case.quota(tokens=PLENTY), targets=[worker_id])
        self.unharmed = Event(case)
        self.journal.worker(self.child, self.house, self.unharmed)
        cluster, key = case.cluster, f"FERMATA_API_KEY={case.cluster.keys['submitter']}"
        script = [
            "env",
            key,
            "sh",
            "-c",
            COMMAND,
            "sh",
            cluster.binary,
            self.other,
            self.journal.path,
        ]
        flags = ["--server", worker_id, "--event", self.command.id]
        worker = subprocess.Popen(
            [cluster.binary, "worker", *flags, "--", *script], env=client_environment(cluster.env())
        )
        case.cleanup.enter_context(worker)
        case.cleanup.callback(worker.kill)

    def submit(self, event: Event) -> str:
        tenant = self.random.choice(TENANTS)
        specs = [{"way": way} for way in DIRECT_WAYS] + [
            {"event": self.child.id},
            {"event": self.child.id, "options": {"dedup_key": "sync", "delay": 1}},
            {"event": self.house.id, "payer": "house"},
            {"event": self.command.id, "quota": self.other},
        ]
        defaults = {"way": "submit", "quota": self.quota, "payer": tenant, "lease_s": SHORT_LEASE_S}
        steps = [
            self.journal.step(tokens=2 * self.random.randint(50, 500), **defaults | spec)
            for spec in self.random.sample(specs, len(specs))
        ]
        self.steps |= {step["id"]: step for step in steps}
        return event.submit({"steps": steps}, tenant=tenant)

    def kill_a_worker(self, closed: str) -> None:
        """Kills it in the middle of its jobs, while one of them waits for permits of `closed`."""
        event, journal = Event(self.case, retries=0), self.journal
        worker = journal.worker(event)
        queued = self.case.cluster.usage(closed)["queued"]
        waiters = [journal.step("permit", closed, 50_000, lease_s=SHORT_LEASE_S) for _ in range(5)]
        event.submit({"at_once": waiters}, tenant="acme")
        self.case.cluster.wait_for_usage(closed, queued=queued + 5)
        count = len(journal.notes("began")) + self.random.randint(5, 25)
        for _ in range(3):
            self.submit(event)
        wait_for(lambda: len(journal.notes("began")) >= count, "the moment of the kill")
        worker.kill()

    def tokens(self, ids, quota: str) -> Counter:
        total = Counter()
        for step in map(self.steps.get, ids):
            if step["quota"] == quota:
                total[step["payer"]] += step["tokens"]
        return total


def test_ledger_equals_the_calls_that_were_made(each: Each, cluster):
    seed = int(os.environ.get("FERMATA_SEED") or random.randrange(2**32))
    print(f"repeat with: FERMATA_SEED={seed} scripts/check-clients shared -k ledger_equals")

    @each
    def _(case: Case):
        load = Load(case, seed)
        journal = load.journal
        closed = case.quota(requests=1, tokens=PLENTY)
        cluster.api("POST", f"/v1/quotas/{closed}/take", {"cost": {"tokens": 0}})
        jobs = [load.submit(load.unharmed) for _ in range(3)]
        load.kill_a_worker(closed)
        cluster.api("PUT", f"/v1/quotas/{closed}", {"units": ["tokens"]})
        for job in jobs:
            assert load.unharmed.wait_for(job)["result"] == "succeeded"

        def is_idle() -> bool:
            events = (load.child, load.house, load.command)
            jobs = [
                job
                for it in events
                for job in cluster.api("GET", f"/v1/jobs?event={it.id}")["items"]
            ]
            return all(job["state"] in ("complete", "aborted") for job in jobs)

        wait_for(is_idle, "the submitted jobs")
        for quota in (load.quota, load.other, closed):
            cluster.wait_for_usage(quota, running=0, queued=0)

        made, submitted = journal.notes("made").keys(), journal.notes("submitted")
        for id, note in submitted.items():
            # A dedup key may have joined other work, but only of the same tenant.
            done = cluster.job(note["job"])["params"]["step"]
            assert done["id"] in made and done["payer"] == load.steps[id]["payer"]
        in_flight = journal.notes("began").keys() - made - submitted.keys()
        assert len(in_flight) <= 3, "each job that was killed has at most one"
        assert not ledger(case, closed)
        for quota in (load.quota, load.other):
            least = load.tokens(made, quota)
            assert least and least <= ledger(case, quota) <= least + load.tokens(in_flight, quota)


def test_work_inside_a_permit_has_the_tenant_that_the_cluster_gave_it(each: Each, cluster):
    @each
    def _(case: Case):
        parent, outer, inner = case.quota(tokens=PLENTY), case.name(), case.name()
        for name in (outer, inner):
            cluster.api("PUT", f"/v1/quotas/{name}", {"parents": [parent], "units": ["tokens"]})
        work = [{"op": op, "quota": inner, "cost": {"tokens": 5}} for op in ("charge", "take")]
        block = {"op": "nested", "quota": inner, "cost": {"tokens": 1}, "inner": work}
        case.driver().call("nested", quota=outer, tenant="acme", cost={"tokens": 0}, inner=[block])
        cluster.wait_for_usage(parent, running=0)
        assert ledger(case, inner) == {"acme": 11}
