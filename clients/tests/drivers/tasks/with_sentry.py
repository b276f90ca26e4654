"""An application that uses Sentry. A job's value says whether its events have only its own user.

usage: with_sentry.py threads|asyncio|processes|submit
"""

import asyncio
import json
import os
import sys
import threading

import sentry_sdk
from fermata_client import AsyncFermata, Fermata

EVENT = f"{os.environ['PREFIX']}.query"
users = []
# Returning None drops the event, so nothing is sent.
sentry_sdk.init(
    "http://key@127.0.0.1:1/1",
    before_send=lambda event, _: users.append(event.get("user")),
    # These would import every vendor's SDK, which takes seconds.
    auto_enabling_integrations=False,
)


def handle(job):
    thread = threading.Thread(target=sentry_sdk.capture_message, args=["in a thread"])
    thread.start()
    thread.join()
    sentry_sdk.set_user({"id": job.id})
    sentry_sdk.capture_message("in the handler")
    return [users.pop(), users.pop()] == [{"id": job.id}, None]


async def handle_async(job):
    return handle(job)


def submit():
    with Fermata() as fermata:
        return fermata.submit(EVENT).wait().value


def work():
    if sys.argv[1] == "asyncio":
        return asyncio.run(AsyncFermata().worker({EVENT: handle_async}, max_jobs=1).run())
    return Fermata().worker({EVENT: handle}, max_jobs=1, processes=sys.argv[1] == "processes").run()


if sys.argv[1] == "submit":
    print(json.dumps([submit(), submit()]))
else:
    work()
