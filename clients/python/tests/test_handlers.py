"""What a worker and its job check by themselves. clients/tests runs workers against real nodes."""

import asyncio
import functools
import queue
import subprocess
from unittest.mock import Mock

import httpx2
import pytest
from conftest import wait_for

from fermata_client import AsyncFermata, Fermata, JobStopped, RunningJob
from fermata_client._context.attempt import SHUTDOWN, TIME_LIMIT
from fermata_client._worker import options
from fermata_client._worker.handlers.asyncio_tasks import AsyncioTasks
from fermata_client._worker.handlers.errors import TRACEBACK_BYTES_MAX, describe
from fermata_client._worker.handlers.execution import Execution, Threads


def handle(job): ...


async def ahandle(job): ...


def generate(job):
    yield


@pytest.mark.parametrize(
    ("handlers", "given", "message"),
    [
        ([handle], {}, "handlers: expected functions by event"),
        ({}, {}, "1 to 1024 events"),
        ({"a": None}, {}, r"handlers\['a'\]"),
        ({"a": generate}, {}, "does not yield"),
        ({"a": ahandle}, {}, "need AsyncFermata"),
        ({"a": handle}, {"max_jobs": 0}, "max_jobs: expected 1 to"),
        ({"a": handle}, {"grace": -1}, "grace"),
        ({"a": handle}, {"concurrency": 2}, "expected handlers, max_jobs"),
    ],
)
def test_bad_worker_names_the_field(handlers, given, message):
    with pytest.raises((TypeError, ValueError), match=message):
        Fermata().worker(handlers, **given)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, 4),
        ({"cpu.max": "max 100000\n"}, 4),
        ({"cpu.max": "50000 100000\n"}, 1),
        ({"cpu.max": "800000 100000\n"}, 4),
        ({"cpu/cpu.cfs_quota_us": "250000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 2),
        ({"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 4),
    ],
)
def test_max_jobs_defaults_to_the_usable_cpus(files, expected, tmp_path, monkeypatch):
    (tmp_path / "cpu").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(options, "CGROUP", tmp_path)
    monkeypatch.setattr(options.os, "sched_getaffinity", lambda pid: {0, 1, 2, 3}, raising=False)
    assert options.checked({"a": handle}, [], {}, is_async=False).max_jobs == expected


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
    "report",
    [
        {"throttled": "soon"},
        {"throttled": None},
        {"tenant_only": True},
        {"retry": "no"},
        {"window": "\ud800", "throttled": 1},
    ],
)
def test_bad_report_records_nothing(report):
    job = RunningJob()
    with pytest.raises((TypeError, ValueError), match=next(iter(report))):
        job.report(cost={"tokens": 1}, **report)
    assert job.reported == {}


def caused(error, cause):
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "line"),
    [
        (ValueError("\n  late\nmore"), "ValueError: late"),
        (ValueError(), "ValueError"),
        (caused(OSError("a"), caused(TypeError("b"), KeyError("c"))), "OSError: a, caused by KeyError: 'c'"),
        (KeyError("a"), "KeyError: 'a'"),
        (ValueError("first\nsecond" + "é" * 90_000), "ValueError: first"),
        (ValueError("\ud800"), "ValueError: ?"),
        (SyntaxError("bad", ("a.py", 1, 1, "x =")), "SyntaxError: bad"),
    ],
)
def test_description_fits_and_ends_with_the_exception(error, line):
    description = describe(error)
    assert description.splitlines()[-1] == line and len(description.encode()) <= TRACEBACK_BYTES_MAX


class BadAttributes(Exception):
    def __getattr__(self, name):
        raise KeyError(name)


class BadText(BadAttributes):
    def __str__(self):
        raise SystemExit(0)


class Opaque(BaseException):
    def __getattribute__(self, name):
        raise KeyError(name)


class Falsy(Exception):
    def __bool__(self):
        return False


class Awaitable:
    def __await__(self):
        yield


async def agenerate(job):
    yield


def raising(kind, *args):
    def handler(job):
        raise kind(*args)

    return handler


def result_of(handler, executor):
    """Calls a handler as a worker does."""
    ended = queue.SimpleQueue()
    execution = Execution(RunningJob(), Mock(), ended.put)

    async def call():
        executor({"test": handler}).start([execution])
        return await asyncio.to_thread(ended.get, timeout=20)

    return asyncio.run(call()).result


@pytest.mark.parametrize("executor", [Threads, AsyncioTasks])
@pytest.mark.parametrize(
    ("handler", "line"),
    [
        (raising(BadAttributes, "gone"), "BadAttributes: gone"),
        (raising(BadText), "BadText"),
        (raising(Opaque, "gone"), "Opaque: gone"),
        (raising(Falsy), "Falsy"),
        (raising(GeneratorExit), "GeneratorExit"),
        (raising(StopIteration), "StopIteration"),
        (raising(KeyboardInterrupt), "KeyboardInterrupt"),
        (raising(asyncio.CancelledError), "CancelledError"),
        (raising(JobStopped, "made up"), "JobStopped: made up"),
        (raising(SystemExit, 2), "SystemExit: 2"),
        (raising(SystemExit, ""), "SystemExit"),
        (lambda job: generate(job), "does not yield"),
        (lambda job: agenerate(job), "does not yield"),
    ],
)
def test_handler_that_did_not_return_fails(executor, handler, line, caplog):
    result = result_of(handler, executor)
    assert result["code"] == 1 and line in result["description"].splitlines()[-1]
    assert "job test of event 'test' failed" in caplog.text


@pytest.mark.parametrize("executor", [Threads, AsyncioTasks])
@pytest.mark.parametrize("handler", [handle, raising(SystemExit), raising(SystemExit, 0)])
def test_return_or_clean_exit_succeeds(executor, handler):
    assert result_of(handler, executor) == {"code": 0, "finished": True}


@pytest.mark.parametrize("handler", [lambda job: ahandle(job), lambda job: Awaitable()])
def test_returned_awaitable_needs_an_event_loop(handler):
    assert "needs AsyncFermata" in result_of(handler, Threads)["description"]
    assert result_of(handler, AsyncioTasks) == {"code": 0, "finished": True}


def test_coroutine_that_a_coroutine_returns_is_awaited():
    async def work():
        raise LookupError("ran")

    async def handler(job):
        return work()

    assert result_of(handler, AsyncioTasks)["description"].endswith("LookupError: ran")


def drained(node, handler):
    """Runs a worker whose node offers one job and drains meanwhile. Returns the completion."""
    offers = [{"job": "j", "event": "a", "attempt": 1}]

    async def respond(request, body):
        if not request.url.path.endswith("/poll"):
            return httpx2.Response(200, json={"server": {"id": "w"}})
        await asyncio.sleep(3600 if body["wait_ms"] else 0)
        started = [it | {"state": "active"} for it in body.get("started", [])]
        completed = [it | {"state": "queued"} for it in body.get("completed", [])]
        updates = {"launches": offers[:], "started": started, "completed": completed, "stop": []}
        offers.clear()
        return httpx2.Response(200, json={"lease_ms": 150_000, "server_timeout_ms": 30_000, **updates})

    def draining(job):
        worker.drain()
        wait_for(lambda: any(poll["draining"] for poll in node.bodies("/poll")))
        handler(job)

    node.intercept = respond
    worker = Fermata().worker({"a": draining})
    worker.run()
    return next(poll["completed"][0] for poll in node.bodies("/poll") if poll.get("completed"))


def test_error_of_a_child_is_an_interruption_however_late_it_is_raised(node):
    def handler(job):
        raise RuntimeError("cleaned up") from subprocess.CalledProcessError(-15, "backup")

    assert drained(node, handler)["requeue"]


def test_asyncio_worker_starts_threads_only_for_its_plain_functions():
    async def main():
        may_end, ended, running = asyncio.Event(), asyncio.Queue(), asyncio.get_running_loop()
        threads = Threads({"plain": lambda _: None})
        executor = AsyncioTasks({"coroutine": lambda _: may_end.wait()}, threads)

        def start(*events):
            on_end = functools.partial(running.call_soon_threadsafe, ended.put_nowait)
            executor.start([Execution(RunningJob(event=event), Mock(), on_end) for event in events])

        start(*["coroutine"] * 20)
        for _ in range(3):
            start("plain")
            await ended.get()
        assert threads._threads == 1
        may_end.set()
        for _ in range(20):
            await ended.get()
        await executor.close()

    asyncio.run(main())


@pytest.mark.parametrize(("reason", "is_logged"), [(TIME_LIMIT, True), (SHUTDOWN, False)])
def test_time_limit_is_logged_as_a_failure_with_its_place(reason, is_logged, caplog):
    def slow(job):
        job._attempt.stop_reason = reason
        job.check()

    assert result_of(slow, Threads)["code"] == 0
    assert ("failed: it exceeded its time limit" in caplog.text, "in slow" in caplog.text) == (is_logged,) * 2
