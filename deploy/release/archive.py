"""Writes gzipped tar archives whose bytes depend only on their contents."""

import gzip
import io
import tarfile
from collections.abc import Mapping
from pathlib import Path

# 2020-01-01. Some tools treat a time of zero as missing.
MODIFIED_AT = 1_577_836_800


def write(path: Path, prefix: str, files: Mapping[str, Path | bytes], level: int) -> None:
    """Archives `files` in the directory `prefix`. Executable files stay executable."""
    with (
        gzip.GzipFile(path, "wb", compresslevel=level, mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w") as archive,
    ):
        for name, source in sorted(files.items()):
            data = source if isinstance(source, bytes) else source.read_bytes()
            is_executable = isinstance(source, Path) and source.stat().st_mode & 0o100
            entry = tarfile.TarInfo(f"{prefix}/{name}")
            entry.size = len(data)
            entry.mode = 0o755 if is_executable else 0o644
            entry.mtime = MODIFIED_AT
            archive.addfile(entry, io.BytesIO(data))
