"""A temporary cluster with every feature that adds metrics: a peer, TLS and keys."""

import json
import secrets
import ssl
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

TIMEOUT_S = 60


class Cluster:
    """Two nodes, which are killed when the stack closes."""

    def __init__(self, binary: str, stack: ExitStack) -> None:
        self.binary, self.stack = binary, stack
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.key = secrets.token_hex(32)
        self.env = {"FERMATA_BOOTSTRAP_KEY": self.key, "FERMATA_LOG": "error"}
        self.run("certs --dir . --node n1 --node n2")
        first = self.start_node(1, "--bootstrap")
        second = self.start_node(2, f"--join {first['peer_address']}")
        self.urls = [first["client_url"], second["client_url"]]
        self.env = {
            "FERMATA_URL": ",".join(self.urls),
            "FERMATA_API_KEY": self.key,
            "FERMATA_CA_CERT": "ca.pem",
            "FERMATA_DEADLINE_S": str(TIMEOUT_S),
            "FERMATA_LOG": "error",
        }
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.directory / "ca.pem")
        self.opener = build_opener(ProxyHandler({}), HTTPSHandler(context=context))

    def run(self, arguments: str, exit_code: int = 0) -> None:
        done = subprocess.run(
            [self.binary, *arguments.split()],
            cwd=self.directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=TIMEOUT_S,
            check=False,
        )
        if done.returncode != exit_code:
            sys.exit(f"FAILED: fermata {arguments}\n{done.stderr}")

    def start_node(self, node: int, membership: str) -> dict[str, str]:
        ready = self.directory / f"n{node}.ready"
        # The slow timers of `wan` avoid elections on a busy machine.
        arguments = f"""serve --id {node} --data n{node} --ready-file {ready.name}
            {membership} --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0
            --profile wan --time-zone UTC --metrics-pools 10
            --tls-cert n{node}.pem --tls-key n{node}-key.pem --tls-ca ca.pem"""
        command = [self.binary, *arguments.split()]
        process = subprocess.Popen(command, cwd=self.directory, env=self.env)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        deadline = time.monotonic() + TIMEOUT_S
        while not ready.exists():
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"FAILED: node {node} did not start")
            time.sleep(0.05)
        return dict(json.loads(ready.read_text()))

    def get(self, path: str, *, node: int = 1, anonymous: bool = False) -> str:
        headers = {} if anonymous else {"Authorization": f"Bearer {self.key}"}
        request = Request(self.urls[node - 1] + path, headers=headers)
        with self.opener.open(request, timeout=TIMEOUT_S) as response:
            return str(response.read(), "utf-8")
