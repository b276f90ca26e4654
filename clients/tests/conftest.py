import os
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

pytest.register_assert_rewrite("harness")

from harness.cluster import Cluster  # noqa: E402
from harness.installed import Installed  # noqa: E402
from harness.scenario import KINDS, Case, Each, run_all  # noqa: E402
from harness.vendor import Vendor  # noqa: E402


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--driver", action="append", choices=KINDS, help="run only these drivers")
    parser.addoption("--waiters", type=int, default=500, help="permits that wait in one process")


def pytest_configure() -> None:
    # A background job ignores SIGINT, and the drivers would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # Unwind on SIGTERM too, so that no node is left behind.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    binary = shutil.which(os.environ.get("FERMATA_BIN", ""))
    if not binary:
        pytest.exit("FERMATA_BIN must name a fermata binary; scripts/check-clients builds one", 2)
    cluster = Cluster(str(Path(binary).resolve()), tmp_path_factory.mktemp("cluster"))
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(scope="session")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    return Installed(tmp_path_factory.mktemp("installed"))


@pytest.fixture(scope="session")
def vendor() -> Iterator[Vendor]:
    vendor = Vendor()
    yield vendor
    vendor.close()


@pytest.fixture(scope="session")
def commands(request: pytest.FixtureRequest, installed: Installed) -> dict[str, list[str]]:
    """The command line of each selected kind of driver."""
    kinds = request.config.getoption("--driver") or KINDS
    languages = {"node_dir" if kind == "typescript" else "python" for kind in kinds}
    with ThreadPoolExecutor() as builds:
        list(builds.map(lambda name: getattr(installed, name), languages))
    return {kind: installed.driver_command(kind) for kind in kinds}


@pytest.fixture
def cases(commands: dict[str, list[str]], cluster: Cluster) -> Iterator[list[Case]]:
    cases = [Case(kind, command, cluster) for kind, command in commands.items()]
    with cluster.repaired_afterwards():
        yield cases
        for case in cases:
            case.cleanup.close()


@pytest.fixture
def each(cases: list[Case]) -> Each:
    """A decorator that runs a scenario at once, for every kind of driver."""
    return lambda scenario: run_all(cases, scenario)
