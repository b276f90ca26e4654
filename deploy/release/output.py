"""The output directory, which holds the packages of one run and their checksums."""

import hashlib
import shutil
from pathlib import Path

from .commands import PackagingError

CHECKSUMS = "SHA256SUMS"


def earlier_packages(directory: Path) -> list[Path]:
    """Returns what an earlier run left in the directory, and fails if it holds anything else."""
    if not directory.exists():
        return []
    if not directory.is_dir():
        raise PackagingError(f"{directory} is not a directory")
    checksums = directory / CHECKSUMS
    listed = checksums.read_text("utf-8").split()[1::2] if checksums.is_file() else []
    ours = {CHECKSUMS, *(name for name in listed if name.startswith("fermata"))}
    files = sorted(path for path in directory.iterdir() if not path.name.startswith("."))
    for path in files:
        if path.name not in ours:
            raise PackagingError(f"{directory} contains {path.name}; choose an empty directory")
    return files


def replace(directory: Path, packages: list[Path]) -> None:
    # Old versions would match the same wildcards as the new ones.
    for path in earlier_packages(directory):
        path.unlink()
    directory.mkdir(parents=True, exist_ok=True)
    lines = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in packages]
    (directory / CHECKSUMS).write_text("".join(lines), "utf-8")
    for path in packages:
        shutil.move(path, directory)
