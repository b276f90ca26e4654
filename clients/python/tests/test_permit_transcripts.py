"""Runs the permit's state machine through the transcripts that all clients share."""

import json
import math
from dataclasses import asdict, is_dataclass
from pathlib import Path

import pytest

from fermata_client._quotas.permit_machine import PermitMachine, Problem, Settings

PATHS = sorted((Path(__file__).parents[2] / "tests/transcripts/permit").glob("*.json"))
SETTINGS = {"lease_ms": 30_000, "usable_ms": 25_000, "fail_open": False}
TIMES = ("deadline", "sent_at", "outage_at", "since", "until", "usable_until")
DURATIONS = ("lease", "usable", "delay", "after", "retry_after")


def in_seconds(fields):
    return {
        name.removesuffix("_ms"): value / 1000 if name in TIMES or name.endswith("_ms") else value
        for name, value in fields.items()
    }


def apply(machine, now, event):
    name, fields = (event, {}) if isinstance(event, str) else next(iter(event.items()))
    fields, method = in_seconds(fields), getattr(machine, name)
    match name:
        case "response":
            return method(now, **{"sent_at": now} | fields)
        case "report":
            return method(now, fields.get("job"))
        case "error":
            return method(now, Problem(**fields))
        case "watch_error":
            return method(Problem(**fields))
        case "acquire" | "requeue" | "wake":
            return method(now, **fields)
    return method(**fields)


def written(order):
    """An order in the notation of the transcripts."""
    fields = {}
    for name, value in (asdict(order) if is_dataclass(order) else {}).items():
        if value in (None, math.inf) or (name, value) == ("after", 0):
            continue
        if name == "job":
            fields["attempt"] = value["attempt"]
        elif name in TIMES or name in DURATIONS:
            fields[name if name in TIMES else f"{name}_ms"] = round(value * 1000)
        else:
            fields[name] = value
    name = type(order).__name__.lower()
    return {name: fields} if fields else name


def test_transcripts_are_found():
    assert PATHS


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_transcript(path):
    story = json.loads(path.read_text(encoding="utf-8"))
    machine = PermitMachine(Settings(**in_seconds(SETTINGS | story.get("settings", {}))))
    state = "idle"
    for number, step in enumerate(story["steps"], 1):
        orders = [written(order) for order in apply(machine, step["at"] / 1000, step["event"])]
        state = step.get("state", state)
        assert (orders, machine.state) == (step["orders"], state), f"step {number}"
