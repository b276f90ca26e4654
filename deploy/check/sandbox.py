"""Runs processes as a container engine would, each in its own namespaces.

The bridge is in a namespace too, so nothing touches or reaches the machine's network. The machine's
/usr stands in for the base image, and a shared /etc/hosts for DNS.
"""

import itertools
import os
import shlex
import shutil
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from .commands import TIMEOUT_S, run
from .image import Image


@dataclass
class Mount:
    source: Path
    target: str
    read_only: bool = True


@dataclass
class Container:
    name: str
    user: str
    argv: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)
    mounts: list[Mount] = field(default_factory=list)
    extra_group: int | None = None
    dns_names: list[str] = field(default_factory=list)
    probes: list[list[str]] = field(default_factory=list)
    # From the port on the operator's machine to the port in the container.
    ports: dict[int, int] = field(default_factory=dict)


@dataclass
class Endpoint:
    namespace: str
    address: str
    dns_names: list[str]
    cleanup: ExitStack


class Sandbox:
    def __init__(self, directory: Path, binary: Path, image: Image, is_ipv6: bool) -> None:
        """The network has one address family. With IPv4, IPv6 is disabled."""
        self._is_ipv6 = is_ipv6
        self.directory = directory
        self.image = image
        self.endpoints: dict[str, Endpoint] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._numbers = itertools.count(1)
        self._programs = self.volume("programs")
        run("install", binary, self._programs / "fermata")
        run("install", *image.scripts, self._programs)
        # The operator's machine: it has the bridge and published ports, and resolves no container.
        self.host = Container("host", "0:0")

    def open(self) -> None:
        host = self._create_endpoint(self.host)
        run("ip", "-n", host.namespace, "link", "add", "br0", "up", "type", "bridge")
        self._add_address(host, "br0")

    def close(self) -> None:
        with ExitStack() as stack:
            for endpoint in self.endpoints.values():
                stack.push(endpoint.cleanup)

    def volume(self, name: str, owner: str = "0:0", mode: int = 0o755) -> Path:
        path = self.directory / "volumes" / name
        if not path.exists():
            path.mkdir(parents=True)
            run("chown", owner, path)
            path.chmod(mode)
        return path

    def start(self, container: Container) -> None:
        """Starts a container, at a new IP address each time."""
        endpoint = self._connect(container)
        command = self._command(container, container.argv)
        self.processes[container.name] = self._spawn(endpoint, container.name, command)
        for published, port in container.ports.items():
            listen = f"TCP-LISTEN:{published},bind=127.0.0.1,fork,reuseaddr"
            target = f"TCP6:[{endpoint.address}]" if self._is_ipv6 else f"TCP4:{endpoint.address}"
            proxy = self._command(self.host, ["socat", listen, f"{target}:{port}"])
            self._spawn(endpoint, "ports", proxy)

    def execute(self, container: Container, *argv: str) -> str:
        """Runs a command with the container's network, user, environment and mounts."""
        self._connect(container)
        label = f"{container.name}: {shlex.join(argv)}"
        return run(*self._command(container, list(argv)), label=label)

    def stop(self, container: Container, how: signal.Signals = signal.SIGTERM) -> int:
        """Signals the container's PID 1, and returns its exit code."""
        process = self.processes.pop(container.name)
        if process.poll() is None:
            os.kill(int(run("pgrep", "--parent", str(process.pid))), how)
        code = process.wait(TIMEOUT_S)
        self.endpoints.pop(container.name).cleanup.close()
        self._write_hosts()
        return code

    def wipe(self, container: Container) -> None:
        """Empties the writable volumes of a stopped container."""
        for mount in container.mounts:
            if not mount.read_only and mount.source.is_relative_to(self.directory):
                for path in mount.source.iterdir():
                    if path.is_dir():
                        shutil.rmtree(path)
                    else:
                        path.unlink()

    def _spawn(self, endpoint: Endpoint, log: str, argv: list[str]) -> subprocess.Popen[bytes]:
        with (self.directory / f"{log}.log").open("ab") as output:
            process = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        endpoint.cleanup.callback(process.wait)
        endpoint.cleanup.callback(process.kill)
        return process

    def _create_endpoint(self, container: Container) -> Endpoint:
        number = next(self._numbers)
        namespace = f"fermata-deploy-{os.getpid()}-{number}"
        address = f"2001:db8::{number}" if self._is_ipv6 else f"192.0.2.{number}"
        endpoint = Endpoint(namespace, address, container.dns_names, ExitStack())
        self.endpoints[container.name] = endpoint
        run("ip", "netns", "add", namespace)
        endpoint.cleanup.callback(run, "ip", "netns", "delete", namespace)
        run("ip", "-n", namespace, "link", "set", "lo", "up")
        # Neither setting may keep a node that listens on [::] from accepting IPv4.
        if not self._is_ipv6 and Path("/proc/sys/net/ipv6").exists():
            settings = ["net.ipv6.conf.all.disable_ipv6=1", "net.ipv6.bindv6only=1"]
            run("ip", "netns", "exec", namespace, "sysctl", *settings)
        return endpoint

    def _add_address(self, endpoint: Endpoint, device: str) -> None:
        prefix, flags = (64, ["nodad"]) if self._is_ipv6 else (24, [])
        ip = ["ip", "-n", endpoint.namespace]
        run(*ip, "address", "add", f"{endpoint.address}/{prefix}", "dev", device, *flags)

    def _connect(self, container: Container) -> Endpoint:
        if container.name not in self.endpoints:
            endpoint = self._create_endpoint(container)
            host = self.endpoints[self.host.name].namespace
            port = "veth" + endpoint.namespace.rpartition("-")[2]
            ip = ["ip", "-n", endpoint.namespace]
            run(*ip, "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", host)
            run("ip", "-n", host, "link", "set", port, "master", "br0", "up")
            self._add_address(endpoint, "eth0")
            run(*ip, "link", "set", "eth0", "up")
            self._write_hosts()
        return self.endpoints[container.name]

    def _write_hosts(self) -> None:
        records = [f"{e.address} {name}\n" for e in self.endpoints.values() for name in e.dns_names]
        draft = self.volume("dns") / "draft"
        draft.write_text("127.0.0.1 localhost\n" + "".join(records))
        draft.replace(draft.with_name("hosts"))

    def _root(self, container: Container) -> Path:
        root = self.directory / "roots" / container.name
        if not root.exists():
            (root / "etc").mkdir(parents=True)
            (root / "proc").mkdir()
            for name in ("bin", "sbin", "lib", "lib64"):
                (root / name).symlink_to(f"usr/{name}")
            (root / "etc/nsswitch.conf").write_text("hosts: files\n")
            if container is self.host:
                (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
            else:
                (root / "etc/hosts").symlink_to("dns/hosts")
        return root

    def _command(self, container: Container, argv: list[str]) -> list[str]:
        root = self._root(container)
        mounts = [
            Mount(root, "/"),
            *(Mount(Path(path), path) for path in ("/usr", "/dev/null", "/dev/urandom")),
            Mount(self._programs, "/usr/local/bin"),
            Mount(self.volume("dns"), "/etc/dns"),
            *container.mounts,
        ]
        steps = []
        for mount in mounts:
            target = root / mount.target.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            if mount.source.is_dir():
                target.mkdir(exist_ok=True)
            else:
                target.touch()
            options = "bind,ro" if mount.read_only else "bind"
            steps.append(["mount", "-n", "-o", options, str(mount.source), str(target)])
        steps.append(["mount", "-n", "-t", "proc", "proc", str(root / "proc")])
        uid, gid = container.user.split(":")
        groups = f"--groups={container.extra_group}" if container.extra_group else "--clear-groups"
        # The operator's machine keeps root's capabilities, to read the containers' secrets.
        drop = [] if container is self.host else ["--bounding-set=-all", "--no-new-privs"]
        user = ["setpriv", f"--reuid={uid}", f"--regid={gid}", groups, "--pdeathsig=keep", *drop]
        environment = {"PATH": "/usr/local/bin:/usr/bin", **container.environment}
        variables = [f"{name}={value}" for name, value in environment.items()]
        steps.append(["exec", "chroot", str(root), *user, "env", "-i", *variables, *argv])
        return [
            *("ip", "netns", "exec", self.endpoints[container.name].namespace),
            *("unshare", "--mount", "--pid", "--kill-child"),
            *("sh", "-ec", "\n".join(map(shlex.join, steps))),
        ]
