"""The Python workers of drain.py and scripts/bench/everyday. DRAIN_SYSTEM names one, which loads only its library."""

import os
import socket
import sys
import time
from pathlib import Path
from typing import Any

SYSTEM, URL = os.environ["DRAIN_SYSTEM"], os.environ["DRAIN_URL"]


def handle(params: dict[str, Any] | None) -> None:
    """Does nothing, sleeps, or blocks until the benchmark closes its connection to a barrier."""
    if not params:
        return
    if "sleep_ms" in params:
        time.sleep(params["sleep_ms"] / 1000)
    elif "barrier_port" in params:
        with socket.create_connection(("127.0.0.1", params["barrier_port"])) as barrier:
            barrier.recv(1)


def count(results: list[None]) -> int:
    return len(results)


def compute(_: object) -> None:
    sum(number * number for number in range(1_000_000))


if SYSTEM == "celery":
    from celery import Celery

    app = Celery(broker=URL, backend=URL)
    # Like the others, it then acknowledges a job only after running it.
    app.conf.update(task_acks_late=True)
    task = app.task(handle, name="handle", ignore_result=True)
    awaited_task = app.task(handle, name="awaited")
    summary_task = app.task(count, name="summary")
    submit = task.delay
elif SYSTEM == "dramatiq":
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    dramatiq.set_broker(RedisBroker(url=URL))
    submit = dramatiq.actor(handle).send
else:
    checkout = Path(__file__).resolve().parents[3] / "clients/python/src"
    sys.path.insert(0, os.environ.get("FERMATA_PYTHON_CLIENT") or str(checkout))
    from fermata_client import Fermata

    def handle_job(job: Any) -> None:
        handle(job.params)

    def spawn(job: Any) -> None:
        for _ in range(job.params["children"]):
            job.spawn("drain")

    def summary(job: Any) -> None:
        assert len([child.value for child in job.steps["spawn"].children()]) == job.params["children"]

    drain = compute if SYSTEM == "computing" else handle_job
    handlers = {"drain": drain, "barrier": handle_job, "spawn": spawn, "summary": summary}
    Fermata(URL).worker(handlers, max_jobs=int(sys.argv[1]), processes=SYSTEM != "python").run()
