"""Runs the commands of a build."""

import os
import shlex
import subprocess
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class PackagingError(Exception):
    """A failure whose message is all that the user needs."""


def run(*command: str | Path, cwd: Path = ROOT, env: Mapping[str, str] | None = None) -> str:
    """Returns a command's output. `env` adds to the environment, and stderr is passed through."""
    try:
        result = subprocess.run(
            command,
            cwd=cwd,
            env={**os.environ, **(env or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
        )
    except OSError as error:
        raise PackagingError(f"cannot run {command[0]}: {error.strerror}") from error
    if result.returncode != 0:
        # Of cargo's output, only the diagnostics on stderr are for people.
        lines = [line for line in result.stdout.splitlines() if not line.startswith('{"reason"')]
        failure = f"`{shlex.join(map(str, command))}` failed with status {result.returncode}"
        raise PackagingError("\n".join([failure, *lines]))
    return result.stdout
