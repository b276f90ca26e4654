"""Adds the binary to the fermata-server wheel, and tags the wheel with the binary's platform.

The binary is built with cargo, unless FERMATA_WHEEL_BIN names one. That is not FERMATA_BIN, which
users may have set for their tests while they install another version.
"""

import os
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from release import binary, platforms  # noqa: E402
from release.commands import PackagingError  # noqa: E402


class BinaryHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            sys.exit("error: fermata-server cannot be installed in editable mode; omit -e")
        self.staging = tempfile.TemporaryDirectory()
        stripped = Path(self.staging.name) / "fermata"
        try:
            prebuilt = os.environ.get("FERMATA_WHEEL_BIN")
            binary.stage(Path(prebuilt) if prebuilt else binary.build("release"), stripped)
        except PackagingError as error:
            self.staging.cleanup()
            sys.exit(f"error: {error}")
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{platform_tag(stripped)}"
        build_data["shared_scripts"] = {str(stripped): "fermata"}

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.staging.cleanup()


def platform_tag(path: Path) -> str:
    try:
        return platforms.inspect(path).wheel_tag
    except platforms.UnsupportedPlatform:
        # The binary has run here, so the tag of this machine is true.
        return sysconfig.get_platform().replace("-", "_").replace(".", "_")
