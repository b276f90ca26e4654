"""Builds both packages and installs them outside the checkout, each on first use."""

import shutil
import subprocess
import sys
import sysconfig
import venv
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
CLIENTS = TESTS.parent
RELEASED = TESTS / "released"
RELEASES = ["0.8.0"]

PIP = [sys.executable, "-m", "pip"]
NPM_INSTALL = ["npm", "install", "--prefer-offline", "--no-audit", "--no-fund"]


def run(*command: str | Path, cwd: Path) -> str:
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True)
    assert result.returncode == 0, f"{command} failed:\n{result.stdout}{result.stderr}"
    return result.stdout


class Installed:
    def __init__(self, directory: Path) -> None:
        assert not directory.is_relative_to(CLIENTS.parent), "TMPDIR is inside the checkout"
        self.directory = directory
        shutil.copytree(TESTS / "drivers", directory, dirs_exist_ok=True)

    @cached_property
    def python(self) -> Path:
        """An interpreter that has the wheel, and also sees the test dependencies."""
        here = self.directory
        venv.create(here / "venv", symlinks=True)
        python = here / "venv/bin/python"
        self._install_wheel(python)
        (site_packages,) = here.glob("venv/lib/python*/site-packages")
        (site_packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
        return python

    @cached_property
    def frameworks(self) -> Path:
        """A directory for `PYTHONPATH` with the packages of requirements-frameworks.txt.

        Other tests must not see them: Gemini's SDK, for one, uses aiohttp if it is installed.
        """
        target = self.directory / "frameworks"
        # Most of their modules are never imported, so compiling them would waste time.
        options = ["--no-deps", "--no-compile", "--target", str(target)]
        run(*PIP, "install", *options, "--requirement", "requirements-frameworks.txt", cwd=TESTS)
        return target

    @cached_property
    def node_dir(self) -> Path:
        """A project whose `node_modules` has the packed tarball and the vendors' SDKs."""
        here = self.directory
        self._create_project()
        run(*NPM_INSTALL, self._tarball(), cwd=here)
        return here

    def driver_command(self, kind: str) -> list[str]:
        if kind == "typescript":
            return ["node", str(self.node_dir / "driver.mjs")]
        return [str(self.python), str(self.directory / "driver.py"), kind]

    def driver_commands(self, kinds: list[str]) -> dict[str, list[str]]:
        """The command line of each kind of driver. Installs the languages at the same time."""
        languages = {"node_dir" if kind == "typescript" else "python" for kind in kinds}
        with ThreadPoolExecutor() as builds:
            list(builds.map(lambda name: getattr(self, name), languages))
        return {kind: self.driver_command(kind) for kind in kinds}

    def _install_wheel(self, python: Path) -> None:
        here = self.directory
        pins = ["--constraint", str(TESTS / "requirements.txt")]
        run(*PIP, "--python", python, "install", *pins, self._wheel(), cwd=here)
        # Before the test dependencies are visible, so that an undeclared dependency fails.
        module = run(python, "-c", "import fermata_client as m; print(m.__file__)", cwd=here)
        assert Path(module.strip()).is_relative_to(here), f"the package is imported from {module}"

    def _wheel(self) -> Path:
        run(*PIP, "wheel", "--no-deps", CLIENTS / "python", cwd=self.directory)
        (wheel,) = self.directory.glob("*.whl")
        return wheel

    def _tarball(self) -> Path:
        # The script builds a copy, so it disturbs no test that uses the checkout's dist/.
        output = self.directory / "packages"
        run("scripts/package", "--only", "typescript", "--output", output, cwd=CLIENTS.parent)
        (tarball,) = output.glob("*.tgz")
        return tarball

    def _create_project(self) -> None:
        for name in ("package.json", "package-lock.json"):
            shutil.copy(TESTS / name, self.directory)


class Released(Installed):
    """The packages of a release, from `released/`.

    Without `with_dependencies`, nothing is downloaded: the wheel uses the test dependencies, and
    the Node.js project lacks the vendors' SDKs.
    """

    def __init__(self, directory: Path, version: str, with_dependencies: bool) -> None:
        super().__init__(directory)
        self.version = version
        self._with_dependencies = with_dependencies

    def _install_wheel(self, python: Path) -> None:
        if self._with_dependencies:
            super()._install_wheel(python)
        else:
            run(*PIP, "--python", python, "install", "--no-deps", self._wheel(), cwd=self.directory)

    def _wheel(self) -> Path:
        return RELEASED / self.version / f"fermata_client-{self.version}-py3-none-any.whl"

    def _tarball(self) -> Path:
        return RELEASED / self.version / f"fermata-client-{self.version}.tgz"

    def _create_project(self) -> None:
        if self._with_dependencies:
            super()._create_project()
        else:
            (self.directory / "package.json").write_text('{"private": true}')
