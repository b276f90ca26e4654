"""What a worker and its job check by themselves. clients/tests runs workers against real nodes."""

import pytest

from fermata_client import AsyncFermata, Fermata, RunningJob
from fermata_client._worker.handlers import describe


def handle(job): ...


async def ahandle(job): ...


def generate(job):
    yield


@pytest.mark.parametrize(
    ("handlers", "options", "message"),
    [
        ([handle], {}, "handlers: expected functions by event"),
        ({}, {}, "1 to 32 events"),
        ({"a": None}, {}, r"handlers\['a'\]"),
        ({"a": generate}, {}, "does not yield"),
        ({"a": ahandle}, {}, "need AsyncFermata"),
        ({"a": handle}, {"max_jobs": 0}, "max_jobs: expected 1 to"),
        ({"a": handle}, {"grace": -1}, "grace"),
        ({"a": handle}, {"concurrency": 2}, "expected handlers, max_jobs"),
    ],
)
def test_bad_worker_names_the_field(handlers, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        Fermata().worker(handlers, **options)


def test_worker_that_was_drained_first_sends_nothing():
    worker = Fermata("http://127.0.0.1:0").worker({"a": handle})
    worker.drain()
    worker.run()
    with pytest.raises(RuntimeError, match="runs once"):
        worker.run()
    assert AsyncFermata().worker({"a": ahandle})


def test_later_report_replaces_only_what_it_sets():
    job = RunningJob()
    job.report(cost={"tokens": 1.2, "images": 1}, throttled="30\r", window="rate:crm")
    job.report(cost={"tokens": 900}, retry=False)
    assert job.reported == {
        "cost": {"tokens": 900, "images": 1},
        "throttled": {"retry_after_s": 30, "window": "rate:crm"},
        "retry": False,
    }


@pytest.mark.parametrize(
    "report", [{"throttled": "soon"}, {"throttled": None}, {"tenant_only": True}, {"retry": "no"}]
)
def test_bad_report_records_nothing(report):
    job = RunningJob()
    with pytest.raises((TypeError, ValueError), match=next(iter(report))):
        job.report(cost={"tokens": 1}, **report)
    assert job.reported == {}


@pytest.mark.parametrize(
    ("error", "line"),
    [
        (KeyError("a"), "KeyError: 'a'"),
        (ValueError("first\nsecond" + "é" * 9000), "ValueError: first"),
        (ValueError("\ud800"), "ValueError: ?"),
        (SyntaxError("bad", ("a.py", 1, 1, "x =")), "SyntaxError: bad"),
    ],
)
def test_description_fits_and_ends_with_the_exception(error, line):
    description = describe(error)
    assert description.splitlines()[-1] == line and len(description.encode()) <= 4096
