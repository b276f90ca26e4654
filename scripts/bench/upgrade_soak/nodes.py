"""A cluster whose nodes keep their addresses across restarts, and have adjustable clocks."""

import json
import signal
from pathlib import Path
from typing import Any

from harness.cluster import Cluster
from harness.wait import TIMEOUT_S, wait_for

from .network import HOST, Network, reserve_port

# These number the machines. Member IDs are random, so that a wiped node can join again.
NODES = (1, 2, 3)
FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
EXIT_UNAVAILABLE, EXIT_UNKNOWN = 5, 6


class SoakCluster(Cluster):
    def __init__(self, binary: str, directory: Path) -> None:
        super().__init__(binary, directory)
        self.holds_format = False
        self.network = Network(self.pids)
        self._client_ports = {id: reserve_port() for id in NODES}
        self._peer_ports = {id: reserve_port() for id in NODES}
        self.choose_peer_addresses()

    def pids(self) -> dict[int, int]:
        return {id: node.process.pid for id, node in self.nodes.items()}

    def url(self, id: int) -> str:
        return f"https://{HOST}:{self._client_ports[id].getsockname()[1]}"

    def env(self, role: str = "admin") -> dict[str, str]:
        return {**super().env(role), "FERMATA_URL": ",".join(map(self.url, NODES))}

    def run(self, command: str) -> str:
        """Runs a CLI command that must succeed."""
        result = self.cli(*command.split())
        assert result.returncode == 0, f"fermata {command}: {result.stdout}{result.stderr}"
        return str(result.stdout)

    def read(self, command: str) -> Any:
        return json.loads(self.run(f"{command} --output json"))

    def try_list(self, command: str) -> list[Any] | None:
        """Returns the items of a list command, or None during an outage."""
        result = self.cli(*f"{command} --limit 1000 --deadline-s 2 --output json".split())
        assert result.returncode in (0, EXIT_UNAVAILABLE), f"fermata {command}: {result.stderr}"
        return None if result.returncode else list(json.loads(result.stdout)["items"])

    def try_submit(self, event: str, params: object, *flags: str) -> str | None:
        """Returns the job's ID. During a fault it may return None, although the job exists."""
        flags += ("--params", json.dumps(params), "--output", "json")
        result = self.cli("job", "submit", event, *flags)
        is_outage = result.returncode in (EXIT_UNAVAILABLE, EXIT_UNKNOWN)
        is_full = "cluster_full" in result.stderr
        assert not result.returncode or is_outage or is_full, f"{event}: {result.stderr}"
        return None if result.returncode else str(json.loads(result.stdout)["id"])

    def records(self, name: str) -> list[Any]:
        """Reads a file of JSON lines, which is absent until its first record."""
        file = self.directory / name
        return list(map(json.loads, file.read_text().splitlines())) if file.exists() else []

    def metrics(self, id: int) -> dict[str, float]:
        lines = self.http.get(f"{self.url(id)}/metrics").raise_for_status().text.splitlines()
        samples = (line.rsplit(" ", 1) for line in lines if line.startswith("fermata_"))
        return {name: float(value) for name, value in samples}

    def member(self, id: int) -> Any:
        members = self.api("GET", "/v1/cluster")["nodes"]
        return next(member for member in members if member["client_url"] == self.url(id))

    def wait_for_successor(self, leader: int) -> None:
        wait_for(
            lambda: any(self.metrics(id)["fermata_raft_is_leader"] for id in others(leader)),
            f"a successor of node {leader}",
        )

    def choose_peer_addresses(self) -> None:
        self._advertised = {
            id: self.network.proxy(id, port.getsockname()[1])
            for id, port in self._peer_ports.items()
        }

    def set_fake_clock(self, ahead_s: int) -> None:
        # The node keeps reading the file, so replace it atomically.
        staged = self.directory / "next.clock"
        staged.write_text(f"{ahead_s:+}\n")
        staged.replace(self.directory / "clock")

    def stop_nodes(self, how: signal.Signals, *ids: int) -> None:
        for id in ids:
            self.nodes[id].process.send_signal(how)
        for id in ids:
            code = self.nodes[id].process.wait(TIMEOUT_S)
            assert code == (0 if how == signal.SIGTERM else -how), f"node {id} exited with {code}"

    def start_nodes(self, *ids: int, has_fake_clock: bool = False) -> None:
        for id in ids:
            flags = [
                f"--listen {self.url(id).removeprefix('https://')}",
                f"--peer-listen {HOST}:{self._peer_ports[id].getsockname()[1]}",
                f"--peer-advertise {self._advertised[id]}",
                f"--bootstrap-expect 3 --join {','.join(self._advertised.values())}",
                "--hold-format" if self.holds_format else "",
            ]
            clock = {
                "LD_PRELOAD": str(FAKETIME),
                "FAKETIME_TIMESTAMP_FILE": str(self.directory / "clock"),
                "FAKETIME_CACHE_DURATION": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
            self._spawn(id, " ".join(flags), clock if has_fake_clock else {})
        for id in ids:
            self._wait_until_ready(id)

    def restart(self, id: int, has_fake_clock: bool = False) -> None:
        self.stop_nodes(signal.SIGTERM, id)
        self.start_nodes(id, has_fake_clock=has_fake_clock)
        self.wait_until_healthy()

    def _form(self) -> None:
        self.start_nodes(*NODES)


def others(node: int) -> list[int]:
    return [id for id in NODES if id != node]
