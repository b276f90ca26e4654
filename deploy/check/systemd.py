"""Checks the systemd units and the packaged configuration file."""

import re
import secrets
from pathlib import Path

from .commands import DEPLOY, run


def verify(directory: Path, binary: Path) -> None:
    for unit in (DEPLOY / "systemd").glob("*.service"):
        # systemd-analyze requires the executable to exist.
        copy = directory / unit.name
        copy.write_text(unit.read_text().replace("/usr/bin/fermata", f'"{binary}"'))
        # Without --recursive-errors, an unknown directive is only a warning.
        run("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", copy)
        run("systemd-analyze", "security", "--offline=yes", "--threshold=25", copy)

    run(binary, "certs", "--dir", directory, "--node", "node=a.example.com")
    (directory / "bootstrap.key").write_text(secrets.token_hex())
    text = (DEPLOY / "systemd/conductor.toml").read_text().replace("/etc/fermata", str(directory))
    config = directory / "conductor.toml"
    config.write_text(re.sub(r"^#(?=\w)", "", text, flags=re.MULTILINE))
    run(binary, "serve", "--config", config, "--check")
