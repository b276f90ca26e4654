"""Runs a worker whose handlers return values and spawn children: `fan_out.py KIND OPTIONS`.

The README describes the handlers.
"""

import asyncio
import contextlib
import dataclasses
import json
import os
import sys
import time

from fermata_client import AsyncFermata, Fermata, FermataError

kind, options = sys.argv[1], json.loads(sys.argv[2])
events, reader_key = options.pop("events"), options.pop("reader_key")
fermata = (AsyncFermata if kind == "asyncio" else Fermata)(api_key=reader_key)


class Unserializable(dict):
    def items(self):
        raise RuntimeError("broken")

    def __repr__(self):
        raise RuntimeError("broken")


UNUSABLE = {"large": "a" * 2**21, "set": {1}, "nan": float("nan"), "broken": Unserializable(a=1)}


def note(job):
    line = json.dumps({"begin": job.id, "event": job.event, "tenant": job.tenant})
    os.write(1, f"{line}\n".encode())


def view(source):
    """Of a job or a step."""
    counts = source.child_counts and dataclasses.asdict(source.child_counts)
    fields = {"result": source.result, "error": source.error, "child_counts": counts}
    try:
        return fields | {"value": source.value}
    except FermataError as error:
        return fields | {"raised": str(error)}


def child_view(child):
    return view(child) | {"tenant": child.tenant, "parent": child.parent}


def sync_all(job):
    for id in range(job.params["customers"]):
        job.spawn(events["sync"], params={"id": id, **job.params}, tenant=f"c{id}")


def is_held(job):
    third = 3 * job.params["id"] // job.params["customers"]
    return os.path.exists(f"{job.params['dir']}/hold-{third}")


def rows(job):
    if os.path.exists(f"{job.params['dir']}/fail-{job.params['id']}"):
        raise RuntimeError("the vendor is down")
    return {"rows": job.params["id"]}


def sync(job):
    while is_held(job):
        time.sleep(0.02)
    return rows(job)


async def async_sync(job):
    while is_held(job):
        await asyncio.sleep(0.02)
    return rows(job)


def summarize(job, children):
    return {
        "rows": sum(child.value["rows"] for child in children if child.succeeded),
        "failed": [child.tenant for child in children if not child.succeeded],
        "first_run": job.first_run,
    }


def summary(job):
    return summarize(job, list(job.steps["sync"].children()))


async def async_summary(job):
    return summarize(job, [child async for child in (await job.steps)["sync"].children()])


def act(job):
    for child in job.params.get("spawn", []):
        with contextlib.suppress(TypeError):
            job.spawn(**child)
    if job.attempt <= job.params.get("failures", 0):
        raise RuntimeError("it went wrong")
    return UNUSABLE.get(job.params.get("unusable"), job.params.get("value"))


def steps(job):
    return {node: view(step) for node, step in job.steps.items()}


async def async_steps(job):
    await job.steps
    return steps(job)


def read(job):
    ended = fermata.submit(job.params["event"], params=job.params["params"]).wait()
    children = [child_view(child) for child in fermata.job(ended.id).children()]
    return view(ended) | {"id": ended.id, "children": children}


async def async_read(job):
    ended = await (await fermata.submit(job.params["event"], params=job.params["params"])).wait()
    children = [child_view(child) async for child in (await fermata.job(ended.id)).children()]
    return view(ended) | {"id": ended.id, "children": children}


HANDLERS = {it.__name__: it for it in (sync_all, sync, summary, act, steps, read)}
COROUTINES = {
    "sync": async_sync,
    "summary": async_summary,
    "steps": async_steps,
    "read": async_read,
}
if kind == "asyncio":
    HANDLERS |= COROUTINES
names = {event: name for name, event in events.items()}


def handle(job):
    note(job)
    return HANDLERS[names[job.event]](job)


handlers = dict.fromkeys(names, handle)
if kind == "asyncio":
    asyncio.run(AsyncFermata().worker(handlers, **options).run())
else:
    Fermata().worker(handlers, processes=kind == "processes", **options).run()
