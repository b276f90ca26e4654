"""Runs the commands of a documentation page as its reader would, against `fermata dev`."""

import json
import os
import re
import signal
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

from .installed import CLIENTS
from .wait import TIMEOUT_S, wait_for


def blocks(page: str, language: str) -> list[str]:
    text = (CLIENTS.parent / page).read_text(encoding="utf-8")
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def finish(process: "subprocess.Popen[str]") -> str:
    """Waits for a successful exit and returns the standard output."""
    output, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0, f"{process.args!r} failed after printing {output!r}"
    return output


class Terminal:
    def __init__(self, directory: Path, binary: Path, python: Path) -> None:
        self.directory = directory
        programs = directory / "bin"
        programs.mkdir()
        (programs / "fermata").symlink_to(binary)
        path = f"{programs}:{python.parent}:{os.environ['PATH']}"
        self.env = {"PATH": path, "TMPDIR": str(directory)}
        self._processes: list[subprocess.Popen[str]] = []

    def start_node(self, command: str = "fermata dev") -> "subprocess.Popen[str]":
        """Runs the command on free ports, and points all later commands at it."""
        ports = "--listen 127.0.0.1:0 --peer-listen 127.0.0.1:0"
        node = self.start(f"exec {command.strip()} {ports} --ready-file ready.json")
        ready = self.directory / "ready.json"
        wait_for(ready.exists, "the node's addresses")
        self.env["FERMATA_URL"] = json.loads(ready.read_text())["client_url"]
        return node

    def start(self, script: str) -> "subprocess.Popen[str]":
        process = subprocess.Popen(
            ["sh", "-ec", script],
            cwd=self.directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self._processes.append(process)
        return process

    def run(self, script: str) -> str:
        return finish(self.start(script))

    def query(self, arguments: str) -> Any:
        return json.loads(self.run(f"fermata {arguments} --output json"))

    def used(self, quota: str) -> list[int]:
        return [rate["used"] for rate in self.query(f"quota show {quota}")["usage"]["rates"]]

    def close(self) -> None:
        for process in self._processes:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.communicate(timeout=TIMEOUT_S)
