"""Renders the kustomizations and starts their pods in a sandbox."""

import base64
import math
import os
import re
import shutil
from functools import partial
from pathlib import Path

import yaml

from .commands import DEPLOY, CheckError, Json, eventually, passed, require, run
from .sandbox import Container, Mount, Sandbox
from .scenario import Deployment

# By kind and name.
Objects = dict[tuple[str, str], Json]


class Manifests:
    """A copy of deploy/kubernetes with its own secrets."""

    def __init__(self, directory: Path, binary: Path) -> None:
        self.path, self._binary = directory / "manifests", binary
        ignore = shutil.ignore_patterns("secrets", "*.key")
        shutil.copytree(DEPLOY / "kubernetes", self.path, ignore=ignore)

    def conductors(self, *secret_options: str) -> Objects:
        run("env", f"FERMATA_BIN={self._binary}", self.path / "create-secrets", *secret_options)
        return _render(self.path)

    def workers(self, key: str) -> Objects:
        (self.path / "worker/worker.key").write_text(key)
        return _render(self.path / "worker")


def _render(path: Path) -> Objects:
    documents = yaml.safe_load_all(run("kubectl", "--kubeconfig=/dev/null", "kustomize", path))
    return {(item["kind"], item["metadata"]["name"]): item for item in documents}


def verify(manifests: Manifests) -> None:
    """Checks the settings that running the pods does not exercise."""
    objects = manifests.conductors() | manifests.workers("placeholder")
    conductors = objects["StatefulSet", "fermata"]["spec"]
    workers = objects["StatefulSet", "fermata-worker"]["spec"]
    require(conductors["podManagementPolicy"] == "Parallel", "pods that start together")
    peers = objects["Service", conductors["serviceName"]]["spec"]
    require(peers.get("clusterIP") == "None", "a headless Service")
    require(peers.get("publishNotReadyAddresses"), "DNS names for unready pods")
    for spec in (conductors, workers):
        require(spec["template"]["spec"].get("enableServiceLinks") is False, "no service links")
    for selector in (
        peers["selector"],
        objects["Service", "fermata"]["spec"]["selector"],
        objects["PodDisruptionBudget", "fermata"]["spec"]["selector"]["matchLabels"],
    ):
        is_exact = _selects(selector, conductors) and not _selects(selector, workers)
        require(is_exact, f"{selector} to select only conductors")
    (container,) = conductors["template"]["spec"]["containers"]
    resources, memory = container["resources"], f"{_node_memory_gib()}Gi"
    require(resources["requests"].get("memory") == memory, f"a memory request of {memory}")


def _node_memory_gib() -> int:
    """The memory that the guide asks for, which must fit the default budget."""
    (gib,) = _documented("deploy.md", r"About (\d+) GiB of memory")
    (budget_bytes,) = _documented("reference/settings.md", r"\| `budget_bytes` \| `(\d+)`")
    factor, base_mib = _documented("reference/cluster.md", r"([\d.]+) . budget_bytes \+ (\d+) MiB")
    needed_gib = math.ceil((factor * budget_bytes + base_mib * 2**20) / 2**30)
    require(gib == needed_gib, f"docs/deploy.md to ask for {needed_gib} GiB of memory")
    return needed_gib


def _documented(page: str, pattern: str) -> list[float]:
    match = re.search(pattern, (DEPLOY.parent / "docs" / page).read_text("utf-8"))
    if not match:
        raise CheckError(f"expected docs/{page} to match {pattern}")
    return [float(number) for number in match.groups()]


def _selects(selector: Json, spec: Json) -> bool:
    return bool(selector.items() <= spec["template"]["metadata"]["labels"].items())


def start(sandbox: Sandbox, manifests: Manifests) -> Deployment:
    objects = manifests.conductors()
    conductors = _pods(sandbox, objects, "fermata")
    first, *others = conductors
    # kubectl port-forward
    first.ports = {7400: 7400}
    sandbox.start(first)
    startup, liveness, _ = first.probes
    eventually(partial(sandbox.execute, first, *startup))
    sandbox.execute(first, *liveness)
    passed("a pod passes its startup and liveness probes while it waits for the others")
    for pod in others:
        sandbox.start(pod)

    def renew() -> None:
        # Building the pods rewrites their volumes.
        _pods(sandbox, manifests.conductors("--renew"), "fermata")

    deployment = Deployment(sandbox, conductors, [], manifests.path / "secrets", renew)
    eventually(deployment.check_health)

    def create_workers() -> None:
        key = sandbox.execute(first, "fermata", "key", "create", "workers", "--role", "worker")
        deployment.workers = _pods(sandbox, objects | manifests.workers(key), "fermata-worker")

    eventually(create_workers)
    for pod in deployment.workers:
        sandbox.start(pod)
    return deployment


def _pods(sandbox: Sandbox, objects: Objects, name: str) -> list[Container]:
    owner = objects["StatefulSet", name]
    ordinals = range(owner["spec"]["replicas"])
    return [_pod(sandbox, objects, owner, f"{name}-{ordinal}") for ordinal in ordinals]


def _pod(sandbox: Sandbox, objects: Objects, owner: Json, name: str) -> Container:
    spec, namespace = owner["spec"], owner["metadata"]["namespace"]
    (container,) = spec["template"]["spec"]["containers"]
    security = spec["template"]["spec"]["securityContext"]
    pod = Container(name, f"{security['runAsUser']}:{security['runAsGroup']}")
    pod.extra_group = security.get("fsGroup")

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda match: pod.environment.get(match[1], match[0]), text)

    fields = {"metadata.name": name, "metadata.namespace": namespace}
    for variable in container["env"]:
        source = variable.get("valueFrom")
        value = fields[source["fieldRef"]["fieldPath"]] if source else expand(variable["value"])
        pod.environment[variable["name"]] = value
    argv = container.get("command", sandbox.image.entrypoint) + container["args"]
    pod.argv = [expand(argument) for argument in argv]
    host = f"{name}.{spec['serviceName']}.{namespace}.svc"
    for (kind, service), item in objects.items():
        if kind == "Service" and _selects(item["spec"]["selector"], spec):
            pod.dns_names.append(service)
            if service == spec["serviceName"]:
                pod.dns_names.append(host)
    for mount in container["volumeMounts"]:
        path = _volume(sandbox, objects, spec, pod, mount["name"])
        pod.mounts.append(Mount(path, mount["mountPath"], mount.get("readOnly", False)))
    ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
    for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
        if probe := container.get(kind):
            get, timeout = probe["httpGet"], str(probe.get("timeoutSeconds", 1))
            url = f"{get.get('scheme', 'HTTP')}://{host}:{ports[get['port']]}"
            # The kubelet does not verify certificates.
            pod.probes.append(["curl", "-fsSk", "--max-time", timeout, url + get["path"]])
    return pod


def _volume(sandbox: Sandbox, objects: Objects, spec: Json, pod: Container, name: str) -> Path:
    """Creates a volume with the owner and modes that the kubelet would give it."""
    group = pod.extra_group or 0
    path = sandbox.volume(f"{pod.name}-{name}", f"0:{group}", 0o2775)
    if any(claim["metadata"]["name"] == name for claim in spec.get("volumeClaimTemplates", [])):
        (path / "lost+found").mkdir(0o700, exist_ok=True)
        return path
    (volume,) = (item for item in spec["template"]["spec"]["volumes"] if item["name"] == name)
    if source := volume.get("secret"):
        data = objects["Secret", source["secretName"]]["data"]
        files = {file: base64.b64decode(text).decode() for file, text in data.items()}
    elif source := volume.get("configMap"):
        files = objects["ConfigMap", source["name"]]["data"]
    else:
        return path
    (path / "..data").mkdir(exist_ok=True)
    for file, text in files.items():
        content = path / "..data" / file
        content.write_text(text)
        os.chown(content, 0, group)
        content.chmod(source.get("defaultMode", 0o644))
        if not (path / file).is_symlink():
            (path / file).symlink_to(f"..data/{file}")
    return path
