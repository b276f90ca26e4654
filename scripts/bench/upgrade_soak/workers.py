"""Real workers, whose command records each of its runs."""

import signal
import subprocess
from collections import Counter

from harness.wait import TIMEOUT_S

from .nodes import SoakCluster

GROUPS = {"w1": "east", "w2": "east", "w3": "west"}
WORKERS = tuple(GROUPS)
# The first param is the call's ID, which ends with its actual cost.
COMMAND = r"""
call=$(cut -d '"' -f 4)
echo "$call" >> runs.txt
sleep 0.4
echo "{\"cost\": {\"tokens\": ${call##*-}}}" > "$FERMATA_REPORT"
"""


class Workers:
    def __init__(self, cluster: SoakCluster) -> None:
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._cluster = cluster
        for name in WORKERS:
            cluster.keys[name] = cluster.run(f"key create {name} --role worker").strip()

    def start(self, name: str) -> None:
        cluster, directory = self._cluster, self._cluster.directory
        command = [cluster.client_binary, "worker", "--server", name, "--max-jobs", "4"]
        command += ["--group", GROUPS[name]]
        env = cluster.env(name) | {"PATH": "/usr/bin:/bin", "TMPDIR": str(directory)}
        with (directory / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                [*command, "--", "sh", "-c", COMMAND],
                cwd=directory,
                env=env,
                stdout=log,
                stderr=log,
            )

    def stop(self, how: signal.Signals, name: str) -> None:
        self.processes[name].send_signal(how)
        code = self.processes[name].wait(TIMEOUT_S)
        assert code == (0 if how == signal.SIGTERM else -how), f"{name} exited with {code}"

    def runs(self) -> Counter[str]:
        return Counter((self._cluster.directory / "runs.txt").read_text().split())

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
