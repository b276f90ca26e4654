"""An in-memory node. The scenarios in clients/tests use real ones."""

import asyncio
import contextlib
import inspect
import json
import os
import threading
import time

import httpx2
import pytest

from fermata_client import AsyncFermata, Fermata
from fermata_client._base.runtime import loop
from fermata_client._http.connections import Connections
from fermata_client._http.direct import Direct
from fermata_client._http.wire import RawResponse
from fermata_client._vendors import aliases

SOCKET_EXCHANGE = Connections.exchange
SOCKET_CONNECT = Direct._connect


class Node:
    """Grants every permit and take, unless it `is_full` or `intercept` responds first.

    `requests` and `intercept` see the items of a batch as if they were sent alone.
    """

    def __init__(self):
        self.requests = []
        self.batches = []
        self.watches = {}
        self.jobs = {}
        self.is_full = False
        self.definition = {}
        self.units = {}
        """What limits each unit, as a submission with `fit` is told."""
        self.intercept = lambda request, body: None
        self.intercept_batch = lambda request, items: None

    def bodies(self, action):
        return [body for request, body in self.requests if request.url.path.endswith(action)]

    def count(self, state):
        return sum(job["state"] == state for job in list(self.jobs.values()))

    def running(self):
        return self.count("active")

    def start(self, job):
        start = {"index": len(self.requests), "ordinal": 0}
        job.update(attempt=job["attempt"] + 1, start_index=start)
        job["state"] = "complete" if job.get("take") else "active"

    async def exchange(self, request):
        method, node, path, headers, content = request
        response = await self.handle(httpx2.Request(method, node + path, headers=headers, content=content))
        leader = {"fermata-members": ""}
        return RawResponse(response.status_code, dict(response.headers) | leader, response.content)

    async def handle(self, request):
        body = json.loads(request.content or "{}")
        if request.url.path == "/v1/batch":
            self.batches.append(body["requests"])
            response = await result(self.intercept_batch(request, body["requests"]))
            return response or await self.batch(request, body["requests"])
        self.requests.append((request, body))
        if response := await result(self.intercept(request, body)):
            return response
        if request.url.path.startswith("/v1/watches/"):
            return httpx2.Response(200, json=await self.watch(request.url.path, body))
        return self.respond(request, body)

    async def batch(self, request, items):
        responses = []
        for item in items:
            headers = {**request.headers, "idempotency-key": item.get("idempotency_key", "")}
            url = request.url.join(item["path"])
            response = await self.handle(httpx2.Request("POST", url, headers=headers, json=item["body"]))
            responses.append({"status": response.status_code, "body": response.json()})
        return httpx2.Response(200, json={"responses": responses})

    async def watch(self, path, body):
        if body["new"]:
            self.watches[path] = {"ids": {}}
        if (watch := self.watches.get(path)) is None:
            return {"jobs": [], "unknown": [], "expired": True}
        ids, watch["newest"] = watch["ids"], body
        for id in body.get("remove", []):
            ids.pop(id, None)
        ids.update(dict.fromkeys(body.get("end", []), ("queued", "active")))
        ids.update(dict.fromkeys(body.get("start", []) + body.get("explain", []), ("queued",)))
        while True:
            due = [id for id in ids if self.jobs.get(id, {}).get("state") not in ids[id]]
            if due or not body["wait_ms"] or watch["newest"] is not body or path not in self.watches:
                for id in due:
                    del ids[id]
                jobs = [self.jobs[id] for id in due if id in self.jobs]
                return {"jobs": jobs, "unknown": [id for id in due if id not in self.jobs]}
            await asyncio.sleep(0.005)

    def respond(self, request, body):
        match request.url.path.split("/")[2:]:
            case ["jobs"] if self.units.keys() & body.get("fit", {}).get("unknown", []):
                return httpx2.Response(400, json={"code": "invalid_request", "field": "fit.unknown"})
            case ["jobs"]:
                job = self.jobs.setdefault(body["id"], {"id": body["id"], "state": "queued", "attempt": 0})
                has_slot = "borrows" in body or not self.is_full
                if job["state"] == "queued" and has_slot and "delay_s" not in body:
                    self.start(job)
                if "fit" in body:
                    job["fitted"] = {"units": self.units}
            case ["jobs", id, "withdraw"]:
                job = self.jobs.setdefault(id, {"id": id, "attempt": 0})
                job.update(state="aborted", reason="cancelled")
            case ["jobs", id, *_] if id not in self.jobs:
                return httpx2.Response(404, json={"code": "unknown_job"})
            case ["jobs", id, action]:
                job = self.jobs[id]
                if action == "completed":
                    job["state"] = "queued" if "throttled" in body else "complete"
                elif action == "cancel" and job["state"] == "queued":
                    job.update(state="aborted", reason="cancelled")
            case ["quotas", _, "take"] if "tenants" in body and not self.is_full:
                job = {"failures": [], "rates": {"remaining": list(range(len(body["tenants"])))}}
            case ["quotas", _, "take"] if self.is_full:
                id = request.headers["idempotency-key"]
                if "timeout_s" in request.url.params:
                    job = self.jobs.setdefault(id, {"id": id, "state": "queued", "attempt": 0, "take": True})
                    return httpx2.Response(202, json=job)
                self.jobs.get(id, {})["state"] = "aborted"
                return httpx2.Response(429, json={"code": "rate_limited", "retry_after_ms": 1500})
            case ["quotas", _] if request.method == "GET":
                job = self.definition
            case _:
                job = {}
        return httpx2.Response(200, json=job)


async def result(value):
    return await value if inspect.isawaitable(value) else value


@pytest.fixture(autouse=True)
def node(monkeypatch):
    for name in [name for name in os.environ if name.startswith("FERMATA_")]:
        monkeypatch.delenv(name)
    aliases._aliases.clear()
    node = Node()
    # Not undone, or a release that outlives its test would reach a real node on the default port.
    Connections.exchange = node.exchange
    Direct._connect = lambda self, route: None
    return node


@pytest.fixture
def quota():
    with Fermata() as fermata:
        yield fermata.quota("q")


@pytest.fixture
def async_quota():
    fermata = AsyncFermata()
    yield fermata.quota("q")
    asyncio.run(fermata.close())


def wait_for(condition):
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.005)


async def until(condition):
    await asyncio.to_thread(wait_for, condition)


@contextlib.contextmanager
def paused_client():
    """Holds the client's thread, on which the node runs too, so that it sees the block as one step."""
    paused, resumed = threading.Event(), threading.Event()
    loop().post(lambda: (paused.set(), resumed.wait()))
    paused.wait()
    try:
        yield
    finally:
        resumed.set()


async def together(calls):
    """Starts tasks whose calls share a batch. A client that is awake could send the first ones early."""
    with paused_client():
        tasks = [asyncio.create_task(call) for call in calls]
        await asyncio.sleep(0)
    return tasks


def metered(node):
    """Gives the node's quotas budgets of tokens and money."""
    node.units = {"tokens": "budget", "microusd": "budget"}


def brief(fields):
    """Leaves out the parts of `tokens` at any depth."""
    if not isinstance(fields, dict):
        return fields
    return {name: brief(it) for name, it in fields.items() if name not in ("input_tokens", "output_tokens")}
