"""The pytest plugin of fermata-client, with the fixture `fermata`.

pytest loads it in every project that has the client. It is a package of its own so that it imports the
client only on demand: that takes time, and would import `ssl` before a conftest.py can patch it.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

from ._node import Node, StartError, find_binary
from ._router import Router
from ._scan import FIXTURE, Scan, read

if TYPE_CHECKING:
    from fermata_client import Fermata

routers: list[Router] = []
"""The client uses the last. There are several if a test runs pytest in its own process."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "fermata_node",
        "Whether fermata clients without a URL use a private node: on, off, or auto (if a test requests "
        "the `fermata` fixture)",
        default="auto",
    )


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    _install(early_config)


def pytest_configure(config: pytest.Config) -> None:
    # A plugin that a conftest.py names misses the earlier hook.
    if not config.pluginmanager.has_plugin("fermata-hooks"):
        _install(config)


def _install(config: pytest.Config) -> None:
    router = Router(config)
    routers.append(router)
    config.add_cleanup(lambda: routers.remove(router))
    config.add_cleanup(router.close)
    config.pluginmanager.register(_Hooks(router), "fermata-hooks")
    # A later plugin's fixture wins, so ours would hide that of a plugin which is already loaded.
    scan = Scan(config)
    if not any(scan.usage(read(file)).overrides for file in scan.plugin_files()):
        config.pluginmanager.register(_Fixtures(router), "fermata-fixtures")
    if router.is_on:
        router.prepare()


class _Fixtures:
    def __init__(self, router: Router) -> None:
        self._router = router

    @pytest.fixture
    def fermata(self, request: pytest.FixtureRequest) -> Iterator[Fermata]:
        """A client of a private fermata node, which is new for each test."""
        from fermata_client import FermataError
        from fermata_client._client import declare_test_tasks, node_client

        router = self._router
        if router.has_missed_requests:
            pytest.fail(
                "a fermata client sent a request at import, before this run was known to use the `fermata` "
                "fixture; set `fermata_node = on` in pytest's configuration",
                pytrace=False,
            )
        if router.mode == "auto":
            router.is_on = True
        try:
            if route := router.route():
                url = route[1]
            else:
                node = Node(find_binary())
                request.addfinalizer(node.stop)
                url = node.url
        except (FermataError, StartError) as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None
        with node_client(url) as client:
            declare_test_tasks(client)
            yield client


class _Hooks:
    def __init__(self, router: Router) -> None:
        self._router = router

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        if self._router.mode == "auto" and _uses_fixture(item):
            self._router.is_on = True

    def pytest_collection_finish(self) -> None:
        self._router.is_collected = True

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self) -> None:
        # Workers start their own nodes, and must inherit the developer's environment.
        self._router.close()

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._router.begin_test(_uses_fixture(item))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any) -> Generator[None, object, None]:
        was_in_test = self._router.is_in_test
        self._router.is_in_test = was_in_test and fixturedef.scope == "function"
        yield
        self._router.is_in_test = was_in_test


def _uses_fixture(item: pytest.Item) -> bool:
    # pytest has no public way to tell whose fixture a name refers to.
    definitions = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {})
    for definition in reversed(definitions.get(FIXTURE, ())):
        if getattr(definition.func, "__module__", None) == __name__:
            return True
        if FIXTURE not in definition.argnames:
            break
    return False


def _after_fork() -> None:
    for router in routers:
        router.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
