"""What declared tasks check and send. clients/tests runs them against real nodes."""

import asyncio
import importlib
import inspect
import pickle
import runpy
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from unittest.mock import ANY

import httpx2
import pytest

from fermata_client import ApiError, AsyncFermata, Fermata, FermataError, RunningJob
from fermata_client._context.propagation import install

SOURCE = str(Path(__file__).parent.parent / "src")
shared = Fermata()


@shared.task
def double(number: int) -> int:
    return 2 * number


def send(to: str, subject: str = "Hi", *, urgent: bool = False) -> int:
    """Sends a mail."""
    return len(to)


def nightly(): ...


def alert(notification: dict): ...


def generate():
    yield


@pytest.fixture
def fermata(node):
    def intercept(request, body):
        if request.url.path.startswith("/v1/tasks/"):
            changes = [
                {"name": it["name"], "result": "updated", "changes": ["max: 5 -> 3"]} for it in body["tasks"]
            ]
            return httpx2.Response(200, json={"tasks": changes, "warnings": ["event 'old' has no task"]})

    node.intercept = intercept
    with Fermata() as client:
        yield client


def test_task_stands_in_for_its_function(fermata):
    async def fetch(): ...

    task = fermata.task(send)
    assert (task.name, task.__name__, task.__doc__) == ("send", "send", "Sends a mail.")
    assert inspect.signature(task) == inspect.signature(send)
    assert task("abc") == 3
    assert not inspect.iscoroutinefunction(task)
    assert inspect.iscoroutinefunction(fermata.task(fetch))


def test_task_is_pickled_by_name():
    assert pickle.loads(pickle.dumps(double)) is double
    assert pickle.loads(pickle.dumps(double.submit(1)))._task is double._declaration
    with RunningJob() as job:
        pickle.loads(pickle.dumps(double.options(tenant="acme"))).spawn(2)
    assert job.spawned == [{"event": "double", "params": {"number": 2}, "tenant": "acme"}]


def test_declaration_starts_no_thread_and_imports_no_pydantic():
    program = """
import datetime, sys, threading
from fermata_client import Fermata
@Fermata().task(rate="1/1s", schedule="0 2 * * *")
def report(day: datetime.date | None = None): ...
assert threading.active_count() == 1 and "pydantic" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], env={"PYTHONPATH": SOURCE}, check=True)


def test_define_sends_only_what_is_declared_after_its_quota(fermata, node):
    fermata.task(
        nightly,
        name="mail.nightly",
        max=3,
        rate="10/1m",
        key="sendgrid",
        quota=fermata.quota("mail", max=2),
        limits=[{"type": "queue", "amount": 5}],
        retries=2,
        retry_delay=0.5,
        retry_backoff=2,
        retry_on=OSError,
        time_limit=timedelta(minutes=1),
        schedule=("0 2 * * *",),
        time_zone="UTC",
        notify=fermata.task(alert),
        priority=5,
    )
    preview = fermata.define_tasks(dry_run=True)
    assert str(preview).splitlines()[:2] == ["alert: would be updated", "  max: 5 -> 3"]
    assert str(fermata.define_tasks()).splitlines()[-3:] == [
        "mail.nightly: updated",
        "  max: 5 -> 3",
        "warning: event 'old' has no task",
    ]
    paths = [request.url.path for request, _ in node.requests]
    assert paths == ["/v1/tasks/define", "/v1/quotas/mail/declare", "/v1/tasks/define"]
    tasks = [
        {"name": "alert", "module": "test_tasks", "signature": ANY},
        {
            "name": "mail.nightly",
            "max": 3,
            "rate": {"count": 10, "per_seconds": 60},
            "key": "sendgrid",
            "quota": "mail",
            "limits": [{"type": "queue", "amount": 5}],
            "retries": 2,
            "retry_delay_s": 1,
            "retry_backoff": 2,
            "time_limit_s": 60,
            "schedule": ["0 2 * * *"],
            "time_zone": "UTC",
            "notify": "alert",
            "priority": 5,
        },
    ]
    assert node.bodies("tasks/define") == [{"tasks": tasks, "dry_run": True}, {"tasks": tasks}]


@pytest.mark.parametrize(
    ("function", "options", "message"),
    [
        (send, {"retry": 3}, "'retry'; expected function, name, max"),
        (send, {"name": "a b"}, "name: expected 1 to 64"),
        (lambda: None, {}, "name: expected 1 to 64"),
        ("send", {}, "a name goes in name="),
        (send, {"max": "3"}, "max: expected an integer"),
        (send, {"key": "k"}, "key: .* needs rate"),
        (send, {"rate": "10/day"}, "needs a quota"),
        (send, {"rate": "tokens=10/1m"}, "needs a quota"),
        (send, {"rate": 10}, "rate: expected a string"),
        (send, {"retry_delay": 1}, "retry_delay: .* without retries"),
        (send, {"retry_on": OSError, "retries": 0}, "retry_on: .* without retries"),
        (send, {"retry_on": OSError(), "retries": 1}, "retry_on: expected exception classes"),
        (send, {"time_limit": "10m"}, "time_limit: expected a number"),
        (send, {"notify": alert}, "notify: expected a string"),
        (send, {"notify": double}, "needs the argument `notification"),
        (send, {"schedule": "0 2 * * *"}, "to needs a default"),
        (send, {"retries": None}, "retries: .* for ever in Celery"),
        (generate, {}, "does not yield"),
    ],
)
def test_bad_declaration_raises(fermata, function, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        fermata.task(function, **options)
    with pytest.raises(ValueError, match="has no tasks"):
        fermata.worker()


def test_second_task_of_a_name_raises(fermata):
    @fermata.task
    def sync(): ...

    with pytest.raises(ValueError, match=r"'sync' is already declared at .*test_tasks\.py"):

        @fermata.task
        def sync(): ...

    with pytest.raises(ValueError, match="already declared"):
        fermata.task(send, name="sync")


def test_reload_and_main_repeat_a_declaration(fermata, node, tmp_path, monkeypatch):
    module = tmp_path / "reloaded_tasks.py"
    text = "from sys import client\n@client.task(max=%d)\ndef sync(): ...\n"
    monkeypatch.setattr(sys, "client", fermata, raising=False)
    monkeypatch.syspath_prepend(tmp_path)
    module.write_text(text % 1)
    assert runpy.run_path(str(module), run_name="__main__")["sync"].name == "sync"
    imported = importlib.import_module("reloaded_tasks")
    module.write_text("\n" + text % 2)
    importlib.reload(imported)
    fermata.define_tasks()
    assert node.bodies("tasks/define") == [
        {"tasks": [{"name": "sync", "max": 2, "module": "reloaded_tasks"}]}
    ]


def submitted(node):
    return [{name: it for name, it in body.items() if name != "id"} for body in node.bodies("/v1/jobs")]


def test_arguments_become_params_by_name(fermata, node):
    fermata.task(send).submit("a", urgent=True)
    asyncio.run(AsyncFermata().task(send).submit("b", "Bye"))
    assert submitted(node) == [
        {"event": "send", "params": {"to": "a", "urgent": True}},
        {"event": "send", "params": {"to": "b", "subject": "Bye"}},
    ]


@pytest.mark.parametrize(
    ("args", "kwargs", "message"),
    [
        ((), {"too": "a"}, "too: unknown; expected to, subject, urgent"),
        ((), {}, "to: missing"),
        (("a",), {"to": "b"}, "to: given twice"),
        (("a", "b", True), {}, "expected at most 2 by position, got 3"),
        ((1,), {}, "to: expected str, got int"),
    ],
)
def test_bad_arguments_raise_before_a_request(fermata, node, args, kwargs, message):
    with pytest.raises(TypeError, match=f"^task 'send': invalid arguments: {message}$"):
        fermata.task(send).submit(*args, **kwargs)
    assert node.requests == []


@pytest.mark.parametrize(
    ("declared", "given", "key"),
    [({}, {}, "task:send"), ({"rate": "1/1h", "key": "mail"}, {}, "mail"), ({}, {"key": "own"}, "own")],
)
def test_options_apply_only_to_their_copy(fermata, node, declared, given, key):
    task, queue = fermata.task(send, **declared), {"type": "queue", "amount": 1}
    task.options(rate="5/1s", limits=[queue], **given).options(delay=timedelta(minutes=1)).submit("a")
    task.submit("a")
    rate = {"type": "rate", "key": key, "count": 5, "per_seconds": 1, "style": "sliding", "mode": "wait"}
    plain = {"event": "send", "params": {"to": "a"}}
    assert submitted(node) == [plain | {"limits": [queue, rate], "delay_s": 60}, plain]


@pytest.mark.parametrize("delay", [-1, -(10**9), timedelta(hours=-1)])
def test_negative_delay_means_at_once(fermata, node, delay):
    fermata.submit("double", delay=delay)
    fermata.task(send).options(delay=delay).submit("a")
    assert [body["delay_s"] for body in submitted(node)] == [0, 0]
    with RunningJob() as job:
        job.spawn("double", delay=delay)
        double.options(delay=delay).spawn(1)
    assert not any("delay_s" in child for child in job.spawned)


def test_refused_declaration_is_the_error_of_a_submission(fermata, node):
    def intercept(request, body):
        if request.url.path == "/v1/jobs":
            return httpx2.Response(404, json={"code": "event_missing"})
        return httpx2.Response(403, json={"code": "forbidden", "detail": "run define_tasks"})

    node.intercept = intercept
    with pytest.raises(ApiError, match="run define_tasks"):
        fermata.task(send).submit("a")
    task = {"name": "send", "module": "test_tasks", "signature": ANY}
    assert node.bodies("tasks/declare") == [{"tasks": [task], "sender": "submitter"}]


def test_current_job_exists_only_in_a_job_and_its_pools(fermata):
    install()
    with RunningJob() as job, ThreadPoolExecutor() as pool:
        assert fermata.current_job() is pool.submit(fermata.current_job).result() is job
    with pytest.raises(RuntimeError, match=r"current_job\(\) works only in a running job"):
        fermata.current_job()
    with pytest.raises(RuntimeError, match=r"double\.spawn\(\) works only in a running job"):
        double.spawn(1)


@pytest.mark.parametrize("option", [{"rate": "1/1s"}, {"dedup_key": "k"}, {"id": "a"}, {"quota": "q"}])
def test_spawn_rejects_an_option_that_children_lack(option):
    with RunningJob() as job, pytest.raises(TypeError, match=f"^{next(iter(option))}: a child") as caught:
        double.options(**option).spawn(1)
    assert job._spawned.error is caught.value


def test_worker_takes_tasks_only_as_a_list(fermata):
    for handlers in ({"double": double}, double, [send]):
        with pytest.raises(TypeError, match="or a list of tasks"):
            fermata.worker(handlers)


def test_run_until_idle_refuses_a_real_cluster(fermata, node):
    with pytest.raises(FermataError, match="needs a test node"):
        fermata.worker([double]).run_until_idle()
    assert node.requests == []
