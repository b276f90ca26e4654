"""Three real nodes with API keys and TLS, on ports that the system chooses."""

import json
import os
import secrets
import shutil
import signal
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest

from .wait import TIMEOUT_S, wait_for

# Long enough that a busy machine causes no elections of its own.
TIMING = ["--heartbeat-ms", "150", "--election-timeout-ms", "800"]


@dataclass
class Node:
    id: int
    process: "subprocess.Popen[bytes]"
    url: str = ""
    peer_address: str = ""


class Cluster:
    def __init__(self, binary: str, directory: Path) -> None:
        self.binary = binary
        # Clients are upgraded after the last node, so during an upgrade this one is older.
        self.client_binary = binary
        self.directory = directory
        self.nodes: dict[int, Node] = {}
        self.ca = directory / "ca.pem"
        self.keys = {"admin": secrets.token_hex(32)}
        self._failed: Node | None = None
        (directory / "bootstrap.key").write_text(self.keys["admin"])
        names = [f"--node=n{id}" for id in (1, 2, 3)]
        subprocess.check_output([binary, "certs", "--dir", directory, *names], env={})
        self._tls = ssl.create_default_context(cafile=self.ca)
        self._local = threading.local()

    @property
    def http(self) -> httpx.Client:
        """One for each thread, because a shared pool can close a connection that is in use."""
        if not hasattr(self._local, "client"):
            self._local.client = httpx.Client(verify=self._tls, trust_env=False, timeout=TIMEOUT_S)
        client: httpx.Client = self._local.client
        return client

    def start(self) -> None:
        self._form()
        self.wait_until_healthy()
        self._create_keys()

    def start_held(self, backup: Path) -> None:
        """Starts one node that stays on the format of a backup."""
        restore = [self.binary, "restore", str(backup), "--data", str(self.directory / "n1")]
        subprocess.run(restore, env={}, capture_output=True, check=True)
        self._start_node(1, "--hold-format")
        self.leader()
        self._create_keys()

    def _create_keys(self) -> None:
        for role in ("admin", "submitter"):
            self.keys[role] = self.cli("key", "create", role, "--role", role).stdout.strip()
            assert self.keys[role], f"no {role} key was created"

    def stop(self) -> None:
        for node in self.nodes.values():
            node.process.kill()
            node.process.wait()
        self.http.close()

    def env(self, role: str = "admin") -> dict[str, str]:
        """The variables that configure a client or the CLI."""
        return {
            "FERMATA_URL": ",".join(node.url for node in self.nodes.values()),
            "FERMATA_API_KEY": self.keys[role],
            "FERMATA_CA_CERT": str(self.ca),
        }

    def cli(self, *arguments: str) -> "subprocess.CompletedProcess[str]":
        command = [self.client_binary, *arguments]
        return subprocess.run(command, env=self.env(), capture_output=True, text=True)

    def api(self, method: str, path: str, body: Any = None) -> Any:
        """Sends an admin request that is safe to repeat, and returns its JSON."""

        def attempt() -> httpx.Response | None:
            node = next(node for node in self.nodes.values() if node is not self._failed)
            headers = {"authorization": f"Bearer {self.keys['admin']}"}
            response = self.http.request(method, node.url + path, json=body, headers=headers)
            return None if response.status_code == 503 else response

        response = wait_for(attempt, f"a response to {method} {path}")
        assert response.is_success, f"{method} {path}: {response.text}"
        return response.json() if response.content else None

    def usage(self, quota: str) -> Any:
        return self.api("GET", f"/v1/quotas/{quota}")["usage"]

    def used(self, quota: str) -> dict[str, int]:
        return {rate["unit"]: rate["used"] for rate in self.usage(quota)["rates"]}

    def job(self, id: str) -> Any:
        return self.api("GET", f"/v1/jobs/{id}")

    def jobs(self, quota: str, state: str) -> list[Any]:
        return list(self.api("GET", f"/v1/jobs?pool=cap:{quota}&state={state}")["items"])

    def wait_for_usage(self, quota: str, **expected: int) -> None:
        wait_for(lambda: expected.items() <= self.usage(quota).items(), f"{expected} in {quota}")

    def leader(self) -> Node:
        def find() -> Node | None:
            url = self.api("GET", "/v1/cluster/leader").get("leader", {}).get("url")
            return next((node for node in self.nodes.values() if node.url == url), None)

        return wait_for(find, "a leader")

    def fail_leader(self, how: signal.Signals) -> None:
        """Sends SIGKILL or SIGSTOP to the leader. Call it inside `repaired_afterwards`."""
        self._failed = self.leader()
        self._failed.process.send_signal(how)

    @contextmanager
    def repaired_afterwards(self) -> Iterator[None]:
        try:
            yield
        finally:
            if node := self._failed:
                node.process.kill()
                node.process.wait()
                self._start_node(node.id)
                self._failed = None
                self.wait_until_healthy()

    def restore_from(self, other: "Cluster") -> None:
        """Starts one node from a backup of another cluster, with the same keys and certificates."""
        for file in [*other.directory.glob("*.pem"), other.directory / "bootstrap.key"]:
            shutil.copy(file, self.directory)
        self.keys, self._tls = other.keys, other._tls
        backup = str(self.directory / "backup")
        other.cli("backup", backup).check_returncode()
        other.cli("restore", backup, "--data", str(self.directory / "n1")).check_returncode()
        self._start_node(1)
        self.leader()

    def _form(self) -> None:
        for id in (1, 2, 3):
            self._start_node(id)

    def _start_node(self, id: int, flags: str = "") -> None:
        peers = ",".join(node.peer_address for node in self.nodes.values() if node.id != id)
        flags += f" --id {id} --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 "
        self._spawn(id, flags + (f"--join {peers}" if peers else "--bootstrap"), env={})
        self._wait_until_ready(id)

    def _spawn(self, id: int, flags: str, env: dict[str, str]) -> None:
        (self.directory / f"n{id}.ready").unlink(missing_ok=True)
        flags += (
            f" --data n{id} --ready-file n{id}.ready --time-zone UTC"
            " --bootstrap-key-file bootstrap.key"
            f" --tls-ca ca.pem --tls-cert n{id}.pem --tls-key n{id}-key.pem"
        )
        with (self.directory / f"n{id}.log").open("ab") as log:
            command = [self.binary, "serve", *flags.split(), *TIMING]
            process = subprocess.Popen(command, cwd=self.directory, env=env, stdout=log, stderr=log)
        self.nodes[id] = Node(id, process)

    def _wait_until_ready(self, id: int) -> None:
        node, ready = self.nodes[id], self.directory / f"n{id}.ready"
        wait_for(lambda: ready.exists() or node.process.poll() is not None, f"node {id}")
        assert ready.exists(), (self.directory / f"n{id}.log").read_text()
        addresses = json.loads(ready.read_text())
        node.url, node.peer_address = addresses["client_url"], addresses["peer_address"]

    def wait_until_healthy(self) -> None:
        def is_healthy() -> bool:
            health = self.cli("cluster", "health", "--strict")
            return health.returncode == 0 and "3 of 3" in health.stdout

        wait_for(is_healthy, "three healthy voters")


def find_binary() -> Path:
    binary = shutil.which(os.environ.get("FERMATA_BIN", ""))
    if not binary:
        pytest.exit("FERMATA_BIN must name a fermata binary; scripts/check-clients builds one", 2)
    return Path(binary).resolve()


@contextmanager
def running_cluster(directory: Path) -> Iterator[Cluster]:
    cluster = Cluster(str(find_binary()), directory)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
