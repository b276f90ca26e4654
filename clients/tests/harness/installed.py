"""Builds both packages and installs them outside the checkout, each on first use."""

import shutil
import subprocess
import sys
import sysconfig
import venv
from functools import cached_property
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
CLIENTS = TESTS.parent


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
        pip = [sys.executable, "-m", "pip"]
        run(*pip, "wheel", "--no-deps", CLIENTS / "python", cwd=here)
        (wheel,) = here.glob("*.whl")
        venv.create(here / "venv", symlinks=True)
        python = here / "venv/bin/python"
        pins = ["--constraint", str(TESTS / "requirements.txt")]
        run(*pip, "--python", python, "install", *pins, wheel, cwd=here)
        # Before the test dependencies are visible, so that an undeclared dependency fails.
        module = run(python, "-c", "import fermata_client as m; print(m.__file__)", cwd=here)
        site_packages = Path(module.strip()).parent.parent
        assert site_packages.is_relative_to(here), f"the package is imported from {module}"
        (site_packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
        return python

    @cached_property
    def node_dir(self) -> Path:
        """A project whose `node_modules` has the packed tarball and the vendors' SDKs."""
        here = self.directory
        run("npm", "pack", "--pack-destination", here, cwd=CLIENTS / "typescript")
        (tarball,) = here.glob("*.tgz")
        for name in ("package.json", "package-lock.json"):
            shutil.copy(TESTS / name, here)
        run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", tarball, cwd=here)
        return here

    def driver_command(self, kind: str) -> list[str]:
        if kind == "typescript":
            return ["node", str(self.node_dir / "driver.mjs")]
        return [str(self.python), str(self.directory / "driver.py"), kind]
