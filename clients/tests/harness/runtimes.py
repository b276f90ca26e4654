"""Bun and Deno, from their makers' npm packages."""

import shutil
from pathlib import Path

from .installed import TESTS, run


def install_runtimes(directory: Path) -> dict[str, list[str]]:
    """Returns the command with which each runtime runs a script, offline and without telemetry."""
    shutil.copytree(TESTS / "runtimes", directory, dirs_exist_ok=True)
    run("npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", cwd=directory)
    # The binaries themselves, because a launcher would get the signals of the scenarios.
    bun = min(directory.glob("node_modules/@oven/*/bin/bun"), key=lambda path: len(str(path)))
    (deno,) = directory.glob("node_modules/@deno/*/deno")
    env = ["env", "DO_NOT_TRACK=1", "BUN_RUNTIME_TRANSPILER_CACHE_PATH=0"]
    env += ["DENO_NO_UPDATE_CHECK=1", f"DENO_DIR={directory / 'cache'}"]
    permissions = ["--allow-env", "--allow-net", "--allow-read", "--allow-run"]
    return {
        "bun": [*env, str(bun), "--no-install"],
        "deno": [*env, str(deno), "run", "--no-prompt", "--no-lock", *permissions],
    }
