"""The output of scripts/package installs and works outside the checkout, without Rust.

The packages are built from FERMATA_BIN, unless FERMATA_PACKAGES names a directory that has them.
"""

import hashlib
import io
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import threading
import time
import venv
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from harness.page import Page
from harness.wait import TIMEOUT_S, wait_for

TESTS = Path(__file__).resolve().parent
ROOT = TESTS.parent.parent
PACKAGE = ROOT / "scripts/package"
# From an empty directory to a passed test.
FIRST_TEST_S_MAX = 60
BUILD_S_MAX = 600

PIP_INSTALL = [sys.executable, "-m", "pip", "--python", "venv/bin/python", "install"]
NPM_INSTALL = ["npm", "install", "--prefer-offline", "--no-audit", "--no-fund"]
PRINT_BINARY_PATH = "import fermata_server; print(fermata_server.binary_path())"

PYTEST_FILE = """
def test_limit(fermata):
    crm = fermata.define_quota("crm", rate="2/1h")
    assert [bool(crm.try_take()) for _ in range(3)] == [True, True, False]
"""
VITEST_FILE = """
import { startNode } from "fermata-client/testing";
import { expect, test } from "vitest";

test("limit", async () => {
  const node = await startNode();
  try {
    expect(node.url).toMatch(/^http:/);
    const crm = await node.client.defineQuota("crm", { rate: "2/1h" });
    for (const ok of [true, true, false]) expect((await crm.tryTake()).ok).toBe(ok);
  } finally {
    await node.stop();
  }
}, 30_000);
"""

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


class Project:
    """A directory outside the checkout, whose commands find neither Rust nor another fermata."""

    def __init__(self, directory: Path, path: Path) -> None:
        assert not directory.is_relative_to(ROOT), "TMPDIR is inside the checkout"
        self.directory = directory
        hidden = ("FERMATA_", "CARGO", "RUST", "PYTHON", "PYTEST_", "NODE_PATH", "VIRTUAL_ENV")
        self.env = {key: value for key, value in os.environ.items() if not key.startswith(hidden)}
        self.env["PATH"] = str(path)
        self.deadline = time.monotonic() + BUILD_S_MAX

    def run(self, *command: str | Path, status: int = 0, **env: str) -> str:
        """Returns stdout, or stderr if the command is expected to fail."""
        result = subprocess.run(
            command,
            cwd=self.directory,
            env=self.env | env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self.deadline - time.monotonic(),
        )
        assert result.returncode == status, f"{command}:\n{result.stdout}{result.stderr}"
        return (result.stderr if status else result.stdout).strip()


def find(directory: Path, pattern: str) -> Path:
    (path,) = directory.glob(pattern)
    return path


def version_line(packages: Path) -> str:
    return f"fermata {find(packages, 'fermata_server-*.whl').name.split('-')[1]}"


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if built := os.environ.get("FERMATA_PACKAGES"):
        return Path(built).resolve()
    assert os.environ.get("FERMATA_BIN"), "FERMATA_BIN must name a fermata binary"
    output = tmp_path_factory.mktemp("packages")
    command = [PACKAGE, "--compress-fast", "--output", output]
    subprocess.run(command, check=True, timeout=BUILD_S_MAX)
    return output


@pytest.fixture(scope="module")
def path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The system's commands and Node.js. Rust or fermata may be installed in the same directory."""
    directory = tmp_path_factory.mktemp("path")
    commands = {it.name: it for parent in ("/bin", "/usr/bin") for it in Path(parent).iterdir()}
    commands["node"] = Path(
        subprocess.check_output(["node", "-p", "process.execPath"], text=True).strip()
    )
    commands["npm"] = Path(shutil.which("npm") or "npm")
    commands["python3"] = Path(sys.executable).resolve()
    for name, command in commands.items():
        if not name.startswith(("cargo", "rust", "fermata")):
            # The file systems of macOS ignore case.
            with suppress(FileExistsError):
                (directory / name).symlink_to(command)
    return directory


@pytest.fixture
def project(packages: Path, path: Path, tmp_path: Path) -> Project:
    return Project(tmp_path.resolve(), path)


@pytest.fixture(scope="module")
def launcher(packages: Path, path: Path, tmp_path_factory: pytest.TempPathFactory) -> Project:
    project = Project(tmp_path_factory.mktemp("with space").resolve(), path)
    (project.directory / "package.json").write_text("{}")
    project.run(*NPM_INSTALL, *packages.glob("fermata-server-*.tgz"))
    return project


def test_wheels_run_pytest_within_a_minute(packages: Path, project: Project) -> None:
    project.deadline = time.monotonic() + FIRST_TEST_S_MAX
    (project.directory / "test_limit.py").write_text(PYTEST_FILE)
    venv.create(project.directory / "venv", symlinks=True)
    pins = ["--constraint", str(TESTS / "requirements.txt")]
    project.run(*PIP_INSTALL, "--no-compile", *pins, "pytest", *packages.glob("*.whl"))
    assert "1 passed" in project.run("venv/bin/pytest")


def test_npm_packages_run_vitest_within_a_minute(packages: Path, project: Project) -> None:
    project.deadline = time.monotonic() + FIRST_TEST_S_MAX
    (project.directory / "limit.test.ts").write_text(VITEST_FILE)
    vitest = json.loads((TESTS / "package.json").read_text())["dependencies"]["vitest"]
    manifest = {"dependencies": {"vitest": vitest}}
    (project.directory / "package.json").write_text(json.dumps(manifest))
    # It pins Vitest's dependencies, and npm drops the rest.
    shutil.copy(TESTS / "package-lock.json", project.directory)
    project.run(*NPM_INSTALL, *packages.glob("*.tgz"))
    assert "1 passed" in project.run("node_modules/.bin/vitest", "run", NO_COLOR="1")


def test_checksums_cover_every_package(packages: Path) -> None:
    files = sorted(packages.glob("fermata*"))
    assert len(files) == (7 if sys.platform == "linux" else 6)
    expected = [f"{hashlib.sha256(it.read_bytes()).hexdigest()}  {it.name}" for it in files]
    assert (packages / "SHA256SUMS").read_text().splitlines() == expected


@pytest.mark.parametrize("scheme", ["venv", "user", "target"])
def test_wheel_finds_its_binary(packages: Path, project: Project, scheme: str) -> None:
    home = project.directory / "home"
    # pip allows --user only in a virtual environment that sees the system's packages.
    venv.create(project.directory / "venv", symlinks=True, system_site_packages=scheme == "user")
    options = {"venv": [], "user": ["--user"], "target": ["--target", str(home)]}[scheme]
    project.env |= {"PYTHONUSERBASE": str(home), "PYTHONPATH": str(home)}
    python = "venv/bin/python"
    wheel = find(packages, "fermata_server-*.whl")
    project.run(*PIP_INSTALL, "--no-index", "--ignore-installed", *options, wheel)

    binary = project.directory / ("venv" if scheme == "venv" else "home") / "bin/fermata"
    assert project.run(python, "-c", PRINT_BINARY_PATH) == str(binary)
    assert project.run(python, "-m", "fermata_server", "--version") == version_line(packages)
    project.run(python, "-m", "fermata_server", "--no-such-flag", status=2)

    binary.unlink()
    assert "FileNotFoundError" in project.run(python, "-c", PRINT_BINARY_PATH, status=1)
    assert "reinstall fermata-server" in project.run(python, "-m", "fermata_server", status=1)


def test_tarball_has_the_binary(packages: Path, project: Project) -> None:
    project.run("tar", "-xzf", find(packages, "*.tar.gz"))
    binary = find(project.directory, "*/fermata")
    assert project.run(binary, "--version") == version_line(packages)


@linux_only
def test_packages_name_the_glibc_of_the_stripped_binary(packages: Path, project: Project) -> None:
    deb = find(packages, "*.deb")
    project.run("dpkg-deb", "--extract", deb, ".")
    assert project.run("usr/bin/fermata", "--version") == version_line(packages)
    headers = project.run("readelf", "--wide", "--sections", "--version-info", "usr/bin/fermata")
    assert ".symtab" not in headers
    minors = [int(minor) for minor in re.findall(r"Name: GLIBC_2\.(\d+)", headers)]
    minor = max(17, *minors, 36 if "GLIBC_ABI_DT_RELR" in headers else 0)
    assert f"-manylinux_2_{minor}_" in find(packages, "fermata_server-*.whl").name
    depends = project.run("dpkg-deb", "--field", deb, "Depends")
    assert re.findall(r"libc6 \(>= (.*?)\)", depends) == [f"2.{minor}"]


@linux_only
def test_debian_upgrade_removes_the_key_that_would_stop_the_node(project: Project) -> None:
    kept = 'data = "/var/lib/fermata"\n# hide_deprecated_metrics = false\n'
    config = project.directory / "conductor.toml"
    config.write_text(kept + " hide_deprecated_metrics=true\n")
    script = (ROOT / "deploy/debian/postinst").read_text().replace("/etc/fermata", ".")
    # The script must not change the machine that runs the tests.
    script = re.sub(r"\b(systemd-sysusers|systemctl) ", "true ", script)
    project.run("sh", "-c", script, "postinst", "configure", "0.7.0")
    assert config.read_text() == kept


@contextmanager
def launched_node(
    launcher: Project, directory: Path, dev: str = "node_modules/.bin/fermata dev"
) -> Iterator[subprocess.Popen[bytes]]:
    ready = directory / "ready.json"
    ports = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]
    files = ["--data", str(directory / "data"), "--ready-file", str(ready)]
    command = [*dev.split(), *ports, *files]
    with subprocess.Popen(
        command, cwd=launcher.directory, env=launcher.env, start_new_session=True
    ) as process:
        try:
            wait_for(lambda: ready.exists() or process.poll() is not None, "the node")
            assert process.poll() is None
            yield process
        finally:
            process.kill()


def follow_client_page(title: str, packages: Path, project: Project) -> None:
    """Installs the packages, starts a node and runs the tests with the page's own commands."""
    page = Page(f"{title.lower()}.md")
    page.write_files(project.directory)
    (project.directory / "packages").symlink_to(packages)
    *install, dev = page.commands[title]
    project.run("sh", "-ec", "\n".join(install))
    with launched_node(project, project.directory, dev) as node:
        node.terminate()
        assert node.wait(TIMEOUT_S) == 0
    (test,) = page.commands["Test your code"]
    assert "2 passed" in project.run("sh", "-c", test, NO_COLOR="1")


def test_python_page_works_in_a_new_project(packages: Path, project: Project) -> None:
    venv.create(project.directory / "venv", symlinks=True, with_pip=True)
    project.env["PATH"] = f"{project.directory}/venv/bin:{project.env['PATH']}"
    project.env["PIP_CONSTRAINT"] = str(TESTS / "requirements.txt")
    follow_client_page("Python", packages, project)


def test_typescript_page_works_in_a_new_project(packages: Path, project: Project) -> None:
    # npm installs the versions that the project already names.
    pins = json.loads((TESTS / "package.json").read_text())["dependencies"]
    manifest = {"dependencies": {name: pins[name] for name in ("openai", "vitest")}}
    (project.directory / "package.json").write_text(json.dumps(manifest))
    shutil.copy(TESTS / "package-lock.json", project.directory)
    project.env |= {"npm_config_audit": "false", "npm_config_prefer_offline": "true"}
    follow_client_page("TypeScript", packages, project)


def test_launcher_stops_cleanly_on_ctrl_c(launcher: Project, tmp_path: Path) -> None:
    with launched_node(launcher, tmp_path) as process:
        # No process is left in between that could send the signal again.
        binary = launcher.run("node", "-p", "require('fermata-server').binaryPath()")
        assert launcher.run("ps", "-ww", "-o", "args=", "-p", str(process.pid)).startswith(binary)
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize(("name", "status"), [("SIGTERM", 0), ("SIGINT", 0), ("SIGKILL", -9)])
def test_launcher_passes_signal(launcher: Project, tmp_path: Path, name: str, status: int) -> None:
    with launched_node(launcher, tmp_path) as process:
        process.send_signal(signal.Signals[name])
        assert process.wait(TIMEOUT_S) == status


def test_launcher_passes_arguments_and_exit_status(launcher: Project) -> None:
    assert "'no such *'" in launcher.run("node_modules/.bin/fermata", "no such *", status=2)


@pytest.fixture
def registry_requests(project: Project) -> Iterator[list[str]]:
    """Points the project at an empty npm registry."""
    requests: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.path)
            self.send_error(404)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        project.env = {k: v for k, v in project.env.items() if k.lower() != "npm_config_registry"}
        project.env["npm_config_registry"] = f"http://127.0.0.1:{server.server_port}"
        project.env["npm_config_noproxy"] = "127.0.0.1"
        yield requests
        server.shutdown()


def test_npm_never_looks_up_the_platform_packages(
    packages: Path, project: Project, registry_requests: list[str]
) -> None:
    (project.directory / "package.json").write_text("{}")
    project.run(*NPM_INSTALL, find(packages, "fermata-server-[0-9]*.tgz"))
    platform_package = find(packages, "fermata-server-[a-z]*.tgz")
    error = project.run("node_modules/.bin/fermata", status=127)
    assert f"is missing; install the file {platform_package.name}" in error

    project.run(*NPM_INSTALL, platform_package)
    project.run("npm", "ci", "--no-audit", "--no-fund")
    assert project.run("node_modules/.bin/fermata", "--version") == version_line(packages)
    assert [request for request in registry_requests if "fermata" in request] == []


@pytest.fixture(scope="module")
def package_managers(path: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory with the commands of pnpm and Yarn 1."""
    project = Project(tmp_path_factory.mktemp("package-managers").resolve(), path)
    shutil.copytree(TESTS / "package-managers", project.directory, dirs_exist_ok=True)
    project.run("npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
    return project.directory / "node_modules/.bin"


def add_other_platforms(directory: Path) -> None:
    """Adds the npm packages of the other platforms, without their binaries."""
    with tarfile.open(find(directory, "fermata-server-[a-z]*.tgz")) as archive:
        file = archive.extractfile("package/package.json")
        assert file
        own = json.load(file)
    for system, cpu in itertools.product(["darwin", "linux"], ["arm64", "x64"]):
        name = f"fermata-server-{system}-{cpu}"
        if name == own["name"]:
            continue
        manifest = {"name": name, "version": own["version"], "os": [system], "cpu": [cpu]}
        if system == "linux":
            manifest["libc"] = ["glibc"]
        data = json.dumps(manifest).encode()
        entry = tarfile.TarInfo("package/package.json")
        entry.size = len(data)
        with tarfile.open(directory / f"{name}-{own['version']}.tgz", "w:gz") as archive:
            archive.addfile(entry, io.BytesIO(data))


@pytest.mark.parametrize("platforms", ["one", "all"])
@pytest.mark.parametrize("manager", ["npm", "pnpm", "yarn"])
def test_documented_install_needs_no_registry(
    packages: Path,
    project: Project,
    package_managers: Path,
    registry_requests: list[str],
    manager: str,
    platforms: str,
) -> None:
    registry = project.env["npm_config_registry"]
    # Without the developer's settings and caches.
    project.env = {
        "PATH": f"{package_managers}:{project.env['PATH']}",
        "HOME": str(project.directory / "home"),
        "YARN_CACHE_FOLDER": str(project.directory / "home/yarn"),
        "YARN_DISABLE_SELF_UPDATE_CHECK": "true",
        "npm_config_audit": "false",
        "npm_config_update_notifier": "false",
        "npm_config_registry": registry,
        "YARN_REGISTRY": registry,
    }
    (project.directory / "package.json").write_text("{}")
    files = project.directory / "packages"
    files.mkdir()
    for package in packages.glob("*.tgz"):
        shutil.copy(package, files)
    page = Page("reference/install.md")
    commands = [it for it in page.commands["Install from files"] if it.startswith(f"{manager} ")]
    client, server, *server_for_all = commands
    if platforms == "all":
        add_other_platforms(files)
    install = [client, server] if platforms == "one" else [client, *server_for_all]
    from_lock_file = "npm ci" if manager == "npm" else f"{manager} install --frozen-lockfile"

    for script in (install, ["rm -r node_modules", from_lock_file]):
        project.run("bash", "-ec", "\n".join(script))
        assert project.run("node_modules/.bin/fermata", "--version") == version_line(packages)
    project.run("node", "-e", "require('fermata-client/testing').startNode().then(it => it.stop())")
    assert registry_requests == []


def test_package_rejects_bad_input(project: Project) -> None:
    command = [PACKAGE, "--only", "tarball", "--output", "output"]
    assert "cargo is not on PATH" in project.run(*command, status=1)
    assert "not an executable file" in project.run(*command, status=1, FERMATA_BIN="./missing")

    notes = project.directory / "output/notes.txt"
    notes.parent.mkdir()
    notes.touch()
    assert "contains notes.txt" in project.run(*command, status=1)
    assert notes.exists()
