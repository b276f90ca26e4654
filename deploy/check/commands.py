"""Runs commands, and asserts or waits for conditions."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

DEPLOY = Path(__file__).resolve().parent.parent
TIMEOUT_S = 120

Json = dict[str, Any]


class CheckError(Exception):
    """A deployment file does not work as documented."""


def require(condition: object, expected: str) -> None:
    if not condition:
        raise CheckError(f"expected {expected}")


def passed(step: str) -> None:
    print(f"ok: {step}", flush=True)


def run(*argv: str | Path, label: str = "") -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(
        argv,
        # Compose would interpolate the caller's settings.
        env={name: value for name, value in os.environ.items() if not name.startswith("FERMATA_")},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    if done.returncode:
        label = label or " ".join(map(str, argv))
        raise CheckError(f"{label} exited with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def eventually(check: Callable[[], object]) -> None:
    """Repeats a check until it stops failing."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            check()
            return
        except CheckError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)
