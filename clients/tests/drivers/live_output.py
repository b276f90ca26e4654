"""Runs a worker whose handlers log: `live_output.py KIND OPTIONS`.

KIND is `sync`, `asyncio`, `processes` or `gevent`. A job's params are a list of `steps`. Each is
the name of a function in ACTIONS and its arguments, or `until` and a file to wait for.
"""

import sys

if sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import asyncio
import itertools
import json
import logging
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from fermata_client import AsyncFermata, Fermata, JobLogHandler

kind, options = sys.argv[1], json.loads(sys.argv[2])
events = options.pop("events")
logging.basicConfig()
logging.getLogger().addHandler(JobLogHandler())


def log_in_pool(job, text):
    with ThreadPoolExecutor() as pool:
        pool.submit(logging.warning, text).result()


def flood(job):
    for number in itertools.count():
        job.log(f"{number} €€€")
        job.progress(number, 0)
        job.check()


def fail(job, message):
    raise LookupError(message)


ACTIONS = {
    "log": lambda job, text, times=1: job.log(text * times),
    "logging": lambda job, text: logging.warning(text),
    "logging_in_pool": log_in_pool,
    "print": lambda job, text: print(text, file=sys.stderr),
    "progress": lambda job, done, total: job.progress(done, total),
    "flood": flood,
    "raise": fail,
    "kill": lambda job: os.kill(os.getpid(), signal.SIGKILL),
    "exit": lambda job, code: os._exit(code),
}


def handle(job):
    for name, *arguments in job.params["steps"]:
        if name == "until":
            while not os.path.exists(arguments[0]):
                time.sleep(0.02)
        else:
            ACTIONS[name](job, *arguments)


async def ahandle(job):
    for name, *arguments in job.params["steps"]:
        if name == "until":
            while not os.path.exists(arguments[0]):
                await asyncio.sleep(0.02)
        elif name == "flood":
            await asyncio.to_thread(flood, job)
        else:
            ACTIONS[name](job, *arguments)


if kind == "asyncio":
    asyncio.run(AsyncFermata().worker(dict.fromkeys(events, ahandle), **options).run())
else:
    Fermata().worker(dict.fromkeys(events, handle), processes=kind == "processes", **options).run()
