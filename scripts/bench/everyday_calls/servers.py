"""A fermata cluster and a durable Redis, on free loopback ports, and their counts of completed work."""

import json
import socket
import subprocess
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import drain

from .processes import ENVIRONMENT, TIMEOUT_S, Failure, Process, spawn, wait_for

QUEUED_MAX = 1_000_000


def data_directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fermata-everyday-")))


class Cluster:
    """The first node is the leader, and gets all requests."""

    def __init__(self, stack: ExitStack, binary: Path, nodes: int) -> None:
        self.binary = binary
        self.processes: list[Process] = []
        self._directory = data_directory(stack)
        leader = self._start_node(stack, 1, "--bootstrap")
        self.url: str = leader["client_url"]
        for id in range(2, nodes + 1):
            self._start_node(stack, id, "--join", leader["peer_address"])
        wait_for(lambda: f"{nodes} of {nodes}" in self.cli("cluster", "health").stdout, f"{nodes} voters")
        drain.define_event(self.url, QUEUED_MAX)

    def _start_node(self, stack: ExitStack, id: int, *joining: str) -> Any:
        data, ready, log = (self._directory / f"{id}.{suffix}" for suffix in ("data", "ready", "log"))
        serve = ["serve", "--id", id, "--data", data, "--ready-file", ready, *joining]
        addresses = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]
        with log.open("wb") as output:
            node = spawn(stack, self.binary, *serve, *addresses, stdout=output, stderr=output)
        self.processes.append(node)
        wait_for(lambda: ready.exists() or node.poll() is not None, f"node {id} of {self.binary}")
        if not ready.exists():
            raise Failure(f"node {id} of {self.binary} did not start: {log.read_text()}")
        return json.loads(ready.read_text())

    def request(self, path: str, method: str = "GET", body: object = None) -> Any:
        return drain.request(f"{self.url}/v1/{path}", method, body)

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command, environment = [str(self.binary), *arguments], ENVIRONMENT | {"FERMATA_URL": self.url}
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    def is_led_by_first_node(self) -> bool:
        return bool(self.request("cluster/leader").get("leader", {}).get("url") == self.url)

    def count(self, _system: str, counter: str) -> int:
        stats = self.request("stats")
        counts = {
            "submitted": stats["launched"],
            "finished": stats["succeeded"],
            "taken": stats["rates"]["acquired"],
            "cancelled": stats["aborted"].get("cancelled", 0),
        }
        return int(counts[counter])


def is_replicating(replica: Any) -> bool:
    return bool(replica.info("replication")["master_link_status"] == "up")


class Redis:
    """The first process is the primary, and gets all requests."""

    def __init__(self, stack: ExitStack, replicas: int = 0) -> None:
        self.processes: list[Process] = []
        self._clients: list[Any] = []
        port = self._start_server(stack)
        self.url = f"redis://127.0.0.1:{port}"
        self._client = self._clients[0]
        for _ in range(replicas):
            self._start_server(stack, "--replicaof", "127.0.0.1", port)
        for replica in self._clients[1:]:
            wait_for(partial(is_replicating, replica), "a replica of Redis")

    def _start_server(self, stack: ExitStack, *options: object) -> int:
        # Imported here, so that --help works before the peers are installed.
        import redis

        # Redis cannot choose a port itself.
        with socket.create_server(("127.0.0.1", 0)) as reservation:
            port = reservation.getsockname()[1]
        place = ["--bind", "127.0.0.1", "--port", port, "--dir", data_directory(stack)]
        durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        # By default, a primary waits 5 s for more replicas before their first synchronization.
        options += ("--repl-diskless-sync-delay", 0)
        self.processes.append(spawn(stack, "redis-server", *place, *durable, *options, stdout=subprocess.DEVNULL))
        self._clients.append(stack.enter_context(redis.Redis("127.0.0.1", port)))

        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_for(is_listening, "Redis")
        return int(port)

    def is_rewriting(self) -> bool:
        return any(client.info("persistence")["aof_rewrite_in_progress"] for client in self._clients)

    def count(self, system: str, counter: str) -> int:
        if counter == "submitted":
            return int(self._client.llen(drain.QUEUE_KEYS[system.removesuffix("-replicated")]))
        if system == "bullmq":
            return int(self._client.zcard(f"bull:{drain.NAME}:completed"))
        # The others keep nothing, but run one command for each take, acknowledgement or release.
        command = "incrby" if counter == "taken" else "hdel" if system == "dramatiq" else "zrem"
        return int(self._client.info("commandstats").get(f"cmdstat_{command}", {}).get("calls", 0))
