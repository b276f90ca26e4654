"""What the jobs of one worker share: the event loop of `async def` tasks, but no context."""

import asyncio
import contextvars
import os
import random
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvloop
from conftest import until, wait_for
from test_next_jobs import offer, reported, serve

from fermata_client import AsyncFermata, Fermata
from fermata_client._base import shared_loop
from fermata_client._base.runtime import Blocked, log
from fermata_client._context.defaults import defaults

variable = contextvars.ContextVar("variable", default="unset")


def run(node, fermata, jobs=1, stops=lambda: [], **options):
    """Runs jobs of the task `a`, and returns their completions."""

    def on_poll(poll):
        if len({it["job"] for it in reported(node, "completed")}) == jobs:
            return {"drain": True}
        if orders := stops():
            return {"stop": orders}
        if jobs > len(first) and poll.get("completed"):
            return {"launches": [offer(str(len(reported(node, "completed"))))]}

    def intercept(request, body):
        return of_worker(request, body) if request.url.path.startswith("/v1/servers") else None

    first = [offer(str(job)) for job in range(min(jobs, options.setdefault("max_jobs", jobs)))]
    node.requests.clear()
    serve(node, first, on_poll)
    of_worker, node.intercept = node.intercept, intercept
    worker = fermata.worker(**options)
    asyncio.run(worker.run()) if isinstance(fermata, AsyncFermata) else worker.run()
    return reported(node, "completed")


@pytest.fixture(autouse=True)
def no_declarations(monkeypatch):
    async def declare(*_):
        pass

    monkeypatch.setattr("fermata_client._worker.protocol.worker_loop.declare_tasks", declare)


@pytest.mark.parametrize("client", [Fermata, AsyncFermata])
def test_job_on_a_thread_starts_with_an_empty_context(node, client):
    fermata = client()

    @fermata.task(name="a")
    def look():
        seen = variable.get()
        variable.set("of a job")
        return [seen, defaults().priority]

    def work():
        variable.set("of the application")
        with fermata.context(priority=7):
            return run(node, fermata, 2, max_jobs=1)

    assert [it["value"] for it in contextvars.Context().run(work)] == [["unset", 7]] * 2


def test_async_tasks_share_a_loop_but_no_context(node):
    fermata, loops = Fermata(), set()

    @fermata.task(name="a")
    async def look():
        loops.add(asyncio.get_running_loop())
        seen = variable.get()
        variable.set("of a job")
        return [len(loops), seen]

    # The loop outlasts a worker, as in an application's tests.
    for _ in range(2):
        results = run(node, fermata, 2, max_jobs=1)
        assert [it["value"] for it in results] == [[1, "unset"]] * 2


def test_synchronous_wait_lets_the_job_that_holds_the_slot_finish(node):
    fermata, begun = Fermata(), []

    @fermata.task(name="a")
    async def call():
        begun.append(task := asyncio.current_task())
        with fermata.quota("q").permit():
            node.is_full = True
            await until(lambda: len(begun) == 3)
            await asyncio.sleep(0)
        for job in [job for job in node.jobs.values() if job["state"] == "queued"][:1]:
            node.start(job)
        return asyncio.current_task() is task

    # The stand-in grants every permit that borrows.
    respond = node.respond
    node.respond = lambda request, body: respond(request, {k: v for k, v in body.items() if k != "borrows"})
    assert [it["value"] for it in run(node, fermata, 3)] == [True] * 3


@pytest.mark.parametrize("is_blocking", [False, True])
def test_stop_ends_only_its_own_job(node, is_blocking):
    fermata, waiting = Fermata(), []
    node.is_full = True

    @fermata.task(name="a")
    async def wait():
        if fermata.current_job().id == "1":
            return await until(lambda: reported(node, "completed"))
        waiting.append({"job": "0", "attempt": 1, "reason": "time_limit"})
        fermata.quota("q").take() if is_blocking else await asyncio.Event().wait()

    results = run(node, fermata, 2, stops=lambda: waiting and [waiting.pop()])
    assert [(it["job"], it["code"]) for it in results] == [("0", 75), ("1", 0)]


def test_exit_in_one_job_leaves_the_loop_to_the_next(node):
    fermata = Fermata()

    @fermata.task(name="a")
    async def leave():
        if fermata.current_job().id == "0":
            asyncio.get_running_loop().call_soon(sys.exit, 2)
            sys.exit(3)

    assert [it["code"] for it in run(node, fermata, 2, max_jobs=1)] == [1, 0]


def test_one_thread_at_a_time_runs_the_shared_loop(monkeypatch):
    monkeypatch.setattr(shared_loop, "STEP_ASIDE_AFTER_S", 0)
    loop, rng, running = shared_loop.shared_loop(), random.Random(1), []

    async def work():
        task = asyncio.current_task()
        for _ in range(20):
            running.append(task)
            os.sched_yield()
            assert running == [task] and asyncio.current_task() is task
            running.clear()
            if rng.random() < 0.5:
                caller = Blocked()
                loop.call_later(rng.random() / 200, caller.complete, task, None)
                assert shared_loop.result_of(caller) is task
            else:
                await asyncio.sleep(rng.choice([0, 0.001]))

    for future in [asyncio.run_coroutine_threadsafe(work(), loop) for _ in range(20)]:
        future.result(20)
    wait_for(lambda: [it.name for it in threading.enumerate()].count("fermata-tasks") == 1)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="no TaskGroup")
@pytest.mark.parametrize(("error", "retry"), [(ConnectionResetError, None), (KeyError, False)])
def test_retry_on_matches_the_error_inside_a_group(node, error, retry):
    fermata = Fermata()

    async def fail(depth):
        if not depth:
            raise error
        async with asyncio.TaskGroup() as group:
            group.create_task(fail(depth - 1))

    @fermata.task(name="a", retries=1, retry_on=ConnectionError)
    async def fetch():
        await fail(2)

    (result,) = run(node, fermata)
    assert result["description"].endswith(error.__name__) and result.get("retry") is retry


@pytest.fixture
def hangup():
    previous = signal.getsignal(signal.SIGHUP)
    yield lambda handler: signal.signal(signal.SIGHUP, handler)
    signal.signal(signal.SIGHUP, previous)


@pytest.mark.parametrize("handler", [signal.SIG_IGN, lambda *_: None], ids=["nohup", "own"])
def test_sighup_that_would_not_end_the_process_is_left_alone(node, hangup, handler):
    fermata = Fermata()
    hangup(handler)
    fermata.task(name="a")(lambda: signal.getsignal(signal.SIGHUP) == handler)
    assert run(node, fermata)[0]["value"] is True


FORGERY = "x\nERROR forged\x1b[2J\r\u2028"


def test_text_from_a_job_forges_no_line_of_the_log(node, caplog):
    fermata = Fermata()

    @fermata.task(name="a")
    def fail():
        log.warning("%s and %s", FORGERY, ValueError(FORGERY))
        error = ValueError(FORGERY)
        error.__notes__ = [FORGERY]
        raise error from KeyError(FORGERY)

    run(node, fermata)
    assert caplog.records[-1].exc_info and r"ValueError: x\nERROR forged\x1b[2J" in caplog.text
    lines = caplog.text.split("\n")
    assert all(line.isprintable() and not line.startswith("ERROR forged") for line in lines)


def test_asyncio_worker_leaves_the_default_executor_and_waits_for_its_threads(node):
    fermata, names, is_told = AsyncFermata(), [], threading.Event()

    def work():
        names.append(threading.current_thread().name)
        is_told.wait()
        # The job must not be reported while this runs.
        wait_for(lambda: node.bodies("poll")[-1]["number"] > polls[0] + 1)
        names.append(reported(node, "completed"))

    async def handler(job):
        try:
            await asyncio.to_thread(work)
        finally:
            polls.append(node.bodies("poll")[-1]["number"])
            is_told.set()

    def on_poll(poll):
        if reported(node, "completed"):
            return {"drain": True}
        return {"stop": [{"job": "1", "attempt": 1, "reason": "cancelled"}]} if names else None

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(thread_name_prefix="own"))
        await fermata.worker({"a": handler}).run()

    polls = []
    serve(node, [offer("1")], on_poll)
    uvloop.run(main())
    assert names == ["own_0", []]
