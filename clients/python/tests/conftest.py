"""An in-memory node. The scenarios in clients/tests use real ones."""

import asyncio
import inspect
import json
import os
import time

import httpx2
import pytest

from fermata_client import AsyncFermata, Fermata


class Node:
    """Grants every permit, unless `intercept` responds first."""

    def __init__(self):
        self.requests = []
        self.jobs = {}
        self.intercept = lambda request, body: None

    def bodies(self, action):
        return [body for request, body in self.requests if request.url.path.endswith(action)]

    def running(self):
        return sum(job["state"] == "active" for job in list(self.jobs.values()))

    async def handle(self, request):
        body = json.loads(request.content or "{}")
        self.requests.append((request, body))
        response = self.intercept(request, body)
        if inspect.isawaitable(response):
            response = await response
        return response or self.respond(request.url.path.split("/")[2:], body)

    def respond(self, path, body):
        match path:
            case ["jobs"]:
                start = {"index": len(self.requests), "ordinal": 0}
                job = self.jobs.setdefault(body["id"], {"id": body["id"], "state": "queued", "attempt": 0})
                if job["state"] == "queued":
                    job.update(state="active", attempt=job["attempt"] + 1, start_index=start)
            case ["jobs", id, _] if id not in self.jobs:
                return httpx2.Response(404, json={"code": "unknown_job"})
            case ["jobs", id, action]:
                job = self.jobs[id]
                if action == "completed":
                    job["state"] = "queued" if "throttled" in body else "complete"
                elif action == "cancel" and job["state"] == "queued":
                    job["state"] = "aborted"
            case _:
                job = {}
        return httpx2.Response(200, json=job)


@pytest.fixture(autouse=True)
def node(monkeypatch):
    for name in [name for name in os.environ if name.startswith("FERMATA_")]:
        monkeypatch.delenv(name)
    node = Node()
    monkeypatch.setattr(httpx2, "AsyncHTTPTransport", lambda **_: httpx2.MockTransport(node.handle))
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
