"""Unit tests of `shop.py` on the plugin's test nodes. test_python_tasks.py runs them."""

import asyncio
import os
import subprocess
import threading
from datetime import date
from decimal import Decimal
from uuid import UUID, uuid4

import httpx2
import pytest
import shop
from fermata_client import AsyncFermata, Fermata, FermataError, Job, QueueFull, SubmitManyError
from pydantic import BaseModel, Field

DAY = date(2027, 1, 8)


def outcomes(jobs):
    return [(job.data["event"], job.result) for job in jobs]


def test_events_exist_without_their_schedules(fermata):
    event = httpx2.get(f"{os.environ['FERMATA_URL']}/v1/events/nightly").json()
    assert (event["id"], event.get("schedule")) == ("nightly", None)
    assert {task.result for task in fermata.define_tasks().tasks} == {"unchanged"}
    assert fermata.worker().run_until_idle() == []


@pytest.mark.parametrize("processes", [False, True])
def test_both_kinds_of_function_run_with_their_types(fermata, processes):
    billed = shop.bill.submit(Decimal("0.10"), day=DAY)
    asked = shop.whoami.options(tenant="acme").submit()
    jobs = fermata.worker(processes=processes, max_jobs=2).run_until_idle()
    invoice = shop.Invoice(Decimal("0.20"), date(2027, 1, 9))
    assert billed.wait().value == {job.id: job.value for job in jobs}[billed.id] == invoice
    tenant, pid = asked.wait().value
    assert (tenant, pid != os.getpid()) == ("acme", processes)


def test_async_worker_runs_coroutines_on_its_loop_and_functions_on_threads(fermata):
    # More than asyncio's default executor has threads.
    together = threading.Barrier(40)

    async def main():
        async with AsyncFermata() as client:

            @client.task
            async def on_loop() -> int:
                return id(asyncio.get_running_loop())

            @client.task
            def on_thread(day: date) -> date:
                together.wait(timeout=30)
                return day

            job = await on_loop.submit()
            jobs = await on_thread.submit_many([{"day": DAY}] * together.parties)
            assert len(await client.worker(max_jobs=41).run_until_idle()) == 41
            assert (await job.wait()).value == id(asyncio.get_running_loop())
            assert {(await job.wait()).value for job in jobs} == {DAY}

    asyncio.run(main())


@pytest.mark.parametrize("processes", [False, True])
def test_only_listed_exceptions_and_throttles_run_again(fermata, processes):
    cases = [(2, "connection"), (9, "connection"), (1, "other"), (4, "throttle")]
    ids = [shop.flaky.submit(*case).id for case in cases]
    jobs = {job.id: job for job in fermata.worker(processes=processes).run_until_idle()}
    assert [(jobs[id].result, jobs[id].data["attempt"]) for id in ids] == [
        ("succeeded", 3),
        ("failed", 3),
        ("failed", 1),
        ("succeeded", 5),
    ]


def test_params_that_do_not_fit_fail_without_a_retry(fermata):
    fermata.submit("flaky", params={"failures": "0"})
    (job,) = fermata.worker().run_until_idle()
    cause = "TypeError: task 'flaky': invalid params: failures: expected int, got str"
    assert (job.error, job.data["attempt"]) == (cause, 1)


def test_unknown_argument_fails_the_job_if_no_other_code_appears(fermata):
    fermata.submit("flaky", params={"failures": 0, "colour": "red"})
    (job,) = fermata.worker().run_until_idle()
    assert job.result == "failed" and "colour" in job.error


def test_value_that_does_not_fit_fails_no_job(fermata):
    job = fermata.worker().run_until(shop.wrong_value.submit)
    assert job.succeeded
    with pytest.raises(FermataError, match="was not stored: expected int, got str"):
        _ = job.value


def test_time_limit_cancels_a_coroutine_on_a_thread(fermata):
    assert fermata.worker().run_until(shop.hang.submit).data["reason"] == "time_limit"


def test_children_wait_for_no_delay_or_rate_and_a_new_worker_starts_afresh(fermata):
    shop.nightly.submit()
    jobs = shop.fermata.worker().run_until_idle()
    assert outcomes(jobs) == [("limited", "succeeded")] * 3 + [("nightly", "succeeded")]
    shop.limited.options(delay=3600).submit(7)
    assert [job.value for job in fermata.worker().run_until_idle()] == [7]


def test_backoffs_and_a_handlers_rates_are_skipped(fermata):
    for tenant_only in (True, False):
        shop.send.options(tenant="acme").submit(tenant_only)
        assert outcomes(fermata.worker().run_until_idle()) == [("send", "succeeded")]
    shop.take_twice.submit()
    assert outcomes(fermata.worker().run_until_idle()) == [("take_twice", "succeeded")]


def test_permit_of_the_test_is_no_job(fermata):
    with shop.mail.permit():
        assert fermata.worker().run_until_idle() == []


def test_submission_rate_replaces_that_of_its_task(fermata):
    job = shop.limited.options(rate="5/1s").submit(1)
    limits = [it["limit"] for it in fermata.job(job.id).data["limits"]]
    rates = [(it["key"], it["count"]) for it in limits if it["type"] == "rate"]
    assert rates == [("task:limited", 5)]


def test_notification_reaches_its_task(fermata):
    job = shop.fail.submit()
    jobs = fermata.worker().run_until_idle()
    assert outcomes(jobs) == [("fail", "failed"), ("alert", "succeeded")]
    assert job.id in jobs[1].value
    shop.fail.submit()
    assert outcomes(fermata.worker().run_until_idle()) == [("fail", "failed")]


def test_spent_budget_raises(fermata):
    shop.sync.submit_many([{}] * 6)
    with pytest.raises(FermataError, match="event 'sync' cannot run: .*month"):
        fermata.worker().run_until_idle()


def test_pause_raises(fermata):
    subprocess.run([os.environ["FERMATA_BIN"], "pause", "limited"], check=True)
    shop.nightly.submit()
    with pytest.raises(FermataError, match="(?i)event 'limited' cannot run: .*paused"):
        fermata.worker().run_until_idle()


def test_event_without_a_handler_raises(fermata):
    shop.nightly.submit()
    with pytest.raises(FermataError, match="'limited' cannot run: this worker has no handler"):
        fermata.worker([shop.nightly]).run_until_idle()


@pytest.mark.parametrize(("delay", "copies"), [(60, 1), (0, 50)])
def test_endless_resubmission_raises(fermata, delay, copies):
    shop.again.submit(delay, copies)
    with pytest.raises(FermataError, match="resubmit without end: .* of 'again'"):
        fermata.worker().run_until_idle()


def test_task_may_precede_its_quota(fermata):
    with Fermata() as client:
        task = client.task(lambda: 1, name="late", quota="vendor")
        assert fermata.submit("limited", params={"number": 1}).state == "queued"
        fermata.define_quota("vendor", max=1)
        assert fermata.worker().run_until(task.submit).value == 1


def test_worker_runs_1024_tasks(fermata):
    with Fermata() as client:
        tasks = [client.task(lambda: 1, name=f"t{index}") for index in range(1024)]
        assert client.worker().run_until(tasks[-1].submit).value == 1


def test_arguments_and_values_arrive_equal(fermata):
    class Patch(BaseModel):
        id: UUID = Field(default_factory=uuid4)
        name: str | None = None
        email: str | None = None

    @fermata.task
    def update(patch: Patch) -> Patch:
        assert patch.model_dump(exclude_unset=True) == {"name": "Anna"}
        return patch

    @fermata.task
    def echo(*items):
        return items

    patch, items = Patch(name="Anna"), [10**400, 1.5e18, -0.0, "é\0\n😀", {"b": {}, "a": [None]}]
    updated, echoed = update.submit(patch), echo.options(delay=-60).submit(*items)
    fermata.worker([update, echo]).run_until_idle()
    assert (updated.wait().value, updated.value.model_fields_set) == (patch, {"name"})
    assert repr(echoed.wait().value) == repr(items)


def test_submit_many_raises_if_the_queue_is_full(fermata):
    @fermata.task(max=1, limits=[{"type": "queue", "amount": 2}])
    def narrow(): ...

    with pytest.raises(SubmitManyError, match="2 of 4") as caught:
        narrow.submit_many([{}] * 4)
    assert list(map(type, caught.value.outcomes)) == [Job, Job, QueueFull, QueueFull]
    with pytest.raises(QueueFull):
        narrow.submit()
