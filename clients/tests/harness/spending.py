"""Starts workers that run drivers/spenders.*, and reads their journal and the cluster's ledger."""

import json
import tempfile
from collections import Counter
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from .handlers import Event, Worker
from .scenario import Case

Step = dict[str, Any]


class Journal:
    """What the callers say that they have done. It outlives those that are killed."""

    def __init__(self, case: Case) -> None:
        self.case = case
        self.path = Path(case.cleanup.enter_context(tempfile.TemporaryDirectory())) / "journal"
        self.path.touch()

    def worker(self, *events: Event, key: str | None = None, **env: str) -> Worker:
        options = {
            "events": [event.id for event in events],
            "max_jobs": 4,
            "journal": str(self.path),
            "permit_key": key or self.case.cluster.keys["submitter"],
        }
        return Worker(self.case, env, options, program="spenders")

    def step(self, way: str, quota: str, tokens: int, **fields: Any) -> Step:
        spec = {"way": way, "quota": quota, "tokens": tokens, "lease_s": 30, "options": {}}
        return {"id": self.case.name(), **spec, **fields}

    def notes(self, what: str) -> dict[str, Any]:
        """By the ID of their step."""
        *lines, _unfinished = self.path.read_text().split("\n")
        return {note[what]: note for note in map(json.loads, lines) if what in note}


def ledger(case: Case, quota: str) -> Counter[str | None]:
    """This month's tokens by tenant. None has those that are billed to nobody."""
    month = datetime.now(timezone.utc).strftime("%Y-%m")
    report = case.cluster.api("GET", f"/v1/usage/cap:{quota}?month={month}&by=tenant")

    def tokens(row: Any) -> int:
        return int(row.get("units", {}).get("tokens", 0))

    billed: Counter[str | None] = Counter()
    for row in report.get("tenants", []):
        if row.get("tenant"):
            billed[row["tenant"]] = tokens(row)
    billed[None] = tokens(report["total"]) - billed.total()
    return +billed
