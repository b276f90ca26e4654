"""Runs the worker's state machine through the transcripts that all clients share. See their README."""

import json
import math
from pathlib import Path

import pytest

from fermata_client._worker.protocol import orders
from fermata_client._worker.protocol.events import Ending, MachineSettings, Room
from fermata_client._worker.protocol.machine import Machine

TRANSCRIPTS = Path(__file__).parents[2] / "tests/transcripts/worker"
RESPONSE = {
    "lease_ms": 60_000,
    "server_timeout_ms": 30_000,
    "launches": [],
    "started": [],
    "completed": [],
    "stop": [],
}


def key_of(id):
    job, attempt = id.split(":")
    return job, int(attempt)


def reference(id):
    return dict(zip(("job", "attempt"), key_of(id), strict=True))


def id_of(attempt):
    return "{job}:{attempt}".format(**attempt) if isinstance(attempt, dict) else "{}:{}".format(*attempt)


def in_seconds(fields):
    return {
        name.removesuffix("_ms"): it / 1000 if name.endswith("_ms") else it for name, it in fields.items()
    }


def without_defaults(**fields):
    return {name: value for name, value in fields.items() if value}


def machine_of(settings):
    defaults = {"events": ["e"], "grace": 10, "drain_timeout": math.inf, "requeue": True, "linger": 0}
    return Machine(MachineSettings(**defaults | {"can_kill": False} | in_seconds(settings)))


def response_of(event):
    response = RESPONSE | event
    for name in ("launches", "started", "completed", "no_retry", "stop", "follow"):
        if name in event:
            defaults = {"event": "e"} if name == "launches" else {}
            response[name] = [defaults | reference(item["id"]) | item for item in event[name]]
    return response


def feed(machine, time, event):
    match event:
        case {"response": kind}:
            machine.on_response(time, kind, response_of(event))
        case {"failed": kind}:
            machine.on_failed(time, kind, "")
        case {"rejected": kind, "status": status, "code": code}:
            machine.on_rejected(time, kind, status, code, "")
        case {"registered": kind}:
            machine.on_registered(time, kind)
        case {"fatal": _}:
            machine.on_fatal(time, "")
        case {"drain": fields}:
            machine.on_drain(time, **fields)
        case {"shut_down": _}:
            machine.on_shut_down(time)
        case {"stop": fields}:
            machine.on_stop(time, "", **in_seconds(fields))
        case {"room": fields}:
            machine.on_room(Room(**in_seconds(fields)))
        case {"admit": width}:
            machine.on_admit(width)
        case {"progress": _}:
            machine.on_progress()
        case {"declined": id}:
            machine.on_declined(key_of(id))
        case {"ended": id, "result": result, **flags}:
            size = flags.pop("bytes", 0)
            machine.on_ended(time, key_of(id), Ending(reference(id) | result, size, **flags))
        case {"abandoned": id}:
            machine.on_abandoned(time, key_of(id))
        case {"uploaded": id}:
            machine.on_uploaded(key_of(id), event.get("error"))
        case {"last_poll": _}:
            machine.orders.append(machine.last_poll(time))
        case _:
            pytest.fail(f"unknown event: {event}")


def shown_item(item):
    fields = {name: it for name, it in item.items() if name not in ("job", "attempt")}
    return {"id": id_of(item)} | fields | without_defaults(value_error="value_error" in item)


def shown_poll(poll, with_timeout):
    body = poll.body
    shown = without_defaults(
        poll=poll.kind,
        number=body["number"],
        wait_ms=body["wait_ms"],
        holds=sorted(map(id_of, body["holds"])),
        started=list(map(id_of, body.get("started", []))),
        completed=list(map(shown_item, body.get("completed", []))),
        no_retry=list(map(id_of, body.get("no_retry", []))),
        returned=list(map(id_of, body.get("returned", []))),
        run_ahead=body.get("run_ahead"),
        output=sorted(map(shown_item, body.get("output", [])), key=lambda it: it["id"]),
        progress=poll.must_list_progress,
        draining=body["draining"],
        busy=body.get("busy"),
        timeout_ms=with_timeout and round(poll.timeout * 1000),
    )
    return shown if body.get("requeue") else shown | {"requeue": False}


def shown(order, with_timeouts):
    match order:
        case orders.Poll():
            return shown_poll(order, with_timeouts)
        case orders.Register():
            return {"register": order.kind}
        case orders.Start():
            return without_defaults(start=id_of(order.key), traceparent=order.traceparent)
        case orders.Kill() | orders.Upload() | orders.Forget():
            return {type(order).__name__.lower(): id_of(order.key)}
        case orders.Stop():
            return {"stop": id_of(order.key), "reason": order.reason}
        case orders.DeclineResult():
            return {"decline_result": id_of(order.key), "is_stored": order.is_stored}
        case orders.FailUpload():
            return {"fail_upload": id_of(order.key), "code": order.code}
        case orders.Warn():
            return {"warn": order.topic}
        case orders.Exit():
            return without_defaults(
                exit=order.cause, ids=order.cause == "overdue" and list(map(id_of, order.keys))
            )
        case orders.Finish(outcome="rejected"):
            return {"finish": "rejected"}
    return without_defaults(
        finish=order.outcome,
        holds=sorted(map(id_of, order.holds or [])),
        omits_holds=order.holds is None,
        has_failed=bool(order.failure),
        not_requeued=order.not_requeued,
        unreported=order.unreported,
    )


def play(transcript):
    """Yields each step with the orders that the machine has given."""
    machine = machine_of(transcript.get("settings", {}))
    for number, step in enumerate(transcript["steps"]):
        # The nanoseconds make a deadline due despite rounding.
        time, events = step["at"] / 1000 + number * 1e-9, step.get("events", [])
        if number and not events:
            assert round(machine.wake_at * 1000) == step["at"]
        for event in events:
            feed(machine, time, event)
        if not any("last_poll" in event for event in events):
            machine.tick(time)
        yield step, [shown(order, transcript.get("shows_timeouts")) for order in machine.orders]
        machine.orders.clear()


@pytest.mark.parametrize("file", sorted(TRANSCRIPTS.glob("*.json")), ids=lambda file: file.stem)
def test_transcript(file):
    for step, given in play(json.loads(file.read_text())):
        assert given == step.get("orders", []), f"at {step['at']} ms"


def test_transcripts_are_found():
    assert any(TRANSCRIPTS.glob("*.json"))
