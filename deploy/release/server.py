"""Builds the packages that contain the binary."""

import json
from dataclasses import dataclass
from pathlib import Path

from . import archive, tools
from .commands import ROOT, run
from .platforms import Platform

NPM_PLATFORMS = ["darwin-arm64", "darwin-x64", "linux-arm64", "linux-x64"]


@dataclass(frozen=True)
class Server:
    # Already stripped.
    binary: Path
    platform: Platform
    version: str
    compress_fast: bool

    @property
    def gzip_level(self) -> int:
        return 1 if self.compress_fast else 9


def wheel(server: Server, output: Path) -> None:
    hatchling = tools.install("hatchling") / "hatchling"
    env = {"FERMATA_WHEEL_BIN": str(server.binary)}
    run(hatchling, "build", "-t", "wheel", "-d", output, env=env)


def npm(server: Server, output: Path) -> None:
    source = ROOT / "deploy/npm"
    # npm refuses to publish a private package.
    release = {"version": server.version, "private": True}
    manifest = json.loads((source / "package.json").read_text("utf-8")) | release
    # The platform packages are unpublished, so a registry could only supply a stranger's. They must
    # be in no list of dependencies: Yarn 1 looks up even bundled ones. An entry here causes no
    # lookup, and still lets pnpm link the one that the project has installed.
    # Use `optionalDependencies`, and remove `private`, once they are published.
    manifest["peerDependenciesMeta"] = {
        f"fermata-server-{platform}": {"optional": True} for platform in NPM_PLATFORMS
    }
    names = ["README.md", "bin/fermata", "index.d.ts", "index.js"]
    pack_npm(server, output, manifest, {name: source / name for name in names})

    system, cpu = server.platform.system, server.platform.npm_cpu
    platform_manifest = {
        "name": f"fermata-server-{system}-{cpu}",
        **release,
        "description": f"The binary of fermata-server for {system}-{cpu}",
        "license": manifest["license"],
        "os": [system],
        "cpu": [cpu],
        **({"libc": ["glibc"]} if system == "linux" else {}),
        # Yarn would otherwise keep the binary in a zip file.
        "preferUnplugged": True,
    }
    pack_npm(server, output, platform_manifest, {"bin/fermata": server.binary})


def pack_npm(
    server: Server, output: Path, manifest: dict[str, object], files: dict[str, Path]
) -> None:
    # Not `npm pack`, whose compression level is fixed.
    contents: dict[str, Path | bytes] = {**files, "LICENSE": ROOT / "LICENSE"}
    contents["package.json"] = json.dumps(manifest, indent=2).encode() + b"\n"
    path = output / f"{manifest['name']}-{server.version}.tgz"
    archive.write(path, "package", contents, server.gzip_level)


def tarball(server: Server, output: Path) -> None:
    name = f"fermata-{server.version}-{server.platform.system}-{server.platform.machine}"
    files = {document: ROOT / document for document in ["CHANGELOG.md", "LICENSE", "README.md"]}
    files["fermata"] = server.binary
    archive.write(output / f"{name}.tar.gz", name, files, server.gzip_level)


def deb(server: Server, output: Path) -> None:
    env = {"FERMATA_BIN": str(server.binary)}
    if server.compress_fast:
        env |= {"DPKG_DEB_COMPRESSOR_TYPE": "gzip", "DPKG_DEB_COMPRESSOR_LEVEL": "1"}
    run(ROOT / "scripts/build-deb", output, env=env)
