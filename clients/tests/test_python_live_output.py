"""Readers follow the output and progress of Python handlers. drivers/live_output.py has them."""

import signal
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pytest

from harness.handlers import Event, Worker
from harness.scenario import Case
from harness.wait import wait_for

CUT = "[earlier output was cut]\n"
GAP = "[gap]\n"


def with_kinds(*kinds: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("event", kinds, indirect=True)


@pytest.fixture
def event(request, cluster, installed):
    case = Case(request.param, installed.driver_command(request.param), cluster)
    with cluster.repaired_afterwards(), case.cleanup:
        yield Event(case, retries=0)


def start_worker(event: Event, **options: Any) -> Worker:
    options = {"events": [event.id], "max_jobs": 2, **options}
    return Worker(event.case, {}, options, program="live_output")


class Reader:
    """Submits a job of these steps, and follows it once it runs."""

    def __init__(self, event: Event, *steps: list[Any]) -> None:
        self.cluster, self.job = event.case.cluster, event.submit({"steps": steps})
        self.text, self.has_ended = "", False
        self._position: dict[str, int] = {}
        event.wait_for(self.job, "active")

    def read_until(self, condition: Callable[[], object]) -> str:
        def read() -> object:
            query = urlencode(self._position | {"wait_ms": 1000})
            response = self.cluster.api("GET", f"/v1/jobs/{self.job}/output?{query}")
            self._position = {name: response[name] for name in ("attempt", "offset")}
            self.text += (GAP if response.get("gap") else "") + response["text"]
            self.has_ended = response.get("ended", False)
            return condition()

        wait_for(read, f"the output of job {self.job}")
        return self.text

    def read_to(self, text: str) -> str:
        return self.read_until(lambda: text in self.text)

    def read_all(self) -> str:
        return self.read_until(lambda: self.has_ended)


@with_kinds("sync", "asyncio", "processes", "gevent")
def test_reader_follows_a_job_to_its_traceback(event):
    start_worker(event)
    reader = Reader(
        event,
        ["print", "private"],
        ["progress", 1, 3],
        ["log", "één"],
        ["logging", "two"],
        ["until", str(event.gate)],
        ["logging_in_pool", "three"],
        ["raise", "no such row"],
    )
    assert reader.read_to("two\n") == "één\ntwo\n"
    assert event.case.cluster.job(reader.job)["progress"] == {"done": 1, "total": 3}
    event.release()
    text = reader.read_all()
    assert text.startswith("één\ntwo\nthree\nTraceback") and text.count("Traceback") == 1
    job = event.wait_for(reader.job)
    assert (job["description"] + "\n", job["error"]) == (text, "LookupError: no such row")


@with_kinds("sync")
def test_progress_is_fresh_without_a_reader(event):
    start_worker(event)
    later = event.gate.with_name("later")
    steps = [["progress", 0, 100], ["until", str(event.gate)], ["progress", 100 / 3, 100]]
    job = event.submit({"steps": [*steps, ["until", str(later)]]})

    def has_done(done: int) -> bool:
        return event.case.cluster.job(job).get("progress") == {"done": done, "total": 100}

    wait_for(lambda: has_done(0), "the first progress")
    event.release()
    began = time.monotonic()
    wait_for(lambda: has_done(33), "the new progress")
    # It allows for a loaded machine. A long poll lasts 10 seconds.
    assert time.monotonic() - began < 6
    later.touch()
    assert event.wait_for(job)["result"] == "succeeded"


@with_kinds("processes")
@pytest.mark.parametrize(
    ("step", "cause"), [(["kill"], "was killed by SIGKILL"), (["exit", 3], "exited with code 3")]
)
def test_last_line_before_a_crash_arrives(event, step, cause):
    start_worker(event)
    reader = Reader(event, ["log", "first"], ["until", str(event.gate)], ["log", "last"], step)
    reader.read_to("first\n")
    event.release()
    text = reader.read_all()
    assert text.startswith(f"first\nlast\nthe handler's process {cause}")
    assert event.wait_for(reader.job)["description"] + "\n" == text


@with_kinds("sync", "processes")
def test_reader_learns_why_a_handler_was_killed(event):
    start_worker(event, grace=0)
    reader = Reader(event, ["log", "first"], ["until", str(event.gate)])
    reader.read_to("first\n")
    event.case.cluster.api("POST", f"/v1/jobs/{reader.job}/cancel", {})
    assert reader.read_all().startswith("first\nthe handler did not stop")


@with_kinds("sync", "asyncio", "processes")
def test_flood_leaves_a_quiet_job_whole(event):
    start_worker(event)
    flood = Reader(event, ["flood"])
    flood.read_until(lambda: GAP in flood.text and "€\n" in flood.text)
    quiet = Reader(event, ["log", "first"], ["until", str(event.gate)], ["log", "last"])
    quiet.read_to("first\n")
    event.release()
    assert quiet.read_all() == "first\nlast\n"
    event.case.cluster.api("POST", f"/v1/jobs/{flood.job}/cancel", {})
    assert flood.read_all().endswith("€\nstopped: it was cancelled\n")
    for part in flood.text.split(GAP):
        # A gap can cut the first and the last line.
        numbers = [int(line.removesuffix(" €€€")) for line in part.splitlines()[1:-1]]
        assert all(after == before + 1 for before, after in zip(numbers, numbers[1:], strict=False))


@with_kinds("sync", "processes")
def test_cuts_fall_between_characters(event):
    start_worker(event)
    steps = [["log", "first"], ["until", str(event.gate)], ["log", "😀", 100_000], ["log", "z"]]
    reader = Reader(event, *steps)
    reader.read_to("first\n")
    event.release()
    assert reader.read_all() == f"first\n{GAP}{'😀' * 65_535}\nz\n"
    assert event.wait_for(reader.job)["description"] == f"{CUT}{'😀' * 1017}\nz"
    failed = event.wait_for(event.submit({"steps": [["log", "😀", 100_000], ["raise", "why"]]}))
    assert failed["description"].startswith(f"{CUT}😀") and failed["error"] == "LookupError: why"
    assert 16_380 < len(failed["description"].encode()) <= 16_384


@with_kinds("sync")
def test_reader_continues_after_a_failover(event):
    start_worker(event)
    reader = Reader(event, ["log", "first"], ["until", str(event.gate)], ["log", "last"])
    reader.read_to("first\n")
    event.case.cluster.fail_leader(signal.SIGKILL)
    event.release()
    assert reader.read_all() == "first\nlast\n"
