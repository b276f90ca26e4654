"""Runs a worker whose handlers spend as their params say: `spenders.py KIND OPTIONS`.

The README describes the steps. Synchronous steps need no loop, so both kinds share them.
"""

import asyncio
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx2
from fermata_client import NO_TENANT, AsyncFermata, Fermata

kind, options = sys.argv[1], json.loads(sys.argv[2])
fermata = Fermata(api_key=options.pop("permit_key"))
journal = os.open(options.pop("journal"), os.O_WRONLY | os.O_APPEND)
events = options.pop("events")
shared_pool = ThreadPoolExecutor(2)


def note(what, step, **fields):
    os.write(journal, f"{json.dumps({what: step['id'], **fields})}\n".encode())


def spend(step, way=None):
    quota, spec = fermata.quota(step["quota"]), {"cost": {"tokens": step["tokens"]}}
    if "tenant" in step:
        spec["tenant"] = step["tenant"] or NO_TENANT
    match way or step["way"]:
        case "permit":
            with quota.permit(lease=step["lease_s"], **spec):
                note("made", step)
        case "take" | "try_take" | "charge" as use:
            getattr(quota, use)(**spec)
            note("made", step)
        case "executor":
            shared_pool.submit(spend, step, "permit").result()
        case "thread":
            thread = threading.Thread(target=spend, args=[step, "take"])
            thread.start()
            thread.join()
        case "background":
            start_and_read(quota, step)
            note("made", step)
        case "submit":
            job = fermata.submit(step["event"], params={"step": step}, **spec, **step["options"])
            note("submitted", step, job=job.id)


def start_and_read(quota, step):
    work = {"id": step["id"], "background": True, "created_at": time.time(), "status": "queued"}
    result = work | {"status": "completed", "usage": {"output_tokens": step["tokens"]}}
    vendor = httpx2.MockTransport(
        lambda request: httpx2.Response(200, json=work if request.method == "POST" else result)
    )
    url = "http://vendor.invalid/v1/responses"
    with quota.http_client("openai", inner=vendor, lease=step["lease_s"]) as client:
        client.post(url, json={"model": "test", "background": True, "max_output_tokens": 1})
        for reader in ("reader", None):
            with fermata.context(tenant=reader):
                client.get(f"{url}/{step['id']}")


def handle(job):
    if "step" in job.params:
        note("made", job.params["step"])
    for step in job.params.get("steps", []):
        note("began", step)
        spend(step)
    with ThreadPoolExecutor(10) as pool:
        list(pool.map(spend, job.params.get("at_once", [])))


async def ahandle(job):
    await asyncio.get_running_loop().run_in_executor(None, handle, job)


if kind == "asyncio":
    asyncio.run(AsyncFermata().worker(dict.fromkeys(events, ahandle), **options).run())
else:
    Fermata().worker(dict.fromkeys(events, handle), **options).run()
