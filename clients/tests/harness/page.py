"""Reads the files and commands that a page of the manual shows, and runs them."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .cluster import Cluster
from .driver import client_environment
from .installed import CLIENTS
from .wait import TIMEOUT_S


class Page:
    """A code block is a file if its first line is a comment with a file name."""

    def __init__(self, name: str) -> None:
        text = (CLIENTS.parent / "docs" / name).read_text(encoding="utf-8")
        self.files: dict[str, str] = {}
        self.fragments: list[str] = []
        # By heading.
        self.commands: dict[str, list[str]] = {}
        for section in text.removeprefix("# ").split("\n## "):
            heading = section.partition("\n")[0]
            for language, code in re.findall(r"```(\w*)\n(.*?)```", section, re.DOTALL):
                if language == "sh":
                    self.commands.setdefault(heading, []).extend(code.splitlines())
                elif comment := re.match(r"(?:#|//) (\S+)\n", code):
                    self.files[comment[1]] = code[comment.end() :]
                else:
                    self.fragments.append(code)

    def write_files(self, directory: Path) -> None:
        for name, code in self.files.items():
            (directory / name).write_text(code)


class Shell:
    """A reader's shell, in a directory with a page's files."""

    def __init__(self, directory: Path, cluster: Cluster, *path: Path) -> None:
        self.directory = directory
        self.env = client_environment(cluster.env())
        self.env["PATH"] = ":".join([*map(str, path), self.env["PATH"]])

    def run(self, command: str, **variables: str) -> str:
        env = self.env | variables
        return subprocess.check_output(
            command, shell=True, cwd=self.directory, env=env, text=True, timeout=TIMEOUT_S
        )

    @contextmanager
    def start(self, command: str, **variables: str) -> Iterator[Path]:
        """Runs a command in the background, and yields the file with its output."""
        path, env = self.directory / "background.log", self.env | variables
        with path.open("w") as log:
            process = subprocess.Popen(
                f"exec {command}", shell=True, cwd=self.directory, env=env, stdout=log, stderr=log
            )
        try:
            yield path
        finally:
            process.kill()
            process.wait()
