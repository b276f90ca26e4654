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
    body = {
        "events": settings.events,
        "groups": settings.groups,
        "max_jobs": settings.max_jobs,
        "task_versions": settings.task_versions,
        "generated_id": worker_id is None,
    }
    url = path("servers", worker_id or _generated_id(), "register")
    while True:
        try:
            status, response = await sender.insist(Call("POST", url, body))
            break
        except Unavailable as error:
            log.warning("the worker is not registered yet: %s", error)
    if status >= 300:
        raise error_of(status, response)
    for warning in response.get("warnings", ()):
        log.warning("%s", warning)
    return str(response["server"]["id"])


def _generated_id() -> str:
    host = re.split(r"[^\w-]", socket.gethostname(), flags=re.ASCII)[0][:HOST_LENGTH_MAX]
    # Containers can share both a host name and a process ID.
    return f"{host or 'worker'}-{os.urandom(4).hex()}"


async def prepare_test_node(cluster: Cluster, settings: Settings) -> None:
    """Creates the missing events, and disables the sample worker."""
    await registry.disable_sample_worker(cluster)
    await registry.registry_of(cluster).prepare_test_node(cluster)
    for event in settings.handlers:
        await cluster.sender.request(Call("PUT", path("events", event), {"revision": 0}))
