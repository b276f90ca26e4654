"""What every deployment must survive: a killed leader, a wiped node, a renewal and a restart."""

import json
import signal
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from .commands import Json, eventually, passed, require
from .sandbox import Container, Mount, Sandbox

PUBLISHED_URL = "https://localhost:7400"
ONE_A_DAY = {"type": "job", "amount": 1, "rate": 1, "window": 86400, "style": "sliding"}


@dataclass
class Deployment:
    sandbox: Sandbox
    conductors: list[Container]
    workers: list[Container]
    # Holds ca.pem, node.pem and bootstrap.key.
    secrets: Path
    renew_certificate: Callable[[], object]

    def __post_init__(self) -> None:
        host = self.sandbox.host
        scratch = self.sandbox.volume("host-tmp")
        host.mounts = [Mount(self.secrets, "/secrets"), Mount(scratch, "/tmp", read_only=False)]
        host.environment = {
            "FERMATA_URL": PUBLISHED_URL,
            "FERMATA_CA_CERT": "/secrets/ca.pem",
            "FERMATA_API_KEY_FILE": "/secrets/bootstrap.key",
            "FERMATA_DEADLINE_S": "30",
        }

    def cli(self, *arguments: str) -> Json:
        """Runs a command on the operator's machine, which reaches only one published port."""
        output = self.sandbox.execute(self.sandbox.host, "fermata", "--output=json", *arguments)
        result: Json = json.loads(output.strip() or "{}")
        return result

    def curl(self, path: str, *options: str) -> str:
        command = ["curl", "-sS", "--cacert", "/secrets/ca.pem", *options, PUBLISHED_URL + path]
        return self.sandbox.execute(self.sandbox.host, *command)

    def node_id(self, conductor: Container) -> int:
        nodes = self.cli("cluster", "status")["nodes"]
        ids = [n["id"] for n in nodes if urlsplit(n["client_url"]).hostname in conductor.dns_names]
        require(len(ids) == 1, f"one member for {conductor.name}, got {nodes}")
        return int(ids[0])

    def make_leader(self, conductor: Container) -> None:
        node = self.node_id(conductor)

        def transfer() -> None:
            if self.cli("cluster", "status").get("leader") != node:
                self.cli("cluster", "transfer", "--to", str(node))

        eventually(transfer)

    def check_health(self) -> None:
        for conductor in self.conductors:
            probe(self.sandbox, conductor)
        self.cli("cluster", "health", "--strict")
        nodes = self.cli("cluster", "status")["nodes"]
        require(len(nodes) == len(self.conductors), f"one member per conductor, got {nodes}")
        require(all(node["voter"] for node in nodes), f"only voters, got {nodes}")


def probe(sandbox: Sandbox, container: Container) -> None:
    for command in container.probes:
        sandbox.execute(container, *command)


def exercise(deployment: Deployment) -> None:
    sandbox, (first, second, _) = deployment.sandbox, deployment.conductors
    eventually(deployment.check_health)
    cluster_id = deployment.cli("cluster", "status")["cluster_id"]
    # The published port then belongs to a follower, whose leader hints the host cannot follow.
    deployment.make_leader(second)
    _check_access(deployment)
    _use_up_rate(deployment)
    deployment.cli("backup", "/tmp/backup")
    passed("jobs and a backup work through a follower's published port")

    def check_state(step: str) -> None:
        deployment.cli("job", "submit", "free", "--wait=end", "--timeout=90")
        require(deployment.cli("job", "show", "held")["state"] == "queued", "the rate to hold")
        require(deployment.cli("cluster", "status")["cluster_id"] == cluster_id, "the same cluster")
        passed(f"{step}: jobs run, and the used-up rate holds")

    deployment.make_leader(second)
    sandbox.stop(second, signal.SIGKILL)
    check_state("leader killed")
    sandbox.start(second)
    eventually(deployment.check_health)

    # The first node is the most likely to found a second cluster.
    old_id = deployment.node_id(first)
    sandbox.stop(first, signal.SIGKILL)
    sandbox.wipe(first)
    sandbox.start(first)
    eventually(deployment.check_health)
    require(deployment.node_id(first) != old_id, "a new ID for the wiped node")
    deployment.make_leader(first)
    check_state("node wiped, rejoined and made leader")

    _check_renewal(deployment)
    everything = deployment.workers + deployment.conductors
    for container in everything:
        require(sandbox.stop(container) == 0, f"{container.name} to exit with 0 on SIGTERM")
    for container in everything:
        sandbox.start(container)
    eventually(deployment.check_health)
    check_state("everything restarted at new addresses")


def _check_access(deployment: Deployment) -> None:
    def expect(status: str, what: str, path: str, *options: str) -> None:
        got = deployment.curl(path, "-o", "/dev/null", "-w", "%{http_code}", *options)
        require(got == status, f"{status} for {what}, got {got}")

    key = (deployment.secrets / "bootstrap.key").read_text().strip()
    login = ["/v1/session", "--json", json.dumps({"key": key}), "-H", "Fermata-CSRF: 1"]
    expect("401", "a request without a key", "/v1/jobs")
    expect("200", "the dashboard", "/")
    expect("200", "a login", *login, "-H", f"Origin: {PUBLISHED_URL}")
    expect("403", "a foreign origin", *login, "-H", "Origin: https://other.example")
    roles = {item["role"] for item in deployment.cli("key", "list")["items"]}
    require(roles == {"worker"}, f"only worker keys, got {roles}")
    passed("a key is required, and the dashboard accepts a login at the published port")


def _use_up_rate(deployment: Deployment) -> None:
    queue = {"type": "queue", "amount": 100}
    for event, limit in (("free", {"type": "job", "amount": 10}), ("daily", ONE_A_DAY)):
        definition = json.dumps({"id": event, "title": event, "limits": [limit, queue]})
        (deployment.sandbox.volume("host-tmp") / "event.json").write_text(definition)
        deployment.cli("event", "apply", "-f", "/tmp/event.json")
    deployment.cli("job", "submit", "daily", "--wait=end", "--timeout=90")
    deployment.cli("job", "submit", "daily", "--id=held")


def _check_renewal(deployment: Deployment) -> None:
    def served() -> str:
        return deployment.curl("/livez", "-o", "/dev/null", "-w", "%{certs}")

    before = served()
    deployment.renew_certificate()
    eventually(lambda: require(served() != before, "a new certificate"))
    passed("a renewed certificate is served without a restart")
