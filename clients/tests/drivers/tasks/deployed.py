"""A Django application with tasks. `PREFIX` begins their names, and `OPTIONS` is JSON."""

import asyncio
import json
import os
import subprocess
import sys

from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection, connections
from fermata_client import AsyncFermata, Fermata

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
)
prefix = os.environ["PREFIX"]
fermata = Fermata()
used = []


@fermata.task(name=f"{prefix}.query", **json.loads(os.environ["OPTIONS"]))
def query(number: int = 0) -> tuple[int, int]:
    """Also returns how many connections the earlier jobs have left open."""
    left_open = sum(it.connection is not None for it in used)
    used.append(connections["default"])
    with connection.cursor() as cursor:
        return cursor.execute("SELECT %s", [number]).fetchone()[0], left_open


@fermata.task(name=f"{prefix}.aquery")
async def aquery(number: int) -> tuple[int, int]:
    return await sync_to_async(query)(number)


@fermata.task(name=f"{prefix}.command", retries=1, retry_on=ConnectionError)
def command() -> None:
    subprocess.run(["sh", "-c", "touch started; exec sleep 600"], check=True)


match sys.argv[1:]:
    case ["define"]:
        print(fermata.define_tasks())
    case ["preview"]:
        print(fermata.define_tasks(dry_run=True))
    case ["work"]:
        fermata.worker(max_jobs=1).run()
    case ["work", "asyncio"]:
        asyncio.run(AsyncFermata().worker([query, aquery], max_jobs=1).run())
    case ["work", "processes"]:
        fermata.worker(max_jobs=1, processes=True).run()
    case ["query"]:
        print([task.submit(7).wait().value for task in (query, aquery, aquery, query)])
    case ["command"]:
        print(command.submit().id)
    case ["submit_many", count]:
        jobs = query.submit_many({"number": number} for number in range(int(count)))
        print(json.dumps([job.id for job in jobs]))
