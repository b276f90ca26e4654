"""Runs the documented upgrade against real controllers. With no kubelet, it sets pod status."""

import json
import re
import subprocess
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from .commands import TIMEOUT_S, Json, eventually, passed, require
from .control_plane import ControlPlane
from .kubernetes import Manifests

PODS = FIRST, SECOND, THIRD = "fermata-0", "fermata-1", "fermata-2"
# Further back than minReadySeconds.
LONG_AGO = "2000-01-01T00:00:00Z"


class Cluster:
    def __init__(self, plane: ControlPlane, manifests: Manifests) -> None:
        self.plane, self.path = plane, manifests.path

    def apply(self, tag: str) -> None:
        """Changes the image, and waits until the controller has acted on that."""
        file = self.path / "kustomization.yaml"
        file.write_text(re.sub("newTag: .*", f"newTag: {tag}", file.read_text()))
        self.plane.kubectl("apply", "--warnings-as-errors", "--kustomize", self.path)

        def check() -> None:
            owner = self.plane.get("statefulset", "fermata")
            observed = owner["status"].get("observedGeneration")
            require(observed == owner["metadata"]["generation"], "the controller to catch up")

        eventually(check)

    def pods(self) -> dict[str, Json]:
        return {pod["metadata"]["name"]: pod for pod in self.plane.get("pods")["items"]}

    def terminating(self) -> list[str]:
        return [name for name, pod in self.pods().items() if "deletionTimestamp" in pod["metadata"]]

    def set_ready(self, name: str, is_ready: bool, since: str = LONG_AGO) -> None:
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}
        patch = json.dumps({"status": {"phase": "Running", "conditions": [condition]}})
        self.plane.kubectl("patch", "pod", name, "--subresource=status", "--patch", patch)

    def schedule(self, name: str) -> None:
        """Binds a pod to a node. Once deleted, it then stays until `finish_termination`."""
        eventually(lambda: require(name in self.pods(), f"the controller to create {name}"))
        binding = {"metadata": {"name": name}, "target": {"name": f"node-of-{name}"}}
        self.plane.post(f"pods/{name}/binding", binding)
        self.set_ready(name, False)

    def finish_termination(self, name: str) -> None:
        self.plane.kubectl("delete", "pod", name, "--force", "--wait=false")
        self.schedule(name)

    def settle(self, ready: int) -> None:
        """Waits until both controllers have counted the ready pods."""

        def check() -> None:
            counts = (
                self.plane.get("statefulset", "fermata")["status"].get("readyReplicas", 0),
                self.plane.get("poddisruptionbudget", "fermata")["status"]["currentHealthy"],
            )
            require(counts == (ready, ready), f"{ready} ready pods, got {counts}")

        eventually(check)

    def step(self, message: str, *terminating: str) -> None:
        """Runs one round of roll-out, after which only the given pods may be terminating."""
        command = [*self.plane.env, str(self.path / "roll-out"), "0"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        is_expected = done.returncode == 1 and message in done.stdout
        require(is_expected, f"roll-out to stop at {message!r}, got {done}")
        self.expect_terminating(*terminating)

    def expect_terminating(self, *names: str) -> None:
        got = self.terminating()
        require(got == list(names), f"terminating pods {list(names)}, got {got}")

    def expect_tag(self, tag: str) -> None:
        images = [pod["spec"]["containers"][0]["image"] for pod in self.pods().values()]
        require(images == [f"fermata:{tag}"] * len(PODS), f"the tag {tag}, got {images}")


def exercise(directory: Path, binary: Path) -> None:
    manifests = Manifests(directory, binary)
    manifests.conductors()
    manifests.workers("placeholder")
    with ExitStack() as stack:
        plane = ControlPlane(directory, stack)
        plane.start(binary)
        cluster = Cluster(plane, manifests)
        _install_with_rolling_updates(cluster)
        _upgrade_while_a_pod_is_down(cluster)
        _finish_upgrade(cluster, "v3")
        _recover_from_outage(cluster)
        _validate_other_manifests(cluster)


def _install_with_rolling_updates(cluster: Cluster) -> None:
    """Starts from the default strategy of 0.2.0, and shows that the check sees its fault."""
    file = cluster.path / "statefulset.yaml"
    current = file.read_text()
    file.write_text(re.sub(r"  updateStrategy:\n(    .*\n)+", "", current))
    cluster.apply("v0")
    for name in PODS:
        cluster.schedule(name)
    cluster.set_ready(SECOND, True)
    cluster.set_ready(THIRD, True)
    cluster.settle(2)
    cluster.apply("v1")
    cluster.expect_terminating(THIRD)
    passed("without updateStrategy, the controller stops a second pod")
    cluster.apply("v0")
    cluster.finish_termination(THIRD)
    cluster.set_ready(THIRD, True)
    cluster.settle(2)
    file.write_text(current)


def _upgrade_while_a_pod_is_down(cluster: Cluster) -> None:
    cluster.apply("v2")
    cluster.expect_terminating()
    passed("applying a new image while a pod is down stops no pod")

    cluster.step(f"replacing {FIRST}", FIRST)
    cluster.step(f"waiting for {FIRST}", FIRST)
    cluster.finish_termination(FIRST)
    cluster.step(f"waiting for {FIRST}")
    passed("roll-out replaces the pod that is down, and stops while the new image fails")

    cluster.apply("v3")
    cluster.step(f"replacing {FIRST}", FIRST)
    cluster.finish_termination(FIRST)
    # A time in the future keeps the pod within minReadySeconds, however slow this machine is.
    cluster.set_ready(FIRST, True, f"{datetime.now(UTC).year + 2}-01-01T00:00:00Z")
    cluster.settle(3)
    cluster.step("waiting for all pods to be available")
    cluster.set_ready(FIRST, False)
    cluster.settle(2)
    cluster.set_ready(FIRST, True)
    cluster.settle(3)
    passed("a corrected image replaces the failed pod, which must then stay ready")

    def allow_disruptions(count: int) -> None:
        patch = json.dumps({"spec": {"maxUnavailable": count}})
        cluster.plane.kubectl("patch", "poddisruptionbudget", "fermata", "--patch", patch)
        condition = f"--for=jsonpath={{.status.disruptionsAllowed}}={count}"
        cluster.plane.kubectl("wait", "poddisruptionbudget/fermata", condition)

    allow_disruptions(0)
    cluster.step(f"waiting for permission to evict {THIRD}")
    allow_disruptions(1)
    passed("roll-out obeys the disruption budget")


def _finish_upgrade(cluster: Cluster, tag: str) -> None:
    process = cluster.plane.spawn(cluster.path / "roll-out")
    for name in (THIRD, SECOND):
        eventually(lambda: require(cluster.terminating(), "an eviction"))
        # The terminating pod still reports that it is ready.
        cluster.step(f"waiting for {name}", name)
        cluster.finish_termination(name)
        cluster.step(f"waiting for {name}")
        cluster.set_ready(name, True)
    require(process.wait(TIMEOUT_S) == 0, "roll-out to succeed")
    cluster.expect_tag(tag)
    passed("roll-out replaces the other pods one at a time")


def _recover_from_outage(cluster: Cluster) -> None:
    for name in PODS:
        cluster.set_ready(name, False)
    cluster.settle(0)
    cluster.apply("v4")
    cluster.step("0 of 3 ready")
    selector = "--selector=app.kubernetes.io/name=fermata"
    cluster.plane.kubectl("delete", "pod", selector, "--force", "--wait=false")
    for name in PODS:
        cluster.schedule(name)
    cluster.expect_tag("v4")
    passed("when all pods are down, all are recreated without waiting for each other")


def _validate_other_manifests(cluster: Cluster) -> None:
    apply = ["apply", "--dry-run=server", "--warnings-as-errors"]
    cluster.plane.kubectl(*apply, "--kustomize", cluster.path / "worker")
    cluster.plane.kubectl(*apply, "--filename", cluster.path / "maintenance-pod.yaml")
    families = cluster.plane.get("service", "fermata")["spec"]["ipFamilies"]
    require(families == ["IPv4", "IPv6"], f"a dual-stack Service, got {families}")
    passed("the API server accepts every manifest, and the Service has both families")
