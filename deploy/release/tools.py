"""Keeps the pinned build tools in a virtual environment under Cargo's target directory."""

import fcntl
import os
import sys
from pathlib import Path

from .commands import ROOT, run

TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
PINS = Path(__file__).with_name("requirements.txt")


def install(*names: str) -> Path:
    """Returns the directory with the tools' commands."""
    # A stable path, because cargo rebuilds everything when the path of its linker changes.
    environment = TARGET / "package-tools"
    commands = environment / "bin"
    environment.mkdir(parents=True, exist_ok=True)
    with open(environment / "install.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (commands / "pip").exists() or not (commands / "python").exists():
            run(sys.executable, "-m", "venv", environment)
        pip = [str(commands / "python"), "-m", "pip", "--disable-pip-version-check"]
        run(*pip, "install", "--quiet", "--constraint", PINS, *names)
    return commands
