"""Locates the `fermata` binary that was installed with this package."""

import csv
import os
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path

__all__ = ["binary_path"]


def binary_path() -> str:
    """Returns the absolute path of the binary, or raises `FileNotFoundError`.

    `PATH` is not searched, since it may lead to another version.
    """
    candidates = list(_candidates())
    for path in candidates:
        if os.path.isfile(path):
            return path
    raise FileNotFoundError(
        f"the fermata binary is not at {' or '.join(candidates)}; reinstall fermata-server"
    )


def _candidates() -> Iterator[str]:
    site_packages = Path(__file__).absolute().parent.parent
    # `pip install --target` moves the scripts here, and leaves a wrong path in RECORD.
    yield str(site_packages / "bin" / "fermata")
    # Otherwise RECORD names the scripts directory, whichever scheme the installer used.
    for distribution in distributions(name="fermata-server", path=[str(site_packages)]):
        for line in csv.reader((distribution.read_text("RECORD") or "").splitlines()):
            if line and os.path.basename(line[0]) == "fermata":
                yield os.path.normpath(site_packages / line[0])
