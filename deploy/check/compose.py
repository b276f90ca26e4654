"""Renders the Compose file and starts its services in a sandbox."""

import json
import shutil
from functools import partial
from graphlib import TopologicalSorter
from pathlib import Path

from .commands import DEPLOY, Json, eventually, passed, require, run
from .sandbox import Container, Mount, Sandbox
from .scenario import Deployment, probe

PROMETHEUS = Path("/usr/bin/prometheus")


def render() -> dict[str, Json]:
    compose = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
    file = DEPLOY / "compose/compose.yaml"
    output = run(*compose, "--file", file, "--profile=*", "config", "--format=json")
    services: dict[str, Json] = json.loads(output)["services"]
    for name, service in services.items():
        for port in service.get("ports", []):
            require(port.get("host_ip") == "127.0.0.1", f"{name} to publish on loopback only")
        for volume in service["volumes"]:
            if volume["type"] == "bind":
                require(Path(volume["source"]).exists(), f"{volume['source']} to exist")
    return services


def start(sandbox: Sandbox) -> Deployment:
    services = render()
    dependencies = {
        name: service.get("depends_on", {})
        for name, service in services.items()
        if "profiles" not in service
    }
    containers = {name: _container(sandbox, name, services[name]) for name in dependencies}
    for name in TopologicalSorter(dependencies).static_order():
        for other, dependency in dependencies[name].items():
            if dependency["condition"] == "service_healthy":
                eventually(partial(probe, sandbox, containers[other]))
        if "restart" in services[name]:
            sandbox.start(containers[name])
        else:
            # Every `docker compose up` repeats the setup services.
            for _ in range(2):
                sandbox.execute(containers[name], *containers[name].argv)
    cli = _container(sandbox, "cli", services["cli"])
    sandbox.execute(cli, *cli.argv, "cluster", "status")
    passed("the services start in dependency order")
    if PROMETHEUS.exists():
        _check_prometheus(sandbox, services["prometheus"])
    else:
        print(f"skipped: {PROMETHEUS} is not installed")
    setup = containers["node-secrets"]
    return Deployment(
        sandbox,
        conductors=[containers[name] for name in sorted(containers) if "conductor" in name],
        workers=[containers["worker"]],
        secrets=sandbox.volume("authority"),
        renew_certificate=partial(sandbox.execute, setup, *setup.argv),
    )


def _container(sandbox: Sandbox, name: str, service: Json) -> Container:
    image = sandbox.image
    container = Container(
        name,
        user=service.get("user", image.user),
        argv=(service.get("entrypoint") or image.entrypoint) + (service.get("command") or []),
        environment=service.get("environment", {}),
        dns_names=[name],
        ports={int(port["published"]): port["target"] for port in service.get("ports", [])},
    )
    for volume in service["volumes"]:
        source = Path(volume["source"])
        if volume["type"] == "volume":
            owner = image.user if volume["target"] in image.owned_directories else "0:0"
            source = sandbox.volume(volume["source"], owner)
        container.mounts.append(Mount(source, volume["target"], volume.get("read_only", False)))
    for target in service.get("tmpfs", []):
        source = sandbox.volume(f"tmpfs-{name}{target}", mode=0o1777)
        container.mounts.append(Mount(source, target, read_only=False))
    if "healthcheck" in service:
        form, *command = service["healthcheck"]["test"]
        require(form == "CMD", f"a CMD health check for {name}")
        container.probes.append(command)
    return container


def _check_prometheus(sandbox: Sandbox, service: Json) -> None:
    sandbox.volume("prometheus", service["user"])
    container = _container(sandbox, "prometheus", {**service, "entrypoint": [str(PROMETHEUS)]})
    sandbox.start(container)

    def get(path: str) -> Json:
        url = f"http://localhost:9090/api/v1/{path}"
        data: Json = json.loads(sandbox.execute(sandbox.host, "curl", "-fsS", url))["data"]
        return data

    def check() -> None:
        targets = get("targets")["activeTargets"]
        require([t["health"] for t in targets] == ["up"] * 3, f"three live targets, got {targets}")
        require(get("rules")["groups"], "alert rules")

    eventually(check)
    passed("Prometheus loads the alerts and scrapes three nodes over TLS")
