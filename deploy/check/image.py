"""Reads what the last stage of the Dockerfile gives a container."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from .commands import DEPLOY, CheckError, require


@dataclass
class Image:
    user: str
    entrypoint: list[str]
    scripts: list[Path]
    owned_directories: list[str]


def read() -> Image:
    stage = (DEPLOY / "Dockerfile").read_text().replace("\\\n", "").rsplit("\nFROM ", 1)[1]

    def find(pattern: str) -> str:
        match = re.search(f"^{pattern}$", stage, re.MULTILINE)
        if not match:
            raise CheckError(f"expected a Dockerfile line like {pattern}")
        return match[1]

    require(not re.search("^(ENV|WORKDIR) ", stage, re.MULTILINE), "no ENV or WORKDIR to emulate")
    user = find(r"USER ([1-9]\d*:\d+)")
    uid, gid = user.split(":")
    scripts = find("COPY --chmod=755 (.*) /usr/local/bin/").split()
    return Image(
        user=user,
        entrypoint=json.loads(find("ENTRYPOINT (.*)")),
        scripts=[DEPLOY.parent / script for script in scripts],
        owned_directories=find(f"RUN install -d -o {uid} -g {gid} (.*)").split(),
    )
