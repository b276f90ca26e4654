"""The command line of scripts/package."""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

from . import binary, clients, output, platforms, server, tools
from .commands import PackagingError

SERVER_PACKAGES = {
    "wheel": server.wheel,
    "npm": server.npm,
    "tarball": server.tarball,
    "deb": server.deb,
}
CLIENT_PACKAGES = {"python": clients.python, "typescript": clients.typescript}
PACKAGES = [*SERVER_PACKAGES, *CLIENT_PACKAGES]
IS_LINUX = sys.platform == "linux"

EPILOG = """\
packages:
  wheel       fermata-server for pip
  npm         fermata-server for npm, and the package with this platform's binary
  tarball     the binary, the license and the changelog
  deb         the Debian package (Linux only; needs dpkg-dev)
  python      fermata-client for pip
  typescript  fermata-client for npm (needs Node.js 26 or later, with npm)

environment:
  FERMATA_BIN       a binary for this machine to package, instead of building one
  CARGO_TARGET_DIR  holds the build and the pinned tools from PyPI (default: target)

Needs Python 3.10 or later with venv, and strip. See docs/reference/install.md."""


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/package",
        description="Builds the packages for this machine's platform, and prints their paths.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--output",
        type=Path,
        default=tools.TARGET / "packages",
        metavar="DIR",
        help="where the packages and SHA256SUMS replace those of an earlier run "
        "(default: target/packages)",
    )
    parser.add_argument(
        "--only", nargs="+", choices=PACKAGES, metavar="PACKAGE", help="build only these packages"
    )
    parser.add_argument("--profile", help="cargo profile (default: dist)")
    parser.add_argument(
        "--system-glibc",
        action="store_true",
        help="link to this machine's glibc, instead of the oldest one with cargo-zigbuild",
    )
    parser.add_argument("--compress-fast", action="store_true", help="make larger files sooner")
    arguments = parser.parse_args()
    if os.environ.get("FERMATA_BIN") and (arguments.profile or arguments.system_glibc):
        parser.error("--profile and --system-glibc do not apply while FERMATA_BIN is set")
    if not IS_LINUX and "deb" in (arguments.only or []):
        parser.error("the Debian package can be built only on Linux")
    return arguments


def check_commands(selected: list[str]) -> None:
    """Fails before the long build if a later step would."""
    needed = {"deb": "dpkg-shlibdeps", "typescript": "npm"}
    for package, command in needed.items():
        if package in selected and not shutil.which(command):
            raise PackagingError(f"the {package} package needs {command}; see --only in --help")


def find_or_build_binary(arguments: argparse.Namespace) -> Path:
    if prebuilt := os.environ.get("FERMATA_BIN"):
        if not (path := shutil.which(prebuilt)):
            raise PackagingError(f"FERMATA_BIN is not an executable file: {prebuilt}")
        return Path(path)
    binary.require_cargo()
    use_zig = IS_LINUX and not arguments.system_glibc
    zig_tools = tools.install("cargo-zigbuild", "ziglang") if use_zig else None
    return binary.build(arguments.profile or "dist", zig_tools)


def build(arguments: argparse.Namespace, work: Path) -> None:
    selected = arguments.only or [name for name in PACKAGES if IS_LINUX or name != "deb"]
    check_commands(selected)
    output.earlier_packages(arguments.output)
    staging = work / "packages"
    staging.mkdir()

    # The clients come first, so that their failure cannot waste a long compilation.
    for name, build_client in CLIENT_PACKAGES.items():
        if name in selected:
            print(f"== {name}", file=sys.stderr)
            build_client(staging)
    if with_binary := [name for name in SERVER_PACKAGES if name in selected]:
        stripped = work / "fermata"
        binary.stage(find_or_build_binary(arguments), stripped)
        platform, version = platforms.inspect(stripped), binary.workspace_version()
        contents = server.Server(stripped, platform, version, arguments.compress_fast)
        for name in with_binary:
            print(f"== {name}", file=sys.stderr)
            SERVER_PACKAGES[name](contents, staging)

    packages = sorted(staging.iterdir())
    output.replace(arguments.output, packages)
    for package in packages:
        print(arguments.output / package.name)


def main() -> None:
    arguments = parse_arguments()
    try:
        with tempfile.TemporaryDirectory() as work:
            build(arguments, Path(work))
    except (PackagingError, OSError) as error:
        sys.exit(f"scripts/package: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
