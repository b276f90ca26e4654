"""The Django application of first_job.py. WORKER_SYSTEM names the one library that it loads."""

import os
import socket

import django
from django.conf import settings

APPS = ("admin", "auth", "contenttypes", "sessions", "messages", "staticfiles")
settings.configure(
    INSTALLED_APPS=[f"django.contrib.{app}" for app in APPS],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
django.setup()


def meet(port: int) -> None:
    """Keeps its process busy until the benchmark closes the connection."""
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.recv(1)


SYSTEM = os.environ["WORKER_SYSTEM"]
if SYSTEM == "celery":
    from celery import Celery

    app = Celery(broker=os.environ["REDIS_URL"])
    app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1)
    submit = app.task(meet, name="meet").delay
elif SYSTEM == "dramatiq":
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    dramatiq.set_broker(RedisBroker(url=os.environ["REDIS_URL"]))
    submit = dramatiq.actor(meet).send
else:
    from fermata_client import Fermata

    fermata = Fermata()
    submit = fermata.task(meet).submit
