"""Runs etcd, kube-apiserver and kube-controller-manager on loopback, with their own kubeconfig."""

import json
import secrets
import socket
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from .commands import Json, eventually, run


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [unused.getsockname()[1] for unused in sockets]


class ControlPlane:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self._kubeconfig = directory / "kubeconfig"
        # The prefix of every command that uses kubectl, which must never see the user's cluster.
        self.env = ["env", f"KUBECONFIG={self._kubeconfig}", f"KUBECACHEDIR={directory}/cache"]

    def start(self, binary: Path) -> None:
        client_port, peer_port, port = _free_ports(3)
        etcd, peer = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_port}"
        pki, token = self._directory / "pki", secrets.token_hex()
        run(binary, "certs", "--dir", pki, "--node", "api")
        (pki / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        cluster = {"server": f"https://localhost:{port}", "certificate-authority": f"{pki}/ca.pem"}
        config = {
            "clusters": [{"name": "check", "cluster": cluster}],
            "users": [{"name": "check", "user": {"token": token}}],
            "contexts": [{"name": "check", "context": {"cluster": "check", "user": "check"}}],
            "current-context": "check",
        }
        self._kubeconfig.write_text(json.dumps(config))
        self.spawn(
            "etcd",
            f"--data-dir={self._directory}/etcd",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        )
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--secure-port={port}",
            f"--tls-cert-file={pki}/api.pem",
            f"--tls-private-key-file={pki}/api-key.pem",
            f"--token-auth-file={pki}/tokens",
            "--authorization-mode=RBAC",
            "--service-account-issuer=check",
            f"--service-account-key-file={pki}/api.pem",
            f"--service-account-signing-key-file={pki}/api-key.pem",
            "--service-cluster-ip-range=192.0.2.0/24,2001:db8::/112",
        )
        eventually(partial(self.kubectl, "get", "--raw=/readyz"))
        self.spawn(
            "kube-controller-manager",
            f"--kubeconfig={self._kubeconfig}",
            "--controllers=statefulset,disruption,serviceaccount",
            "--leader-elect=false",
            "--secure-port=0",
        )

    def spawn(self, *argv: str | Path) -> subprocess.Popen[bytes]:
        with (self._directory / f"{Path(argv[0]).name}.log").open("ab") as log:
            process = subprocess.Popen(
                [*self.env, *argv], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def kubectl(self, *arguments: str | Path) -> str:
        return run(*self.env, "kubectl", "--namespace=fermata", *arguments)

    def get(self, *arguments: str) -> Json:
        result: Json = json.loads(self.kubectl("get", "--output=json", *arguments))
        return result

    def post(self, path: str, body: Json) -> None:
        file = self._directory / "body.json"
        file.write_text(json.dumps(body))
        self.kubectl("create", f"--raw=/api/v1/namespaces/fermata/{path}", "--filename", file)
