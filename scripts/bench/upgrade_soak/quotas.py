"""The quotas, tenants and settings, and random edits of them."""

import time
from collections import Counter
from datetime import datetime, timedelta, timezone
from random import Random

from .nodes import SoakCluster

PARENT = "org"
# The shared budget of this child runs out.
CAPPED = "batch"
CHILDREN = ("chat", "search", CAPPED)
PAYING = [f"paying-{number}" for number in range(300)]
# These keep their plan, and the busier ones use up its budget.
TRIAL = [f"trial-{number}" for number in range(20)]
AMPLE_TOKENS = 10**10

PLAIN_EVENT = "soak"
# No worker is in its group, so its jobs time out, and must delay no others meanwhile.
STRANDED_EVENT = "stranded"
# The jobs of each event wait in a lane of their own.
LANE_EVENTS: dict[str, dict[str, object]] = {
    "east": {"targets": ["east"]},
    "limited": {"max": 2},
    "rated": {
        "limits": [{"type": "rate", "key": "mail", "count": 2, "per_seconds": 1, "mode": "wait"}]
    },
    STRANDED_EVENT: {"targets": ["north"]},
}

SETTINGS = (
    "retention_s=60 failed_retention_s=60 params_bytes_max=65536 "
    "server_timeout_s=10 job_timeout_s=15"
)


class Quotas:
    def __init__(self, cluster: SoakCluster, random: Random, minutes: float) -> None:
        self.trial_budget = round(1_000 * minutes)
        self.capped_budget = round(12_000 * minutes)
        self.edits: Counter[str] = Counter()
        self.failures: list[str] = []
        self._cluster, self._random = cluster, random
        # No billing month may end during the run.
        self._starts_on = (datetime.now(timezone.utc) - timedelta(days=10)).day

    def define(self) -> None:
        run, ample = self._cluster.run, self._budget(AMPLE_TOKENS)
        run(f"settings set {SETTINGS}")
        self._cluster.api("PUT", f"/v1/events/{PLAIN_EVENT}", {})
        per_tenant = "--tenant-max 4 --tenant-rate 20/5s --tenant-rate"
        run(f"quota set {PARENT} --max 30 --rate {ample} --rate 300/1s {per_tenant} {ample}")
        plans = {"gold": ample, "silver": ample, "trial": self._budget(self.trial_budget)}
        for plan, budget in plans.items():
            run(f"quota set {PARENT} --plan {plan} {per_tenant} {budget}")
        run(f"quota assign {PARENT} --plan trial {' '.join(TRIAL)}")
        for child in CHILDREN:
            budget = self._budget(self.capped_budget) if child == CAPPED else ample
            limits = f"--max 10 --rate {budget} --rate 100/1s --tenant-rate {ample}"
            run(f"quota set {child} --parent {PARENT} {limits}")
        for event, definition in LANE_EVENTS.items():
            self._cluster.api("PUT", f"/v1/events/{event}", definition)

    def edit(self) -> None:
        expiry_s, start = self._random.randint(1, 5), time.monotonic()
        command = self._choose_edit(f"--for {expiry_s}s")
        result = self._cluster.cli(*command.split())
        line = f"fermata {command} exited with {result.returncode}: {result.stderr.strip()}"
        with (self._cluster.directory / "edits.txt").open("a") as log:
            print(f"{time.time():.3f} {line}", file=log)
        outcome = {0: "applied", 5: "unavailable", 6: "unknown"}.get(result.returncode, "rejected")
        if "invalid expires_at" in result.stderr and time.monotonic() - start > expiry_s:
            outcome = "expired during an outage"
        self.edits[outcome] += 1
        if outcome == "rejected":
            self.failures.append(line)

    def _choose_edit(self, expiry: str) -> str:
        pick, number = self._random.choice, self._random.randint
        child, plan = pick(CHILDREN), pick(["gold", "silver"])
        style = pick(["sliding", "fixed", "token_bucket"])
        tenants = " ".join(self._random.sample(PAYING, 3))
        scopes = [child, f"{PARENT} --tenant {pick(PAYING[:20])}", "event:east", "rate:mail"]
        edits = [
            f"quota set {child} --rate {number(40, 150)}/1s,style={style}",
            f"quota set {child} --rate tokens={number(10, 40)}k/5s,style={style}",
            f"quota set {child} --max {number(3, 12)}",
            f"quota set {PARENT} --max {number(8, 30)} --rate {number(100, 300)}/1s,style={style}",
            f"quota set {PARENT} --rate {self._budget(AMPLE_TOKENS + number(0, 1000))}",
            f"quota set {PARENT} --tenant-rate {number(3, 20)}/5s,style={style}",
            f"quota set {PARENT} --plan {plan} --tenant-rate {number(3, 40)}/5s,style={style}",
            f"quota set {PARENT} --plan {pick([plan, 'trial'])} --weight {number(1, 5)}"
            f" --tenant-max {number(1, 6)}",
            f"quota assign {PARENT} {tenants} --plan {plan}",
            f"quota assign {PARENT} {tenants} --no-plan",
            f"override set {child} --max {number(0, 20)} {expiry}",
            f"override set {pick([child, PARENT])} --rate {number(20, 200)}/1s {expiry}",
            f"override set {PARENT} --tenant {pick(PAYING)} --rate {number(1, 50)}/5s {expiry}",
            f"pause {pick(scopes)} {expiry}",
            f"resume {pick(scopes)}",
            f"event set limited --max {number(1, 3)}",
        ]
        return pick(edits)

    def _budget(self, tokens: int) -> str:
        return f"tokens={tokens}/month,starts_on={self._starts_on}"
