"""The pytest fixture and `startNode()`, in users' projects under pytest, Jest and Vitest."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import textwrap
from pathlib import Path

import pytest

from harness.driver import client_environment
from harness.page import Page
from harness.server import Server
from harness.wait import TIMEOUT_S, wait_for

APP = """
import asyncio
from fermata_client import AsyncFermata, Fermata

client = Fermata()
crm = client.define_quota("crm", max=1, rate="2/1h")
mail = asyncio.run(AsyncFermata().define_quota("mail", rate="1/1h"))
crm.take()

@crm.permit(timeout=0)
def sync(): ...

@mail.permit(timeout=0)
async def send(): ...
"""
DEFINE = "from fermata_client import Fermata\nFermata().define_quota('crm', max=1)\n"
OWN_FIXTURE = "import pytest\n@pytest.fixture\ndef fermata(): return 'mine'\n"
USES_OWN = "def test(fermata): assert fermata == 'mine'"
USES_NODE = "def test(fermata): assert fermata.quota('crm').get()['max'] == 1"
BROKEN_BINARY = "#!/bin/sh\necho 'error: the disk is on fire' >&2\nexit 3\n"
START = "require('fermata-client/testing').startNode()"


class Project:
    """A user's project, whose environment names a stand-in for the developer's own cluster."""

    def __init__(self, directory, installed):
        self.installed = installed
        self.directory, self.temp = directory / "project", directory / "temp"
        self.directory.mkdir()
        self.temp.mkdir()
        self.requests = []
        self.cluster = Server(self._record)
        self.binary = os.path.abspath(shutil.which(os.environ["FERMATA_BIN"]))
        self.env = {
            "TMPDIR": str(self.temp),
            "FERMATA_BIN": self.binary,
            "FERMATA_URL": self.cluster.url,
            "FERMATA_API_KEY": "secret",
            # The node would refuse to start with this.
            "FERMATA_LOG_FORMAT": "invalid",
            "OWN_URL": self.cluster.url,
        }

    def _record(self, exchange):
        self.requests.append(exchange.headers.get("authorization"))
        exchange.respond(200, {})

    def write(self, files):
        for name, text in files.items():
            path = self.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(textwrap.dedent(text))
            if text.startswith("#!"):
                path.chmod(0o755)

    def write_examples(self, page):
        Page(page).write_files(self.directory)

    def pytest(self, *arguments):
        options = ["-q", "-W", "error", "-p", "no:langsmith_plugin"]
        return [self.installed.python, "-m", "pytest", *options, *arguments]

    def node(self, *arguments):
        modules = self.directory / "node_modules"
        if not modules.exists():
            # Links, as pnpm makes them.
            modules.mkdir()
            for name in ("fermata-client", "jest", "openai", "vitest"):
                (modules / name).symlink_to(self.installed.node_dir / "node_modules" / name)
            self.write({"package.json": "{}"})
        return [shutil.which("node"), *arguments]

    def jest(self, *arguments):
        return self.node("node_modules/jest/bin/jest.js", *arguments)

    def vitest(self, *arguments):
        return self.node("node_modules/vitest/vitest.mjs", "run", *arguments)

    @contextlib.contextmanager
    def start(self, command):
        with subprocess.Popen(
            command,
            cwd=self.directory,
            env=client_environment({**self.env, "NO_COLOR": "1"}),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def run(self, command, status=0):
        with self.start(command) as process:
            output = process.communicate(timeout=TIMEOUT_S)[0]
        assert process.returncode == status, output
        return output

    def node_directories(self):
        return list(self.temp.glob("fermata*"))

    def processes(self):
        """Everything that a run starts inherits a TMPDIR inside this project's."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if f"TMPDIR={self.temp}".encode() in (process / "environ").read_bytes():
                    found.append(int(process.name))
        return found

    def wait_until_clean(self):
        wait_for(lambda: not self.node_directories(), "the nodes' directories to be removed")
        wait_for(lambda: not self.processes(), "all processes to end")


@pytest.fixture
def project(installed, tmp_path):
    project = Project(tmp_path, installed)
    with contextlib.closing(project.cluster):
        yield project
        project.wait_until_clean()


def test_python_page(project):
    project.write_examples("python.md")
    assert "2 passed" in project.run(project.pytest())
    assert not project.requests
    assert not project.node_directories()


@pytest.mark.parametrize("options", [[], ["-n", "2"]], ids=["serial", "xdist"])
def test_pytest_isolates_tests_and_keeps_imported_quotas(project, options):
    tests = """
    import asyncio, os, subprocess, sys
    import pytest
    from fermata_client import ApiError, Fermata, QuotaTimeout
    import app

    @pytest.fixture(scope="session")
    def shared():
        return Fermata().define_quota("shared", rate="1/1h")

    @pytest.mark.parametrize("round", range(3))
    def test_clean(fermata, shared, round):
        from late import quota
        assert quota.try_take() and shared.try_take()
        assert app.crm.get()["max"] == 1
        app.sync()
        app.crm.acquire(timeout=0)
        asyncio.run(app.send())
        with pytest.raises(QuotaTimeout):
            asyncio.run(app.send())
        assert not fermata.quota("crm").try_take()
        with pytest.raises(ApiError):
            fermata.quota("local").get()
        fermata.define_quota("local", max=1)
        app.client.define_quota("crm", max=9)

    def test_without_the_fixture():
        app.sync()
        app.sync()

    def test_child_without_the_fixture():
        assert not {"FERMATA_API_KEY", "FERMATA_CA_CERT", "FERMATA_ENCLOSING"} & set(os.environ)
        code = "from fermata_client import Fermata; assert Fermata().quota('mail').try_take()"
        subprocess.run([sys.executable, "-c", code], check=True)

    def test_child(fermata):
        test_child_without_the_fixture()
        assert not fermata.quota("mail").try_take()

    def test_explicit_url(fermata):
        Fermata(os.environ["OWN_URL"], ca_cert=__import__("certifi").where()).quota("q").get()
    """
    project.env["FERMATA_CA_CERT"] = "missing.pem"
    project.env["FERMATA_ENCLOSING"] = '[{"quota": "crm", "lender": "outer"}]'
    project.write({"app.py": APP, "conftest.py": "import app", "test_app.py": tests})
    project.write({"late.py": "import app\nquota = app.client.define_quota('late', rate='1/1h')"})
    assert "7 passed" in project.run(project.pytest(*options))
    assert project.requests == ["Bearer secret"]


def test_pytest_restores_the_environment(project):
    project.write({"conftest.py": DEFINE, "test_app.py": USES_NODE})
    code = """
    import os, pytest
    before = dict(os.environ)
    assert pytest.main([]) == 0 and dict(os.environ) == before
    """
    project.run([project.installed.python, "-c", textwrap.dedent(code)])


ROUTED = {
    "usefixtures": {
        "test_a.py": "import pytest\npytestmark = pytest.mark.usefixtures('fermata')\n"
        "def test(): ..."
    },
    "base_class": {
        "base.py": f"class Base:\n    {USES_NODE.replace('(fermata', '(self, fermata')}",
        "test_a.py": "from base import Base\nclass TestA(Base): ...",
    },
    "wrapping_fixture": {
        "conftest.py": DEFINE + OWN_FIXTURE.replace("(): return 'mine'", "(fermata): return 1"),
        "test_a.py": "def test(fermata): assert fermata == 1",
    },
    "own_fixture_elsewhere": {
        "own/conftest.py": OWN_FIXTURE,
        "own/test_own.py": USES_OWN,
        "test_a.py": USES_NODE,
    },
    "forced_on": {"pytest.ini": "[pytest]\nfermata_node = on", "test_a.py": "def test(): ..."},
}
NOT_ROUTED = {
    "no_request": {
        "test_a.py": """
        import os, pytest
        def helper(fermata): ...
        @pytest.mark.parametrize("fermata", [1])
        def test(fermata): assert os.environ["FERMATA_URL"] == os.environ["OWN_URL"]
        """
    },
    "own_fixture": {"conftest.py": DEFINE + OWN_FIXTURE, "test_a.py": USES_OWN},
    "own_fixture_in_pytest_plugins": {
        "conftest.py": DEFINE + "pytest_plugins = ['own']",
        "own.py": OWN_FIXTURE,
        "test_a.py": USES_OWN,
    },
    "own_fixture_in_earlier_plugin": {
        "pytest.ini": "[pytest]\naddopts = -p own",
        "own.py": OWN_FIXTURE,
        "test_a.py": USES_OWN,
    },
    "request_outside_testpaths": {
        "pytest.ini": "[pytest]\ntestpaths = live",
        "live/test_a.py": "def test(): ...",
        "test_b.py": USES_NODE,
    },
}


@pytest.mark.parametrize("name", ROUTED)
def test_request_from_conftest_goes_to_the_node(project, name):
    project.write({"conftest.py": DEFINE, **ROUTED[name]})
    project.run(project.pytest())
    assert not project.requests


@pytest.mark.parametrize("name", NOT_ROUTED)
def test_suite_without_the_fixture_keeps_its_cluster(project, name):
    project.write({"conftest.py": DEFINE, "binary": "#!/bin/sh\n: >started", **NOT_ROUTED[name]})
    project.env["FERMATA_BIN"] = "./binary"
    project.run(project.pytest())
    assert project.requests == ["Bearer secret"]
    assert not (project.directory / "started").exists()


@pytest.mark.parametrize("place", ["import", "test"])
def test_one_file_is_as_isolated_as_the_whole_suite(project, place):
    body = f"def test():\n{textwrap.indent(DEFINE, '    ')}"
    tests = body if place == "test" else DEFINE + "def test(): ..."
    project.write({"test_a.py": tests, "test_b.py": USES_NODE})
    project.run(project.pytest("test_a.py"))
    assert not project.requests


def test_syntax_error_keeps_the_isolation(project):
    project.write({"test_a.py": DEFINE, "test_b.py": USES_NODE + "\ndef test_x(:"})
    assert "SyntaxError" in project.run(project.pytest(), status=2)
    assert not project.requests


def test_plugin_does_not_import_the_client(project):
    project.write(
        {"test_a.py": "import sys\ndef test(): assert 'fermata_client' not in sys.modules"}
    )
    project.run(project.pytest())


def test_forced_off_gives_only_the_fixture_a_node(project):
    tests = "def test(fermata): fermata.define_quota('q', max=1)"
    project.write({"conftest.py": DEFINE, "test_a.py": tests})
    project.run(project.pytest("-o", "fermata_node=off"))
    assert len(project.requests) == 1


def test_request_that_the_scan_misses_is_reported(project):
    tests = "def test(request): request.getfixturevalue('fermata'.lower())"
    project.write({"conftest.py": DEFINE, "test_a.py": tests.replace("ferm", "FERM")})
    assert "set `fermata_node = on`" in project.run(project.pytest(), status=1)


@pytest.fixture(params=["python", "typescript"])
def start_once(request, project):
    """A command that starts a node and does not stop it."""
    if request.param == "typescript":
        return project.node("-e", START)
    project.write({"test_a.py": "def test(fermata): ..."})
    return project.pytest()


def test_binary_lookup_and_errors(project, start_once):
    project.write({"broken": BROKEN_BINARY})
    # Only the script's tools, because the developer may have fermata on PATH.
    tools = project.directory / "bin"
    tools.mkdir()
    for name in ("cat", "mktemp", "rm", "sed", "sleep", "tail"):
        (tools / name).symlink_to(shutil.which(name))
    project.env |= {"PATH": str(tools), "FERMATA_BIN": ""}
    assert re.search(
        "cannot find the fermata binary.*docs/reference/install.md", project.run(start_once, 1)
    )

    # A launcher that does not exec.
    project.write({"bin/fermata": f'#!/bin/sh\n"{project.binary}" "$@"\nexit'})
    project.run(start_once)
    project.wait_until_clean()

    package = {
        "fermata_server.py": "def binary_path(): return './broken'",
        "node_modules/fermata-server/index.js": "exports.binaryPath = () => './broken';",
    }
    project.write(package)
    assert "exit status 3\nerror: the disk is on fire" in project.run(start_once, 1)

    project.env["FERMATA_BIN"] = "missing"
    assert "not an executable file" in project.run(start_once, 1)


@pytest.mark.parametrize("runner", ["pytest", "jest", "vitest"])
def test_killed_runner_leaves_nothing(project, runner):
    python = """
    import pathlib, signal
    def test(fermata):
        pathlib.Path("ready").touch()
        signal.pause()
    """
    javascript = f"""
    test("hangs", async () => {{
      await {START};
      require("node:fs").writeFileSync("ready", "");
      await new Promise(() => {{}});
    }}, 600_000);
    """
    project.write({"test_a.py": python, "a.test.js": javascript})
    command = project.vitest("--globals") if runner == "vitest" else getattr(project, runner)()
    with project.start(command) as process:
        wait_for((project.directory / "ready").exists, "the test to start")
        assert project.node_directories()
        os.killpg(process.pid, signal.SIGKILL)
    project.wait_until_clean()


def test_forked_child_does_not_keep_the_node(project):
    tests = """
    import os, signal, pathlib
    def test(fermata):
        if os.fork() == 0:
            pathlib.Path("ready").touch()
        signal.pause()
    """
    project.write({"test_a.py": tests})
    with project.start(project.pytest("-W", "ignore::DeprecationWarning")) as process:
        wait_for((project.directory / "ready").exists, "the test to fork")
        process.kill()
        try:
            wait_for(lambda: not project.node_directories(), "the node's directory to be removed")
        finally:
            os.killpg(process.pid, signal.SIGKILL)


SUITE = """
const early = new Fermata();
const before = JSON.stringify(Object.entries(process.env).sort());

for (const round of [1, 2, 3]) {
  test(`round ${round} starts clean`, async () => {
    runner.useFakeTimers();
    const node = await startNode();
    expect(node.client).toBeInstanceOf(Fermata);
    if (round === 1) await early.defineQuota("crm", { rate: "2/1h" });
    await early.quota("crm").take({ timeoutMs: 0 });
    const child = `const { Fermata } = require("fermata-client");
      if (process.env.FERMATA_API_KEY) process.exit(1);
      new Fermata().quota("crm").take({ timeoutMs: 0 });`;
    execFileSync(process.execPath, ["-e", child]);
    await expect(node.client.quota("crm").take({ timeoutMs: 0 })).rejects.toThrow(QuotaTimeout);
    await early.defineQuota("crm", { rate: "9/1h" });
    const late = await early.quota("crm").acquire();
    await node.stop();
    await node.stop();
    await late.release();
    await expect(early.quota("crm").take()).rejects.toThrow("the test node has stopped");
    runner.useRealTimers();
    expect(JSON.stringify(Object.entries(process.env).sort())).toBe(before);
  }, 60_000);
}

test("a failed attempt is released before its node stops", async () => {
  const node = await startNode();
  const warn = runner.fn();
  const quota = new Fermata({ logger: { warn } }).quota("single", { max: 1 });
  const send = quota.fetch("default", { fetch: async () => new Response(null, { status: 500 }) });
  const attempt = (count) =>
    send("http://vendor.invalid", { headers: { "x-stainless-retry-count": count } });
  await attempt("0");
  await node.stop();
  // The retry would otherwise release it now, and warn that the node is gone.
  await attempt("1").catch(() => {});
  expect(warn).not.toHaveBeenCalled();
}, 60_000);

test("explicit URLs are kept, and the newest node wins", async () => {
  const [first, second] = [await startNode(), await startNode()];
  await new Fermata(process.env.OWN_URL).defineQuota("own", { max: 1 });
  await early.quota("crm").charge({ cost: { requests: 2 } });
  expect((await second.client.quota("crm").tryTake()).ok).toBe(false);
  expect((await first.client.quota("crm").tryTake()).ok).toBe(true);
  await second.stop();
  expect(process.env.FERMATA_URL).toBe(first.url);
  await first.stop();
}, 60_000);
"""
JEST_HEADER = """
const { execFileSync } = require("node:child_process");
const { Fermata, QuotaTimeout } = require("fermata-client");
const { startNode } = require("fermata-client/testing");
const runner = jest;
"""
VITEST_HEADER = """
import { execFileSync } from "node:child_process";
import { Fermata, QuotaTimeout } from "fermata-client";
import { startNode } from "fermata-client/testing";
import { expect, test, vi as runner } from "vitest";
"""


def test_jest(project):
    project.write({f"{name}.test.js": JEST_HEADER + SUITE for name in "ab"})
    assert "10 passed" in project.run(project.jest("--maxWorkers=2"))
    assert project.requests == ["Bearer secret"] * 2


def test_vitest_and_typescript_page(project):
    project.write_examples("typescript.md")
    forgetful = 'test("forgets stop", () => startNode(), 60_000);'
    project.write({"a.test.mjs": VITEST_HEADER + SUITE, "b.test.mjs": VITEST_HEADER + forgetful})
    assert "8 passed" in project.run(project.vitest("--maxWorkers=2"))
    assert project.requests == ["Bearer secret"]


def test_jest_ends_without_stop(project):
    project.write({"a.test.js": f'test("forgets stop", () => {START}, 60_000);'})
    assert "did not exit" not in project.run(project.jest())


def test_vitest_setup_file_serves_top_level_await(project):
    app = """
    import { Fermata } from "fermata-client";
    export const crm = await new Fermata().defineQuota("crm", { rate: "1/1h" });
    """
    tests = """
import { crm } from "./app.mjs";
test.each([1, 2])("starts clean", async () => {
  const node = await startNode();
  await crm.take({ timeoutMs: 0 });
  await node.stop();
}, 60_000);
"""
    project.write_examples("reference/clients.md")
    config = 'export default { test: { setupFiles: ["./setup.mjs"] } };'
    project.write({"app.mjs": app, "app.test.mjs": VITEST_HEADER + tests})
    project.write({"vitest.config.mjs": config})
    assert "2 passed" in project.run(project.vitest())
    assert not project.requests
