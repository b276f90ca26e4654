"""Finds the binary and runs one private node."""

import importlib
import json
import os
import shutil
import subprocess
from pathlib import Path

INSTALL_HINT = "see docs/reference/install.md in the fermata repository"


class StartError(Exception):
    pass


def find_binary() -> str:
    if given := os.environ.get("FERMATA_BIN"):
        if binary := shutil.which(given):
            return os.path.abspath(binary)
        raise StartError(f"FERMATA_BIN is {given!r}, which is not an executable file; {INSTALL_HINT}")
    try:
        return str(importlib.import_module("fermata_server").binary_path())
    except (ImportError, FileNotFoundError) as error:
        if binary := shutil.which("fermata"):
            return os.path.abspath(binary)
        raise StartError(
            f"cannot find the fermata binary in FERMATA_BIN, the fermata-server package ({error}) or PATH; "
            f"{INSTALL_HINT}"
        ) from None


def _configures_node(variable: str) -> bool:
    name = variable.upper()
    return name.startswith(("FERMATA_", "OTEL_")) or name.endswith("_PROXY") or name == "NOTIFY_SOCKET"


class Node:
    """A running node. It also ends, and its directory is removed, if this process dies."""

    def __init__(self, binary: str) -> None:
        self._wrapper = subprocess.Popen(
            ["/bin/sh", Path(__file__).with_name("node.sh"), binary],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            env={name: value for name, value in os.environ.items() if not _configures_node(name)},
            # A signal to the runner's process group must not reach the wrapper, which cleans up.
            start_new_session=True,
        )
        assert self._wrapper.stdout
        try:
            ready = self._wrapper.stdout.readline()
        except BaseException:
            self.stop()
            raise
        if not ready:
            raise StartError(f"`{binary} dev` failed to start: {self.stop()}")
        self.url: str = json.loads(ready)["client_url"]

    def stop(self) -> str:
        """Waits for the cleanup, and returns the node's exit status and the end of its stderr."""
        return self._wrapper.communicate(b"\n")[1].decode(errors="replace").strip()

    def disown(self) -> None:
        """In a forked child, whose copy of the pipe would keep the node alive after the runner's death."""
        assert self._wrapper.stdin
        self._wrapper.stdin.close()
        # It is not this process's child, which `poll` records instead of warning about it later.
        self._wrapper.poll()
