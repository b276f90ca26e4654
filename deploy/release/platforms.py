"""Reads from an executable's headers which systems can run it."""

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .commands import PackagingError

Version = tuple[int, int]

# 64-bit and little-endian.
ELF_MAGIC = b"\x7fELF\x02\x01"
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
SHT_DYNAMIC = 6
SHT_GNU_VERNEED = 0x6FFFFFFE
DT_NEEDED = 1
# Libraries that a manylinux wheel may expect on the system.
SYSTEM_LIBRARY = re.compile(r"(lib(c|dl|gcc_s|m|pthread|rt|util)|ld-linux-[\w-]+)\.so\.\d+")
# The oldest version that Rust's standard library supports.
GLIBC_OLDEST = (2, 17)
# Loader features that glibc lists among its symbol versions.
GLIBC_FEATURES = {"GLIBC_ABI_DT_RELR": (2, 36)}

MACH_O_MAGIC = b"\xcf\xfa\xed\xfe"
MACH_O_MACHINES = {0x01000007: "x86_64", 0x0100000C: "arm64"}
# The offset of the deployment target in LC_VERSION_MIN_MACOSX and LC_BUILD_VERSION.
DEPLOYMENT_TARGET_OFFSETS = {0x24: 8, 0x32: 12}


class UnsupportedPlatform(PackagingError):
    """The executable is not for one of the platforms that have packages."""


@dataclass(frozen=True)
class Platform:
    system: str
    machine: str
    # The oldest glibc or macOS.
    minimum: Version

    @property
    def wheel_tag(self) -> str:
        major, minor = self.minimum
        if self.system == "linux":
            return f"manylinux_{major}_{minor}_{self.machine}"
        # From macOS 11 on, installers accept only tags whose minor version is 0.
        if major >= 11 and minor > 0:
            major, minor = major + 1, 0
        return f"macosx_{major}_{minor}_{self.machine}"

    @property
    def npm_cpu(self) -> str:
        return "x64" if self.machine == "x86_64" else "arm64"


def inspect(path: Path) -> Platform:
    data = path.read_bytes()
    if data.startswith(ELF_MAGIC):
        return inspect_elf(data)
    if data.startswith(MACH_O_MAGIC):
        return inspect_mach_o(data)
    raise UnsupportedPlatform("the binary is not a 64-bit ELF or Mach-O executable")


def inspect_elf(data: bytes) -> Platform:
    machine = ELF_MACHINES.get(struct.unpack_from("<H", data, 18)[0])
    if not machine:
        raise UnsupportedPlatform("the binary is not for x86-64 or ARM64")
    libraries, symbol_versions = elf_requirements(data)
    if others := [name for name in libraries if not SYSTEM_LIBRARY.fullmatch(name)]:
        raise UnsupportedPlatform(f"the binary needs {', '.join(others)}, which systems may lack")
    versions = [glibc_version(name) for name in symbol_versions if name.startswith("GLIBC_")]
    if not versions:
        raise UnsupportedPlatform("the binary is not linked to glibc")
    return Platform("linux", machine, max(GLIBC_OLDEST, *versions))


def glibc_version(name: str) -> Version:
    if match := re.match(r"GLIBC_(\d+)\.(\d+)", name):
        return int(match[1]), int(match[2])
    if name in GLIBC_FEATURES:
        return GLIBC_FEATURES[name]
    raise UnsupportedPlatform(f"the binary needs {name}, whose glibc version is unknown")


def elf_requirements(data: bytes) -> tuple[list[str], list[str]]:
    """Returns the shared libraries and the symbol versions that the loader must find."""
    table, entry_size, count = struct.unpack_from("<Q10xHH", data, 40)
    sections = [
        struct.unpack_from("<4xI16xQQII", data, table + index * entry_size)
        for index in range(count)
    ]

    def string(section: int, offset: int) -> str:
        start = sections[section][1] + offset
        return data[start : data.index(0, start)].decode()

    libraries: list[str] = []
    versions: list[str] = []
    for kind, offset, size, strings, entries in sections:
        if kind == SHT_DYNAMIC:
            tags = struct.iter_unpack("<qQ", data[offset : offset + size])
            libraries += [string(strings, value) for tag, value in tags if tag == DT_NEEDED]
        elif kind == SHT_GNU_VERNEED:
            versions += [string(strings, name) for name in version_names(data, offset, entries)]
    return libraries, versions


def version_names(data: bytes, offset: int, libraries: int) -> Iterator[int]:
    """Yields the string offsets in .gnu.version_r, which has a linked list for each library."""
    for _ in range(libraries):
        count, first_version, next_library = struct.unpack_from("<2xH4xII", data, offset)
        entry = offset + first_version
        for _ in range(count):
            name, next_version = struct.unpack_from("<8xII", data, entry)
            yield name
            entry += next_version
        offset += next_library


def inspect_mach_o(data: bytes) -> Platform:
    cpu, command_count = struct.unpack_from("<4xI8xI", data)
    machine = MACH_O_MACHINES.get(cpu)
    if not machine:
        raise UnsupportedPlatform("the binary is not for x86-64 or ARM64")
    offset = 32
    for _ in range(command_count):
        command, size = struct.unpack_from("<II", data, offset)
        if field := DEPLOYMENT_TARGET_OFFSETS.get(command):
            minor, major = struct.unpack_from("<xBH", data, offset + field)
            return Platform("darwin", machine, (major, minor))
        offset += size
    raise UnsupportedPlatform("the binary has no macOS deployment target")
