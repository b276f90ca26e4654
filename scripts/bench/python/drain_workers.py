"""The Python workers of drain.py, which names one in DRAIN_SYSTEM. Each loads only its own library."""

import os
import sys
from pathlib import Path

SYSTEM, URL = os.environ["DRAIN_SYSTEM"], os.environ["DRAIN_URL"]


def empty(_: object) -> None:
    pass


def compute(_: object) -> None:
    sum(number * number for number in range(1_000_000))


if SYSTEM == "celery":
    from celery import Celery

    app = Celery(broker=URL)
    # Like the others, it then acknowledges a job only after running it.
    app.conf.update(task_acks_late=True, task_ignore_result=True)
    submit = app.task(empty, name="empty").delay
elif SYSTEM == "dramatiq":
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    dramatiq.set_broker(RedisBroker(url=URL))
    submit = dramatiq.actor(empty).send
else:
    checkout = Path(__file__).resolve().parents[3] / "clients/python/src"
    sys.path.insert(0, os.environ.get("FERMATA_PYTHON_CLIENT") or str(checkout))
    from fermata_client import Fermata

    handlers = {"drain": compute if SYSTEM == "computing" else empty}
    Fermata(URL).worker(handlers, max_jobs=int(sys.argv[1]), processes=SYSTEM != "python").run()
