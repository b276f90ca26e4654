"""Builds the binary, and makes the stripped copy that goes into packages."""

import json
import os
import re
import shutil
import sys
from pathlib import Path

from .commands import ROOT, PackagingError, run
from .platforms import GLIBC_OLDEST


def workspace_version() -> str:
    match = re.search(r'^version = "([^"]+)"', (ROOT / "Cargo.toml").read_text("utf-8"), re.M)
    if not match:
        raise PackagingError("Cargo.toml has no version")
    return match[1]


def require_cargo() -> None:
    if not shutil.which("cargo"):
        raise PackagingError(
            "building fermata from source needs Rust and a C compiler, but cargo is not on PATH; "
            "install Rust (https://rustup.rs), or use a prebuilt package"
        )


def build(profile: str, zig_tools: Path | None = None) -> Path:
    """Builds for this machine, or for the oldest glibc with the cargo-zigbuild in `zig_tools`."""
    require_cargo()
    command = ["cargo", "build"]
    # RUSTFLAGS must stay unset here, since it would replace the flags in .cargo/config.toml.
    env = {}
    if zig_tools:
        major, minor = GLIBC_OLDEST
        target = f"{os.uname().machine}-unknown-linux-gnu.{major}.{minor}"
        command = [str(zig_tools / "cargo-zigbuild"), "zigbuild", "--target", target]
        env["CARGO_ZIGBUILD_PYTHON_PATH"] = str(zig_tools / "python")
    command += ["--locked", "--profile", profile, "--package", "fermata", "--bin", "fermata"]
    # Only cargo knows the path, which depends on its environment and configuration files.
    output = run(*command, "--message-format", "json-render-diagnostics", env=env)
    for line in output.splitlines():
        if line.startswith("{") and (executable := json.loads(line).get("executable")):
            return Path(executable)
    raise PackagingError("cargo built no binary")


def stage(source: Path, destination: Path) -> None:
    """Writes a stripped copy, and checks that it runs and has the version of the packages."""
    source = source.absolute()
    if not source.is_file():
        raise PackagingError(f"{source} is not a file")
    run("strip", "-o", destination, source)
    destination.chmod(0o755)
    if sys.platform == "darwin":
        # Stripping can invalidate the linker's signature, which Apple silicon requires.
        run("codesign", "--force", "--sign", "-", destination)
    reported = run(destination, "--version").strip()
    expected = f"fermata {workspace_version()}"
    if reported != expected:
        raise PackagingError(f'{source} reports "{reported}", but this checkout is "{expected}"')
