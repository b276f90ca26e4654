"""Builds the packages of the Python and TypeScript clients."""

import shutil
import tempfile
from pathlib import Path

from . import tools
from .commands import ROOT, run


def python(output: Path) -> None:
    hatchling = tools.install("hatchling") / "hatchling"
    run(hatchling, "build", "-t", "wheel", "-d", output, cwd=ROOT / "clients/python")


def typescript(output: Path) -> None:
    # From a copy, because the build replaces dist/, which tests may be using.
    with tempfile.TemporaryDirectory() as root:
        copy = Path(root) / "clients/typescript"
        generated = shutil.ignore_patterns("node_modules", "dist", "*.tgz")
        shutil.copytree(ROOT / "clients/typescript", copy, ignore=generated)
        # The build also reads the license, and a script that it shares with the Python client.
        shutil.copytree(ROOT / "clients/python/src", Path(root) / "clients/python/src")
        shutil.copy(ROOT / "LICENSE", root)
        quiet = ["--no-audit", "--no-fund", "--loglevel=error"]
        run("npm", "ci", "--include=dev", "--ignore-scripts", "--prefer-offline", *quiet, cwd=copy)
        # The prepack script builds dist/, and must run even if the user has turned scripts off.
        run("npm", "pack", "--ignore-scripts=false", "--pack-destination", output, *quiet, cwd=copy)
