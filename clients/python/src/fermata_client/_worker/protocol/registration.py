"""Registers a worker."""

import os
import re
import socket

from ..._base.runtime import log
from ..._cluster import Cluster
from ..._errors import Unavailable
from ..._http.call import Call, error_of, path
from ..._http.sender import Sender
from ..._tasks import registry
from ..options import Settings

# Leaves room for the suffix within an ID's 64 bytes.
HOST_LENGTH_MAX = 40


async def declare_tasks(cluster: Cluster, settings: Settings) -> list[str]:
    """Returns their versions. It keeps trying while the cluster is unreachable."""
    while settings.tasks:
        try:
            return await registry.declare(cluster, settings.tasks)
        except Unavailable as error:
            log.warning("the worker has not declared its tasks yet: %s", error)
    return []


async def register(sender: Sender, settings: Settings, worker_id: str | None) -> str:
    """Returns the worker's ID. It keeps trying while the cluster is unreachable."""
    while True:
        try:
            worker_id = worker_id or await _default_id(sender)
            if await _define(sender, settings, worker_id):
                return worker_id
        except Unavailable as error:
            log.warning("the worker is not registered yet: %s", error)


async def _default_id(sender: Sender) -> str:
    _, session = await sender.insist(Call("GET", "/v1/session"))
    host = re.split(r"[^\w-]", socket.gethostname(), flags=re.ASCII)[0][:HOST_LENGTH_MAX]
    # Containers can share both a host name and a process ID.
    return session.get("server") or f"{host or 'worker'}-{os.urandom(4).hex()}"


async def _define(sender: Sender, settings: Settings, worker_id: str) -> bool:
    """Returns false after a concurrent edit, which may have disabled the worker."""
    status, known = await sender.insist(Call("GET", path("servers", worker_id)))
    if status >= 300 and known.get("code") != "unknown_server":
        raise error_of(status, known)
    body = {
        "events": settings.events,
        "groups": settings.groups,
        "max_jobs": settings.max_jobs,
        "enabled": known.get("enabled", True),
        "revision": known.get("revision", 0),
    }
    if settings.task_versions:
        body["task_versions"] = settings.task_versions
    status, stored = await sender.insist(Call("PUT", path("servers", worker_id), body, prefer="ephemeral"))
    if stored.get("code") == "revision_conflict":
        return False
    if status >= 300:
        raise error_of(status, stored)
    if not stored["enabled"]:
        log.warning("worker %s is disabled and gets no jobs until `fermata workers enable`", worker_id)
    for field in ("events", "groups"):
        if set(stored.get(field, ())) != set(body[field]):
            log.warning(
                "an admin has set the %s of worker %s; it has %s", field, worker_id, stored.get(field)
            )
    for event in settings.handlers:
        status, _ = await sender.insist(Call("GET", path("events", event)))
        if status == 404:
            log.warning("event %r does not exist yet; check its spelling", event)
    return True


async def prepare_test_node(cluster: Cluster, settings: Settings) -> None:
    """Creates the missing events, and disables the sample worker."""
    await registry.disable_sample_worker(cluster)
    await registry.registry_of(cluster).prepare_test_node(cluster)
    for event in settings.handlers:
        await cluster.sender.request(Call("PUT", path("events", event), {"revision": 0}))
