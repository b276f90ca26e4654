import os
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

pytest.register_assert_rewrite("harness")

from harness.cluster import Cluster, find_binary, running_cluster  # noqa: E402
from harness.installed import RELEASES, Installed, Released  # noqa: E402
from harness.scenario import KINDS, Case, Each, run_all  # noqa: E402
from harness.terminal import Terminal  # noqa: E402
from harness.vendor import Vendor  # noqa: E402


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--driver", action="append", choices=KINDS, help="run only these drivers")
    parser.addoption("--waiters", type=int, default=500, help="permits that wait in one process")
    parser.addoption(
        "--released", choices=RELEASES, help="run every scenario with this release's packages"
    )


def pytest_configure() -> None:
    # The tests may themselves run under `fermata exec` or a worker.
    os.environ.pop("FERMATA_ENCLOSING", None)
    # A background job ignores SIGINT, and the drivers would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # Unwind on SIGTERM too, so that no node is left behind.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.getoption("--released"):
        return

    # The other tests are about the working tree's packages, or repeat a scenario.
    def is_scenario(item: pytest.Item) -> bool:
        fixtures = getattr(item, "fixturenames", ())
        return "commands" in fixtures and "released" not in fixtures

    config.hook.pytest_deselected(items=[item for item in items if not is_scenario(item)])
    items[:] = filter(is_scenario, items)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    return Installed(tmp_path_factory.mktemp("installed"))


@pytest.fixture(scope="session")
def vendor() -> Iterator[Vendor]:
    vendor = Vendor()
    yield vendor
    vendor.close()


@pytest.fixture(scope="session")
def commands(
    request: pytest.FixtureRequest, installed: Installed, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, list[str]]:
    """The command line of each selected kind of driver."""
    if version := request.config.getoption("--released"):
        installed = Released(tmp_path_factory.mktemp("released"), version, with_dependencies=True)
    return installed.driver_commands(request.config.getoption("--driver") or KINDS)


@pytest.fixture
def cases(
    request: pytest.FixtureRequest, commands: dict[str, list[str]], cluster: Cluster
) -> Iterator[list[Case]]:
    if "sync" in commands and getattr(request.module, "WITH_PROCESSES", False):
        commands = commands | {"processes": [*commands["sync"][:-1], "processes"]}
    cases = [Case(kind, command, cluster) for kind, command in commands.items()]
    with cluster.repaired_afterwards():
        yield cases
        for case in cases:
            case.cleanup.close()


@pytest.fixture
def each(cases: list[Case]) -> Each:
    """A decorator that runs a scenario at once, for every kind of driver."""
    return lambda scenario: run_all(cases, scenario)


@pytest.fixture
def terminal(installed: Installed, vendor: Vendor, tmp_path: Path) -> Iterator[Terminal]:
    """A shell with `fermata` and the Python client, whose OpenAI SDK calls the stand-in vendor."""
    with closing(Terminal(tmp_path, find_binary(), installed.python)) as terminal:
        terminal.env["OPENAI_BASE_URL"] = vendor.base_url("openai")
        terminal.env["OPENAI_API_KEY"] = vendor.account().key
        yield terminal
