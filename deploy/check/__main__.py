"""Checks the files in deploy/ without a container engine.

  static      validates the systemd units, the Compose file and the kustomizations
  compose     runs the Compose services as processes in namespaces (needs root)
  kubernetes  does the same for the StatefulSets, with IPv6 disabled (needs root)
  ipv6        does the same on a network that has only IPv6 (needs root)
  rollout     upgrades the StatefulSet under a real API server and controller manager on loopback

Uses FERMATA_BIN if it is set, and otherwise a debug build. Needs PyYAML and Compose 2 or later.
The rollout needs the conda-forge packages kubernetes-server, kubernetes-client and etcd.
The other stages need kubectl and the Debian packages curl, iproute2, procps, socat, systemd, tini
and, optionally, prometheus.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from . import compose, image, kubernetes, rollout, scenario, systemd
from .commands import DEPLOY, CheckError, passed
from .sandbox import Sandbox

SANDBOX_TOOLS = [
    *("chroot", "curl", "ip", "mount", "pgrep"),
    *("setpriv", "socat", "sysctl", "tini", "unshare"),
]
TOOLS = {
    "static": ["kubectl", "systemd-analyze"],
    "compose": SANDBOX_TOOLS,
    "kubernetes": ["kubectl", *SANDBOX_TOOLS],
    "ipv6": ["kubectl", *SANDBOX_TOOLS],
    "rollout": ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl"],
}


def parse_stages() -> list[str]:
    parser = argparse.ArgumentParser(
        "scripts/check-deploy", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("stages", nargs="*", metavar="STAGE", help="default: all")
    stages: list[str] = parser.parse_args().stages or list(TOOLS)
    for stage in stages:
        if stage not in TOOLS:
            parser.error(f"unknown stage {stage!r}; expected {', '.join(TOOLS)}")
        if missing := [tool for tool in TOOLS[stage] if not shutil.which(tool)]:
            parser.error(f"stage {stage} needs {', '.join(missing)}")
        if stage not in ("static", "rollout") and os.geteuid() != 0:
            parser.error(f"stage {stage} needs root")
    return stages


def find_binary() -> Path:
    if path := os.environ.get("FERMATA_BIN"):
        return Path(path).resolve(strict=True)
    subprocess.run(["cargo", "build", "--locked"], cwd=DEPLOY.parent, check=True)
    return DEPLOY.parent / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/fermata"


def run_stage(stage: str, directory: Path, binary: Path) -> None:
    if stage == "static":
        systemd.verify(directory, binary)
        passed("systemd-analyze verify and security")
        compose.render()
        passed("docker compose config")
        kubernetes.verify(kubernetes.Manifests(directory, binary))
        passed("kubectl kustomize")
        return
    if stage == "rollout":
        rollout.exercise(directory, binary)
        return
    with closing(Sandbox(directory, binary, image.read(), is_ipv6=stage == "ipv6")) as sandbox:
        sandbox.open()
        if stage == "compose":
            deployment = compose.start(sandbox)
        else:
            deployment = kubernetes.start(sandbox, kubernetes.Manifests(directory, binary))
        scenario.exercise(deployment)


def main() -> None:
    stages, binary = parse_stages(), find_binary()
    os.umask(0o022)
    # Exit through the cleanup handlers.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    for stage in stages:
        print(f"== {stage}", flush=True)
        with tempfile.TemporaryDirectory(prefix="fermata-deploy-") as directory:
            try:
                run_stage(stage, Path(directory), binary)
            except (CheckError, subprocess.TimeoutExpired):
                for log in sorted(Path(directory).glob("*.log")):
                    tail = log.read_text(errors="replace").splitlines()[-15:]
                    print(f"-- {log.stem}", *tail, sep="\n", file=sys.stderr)
                raise


if __name__ == "__main__":
    try:
        main()
    except (CheckError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"check-deploy: {error}")
