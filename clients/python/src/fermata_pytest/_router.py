"""Decides whether clients without a URL use the test node, and replaces that node between tests."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from typing import Any

import pytest

from ._node import Node, StartError, find_binary
from ._scan import Scan

# Child processes must not bring the developer's settings to the test node.
HIDDEN = (
    "FERMATA_URL",
    "FERMATA_API_KEY",
    "FERMATA_API_KEY_FILE",
    "FERMATA_CA_CERT",
    "FERMATA_DEADLINE_S",
    "FERMATA_ENCLOSING",
)
# While there is no node, child processes must not fall back to the default port.
NO_NODE_URL = "http://127.0.0.1:0"


class Router:
    """One for each pytest process. It implements `fermata_client._base.routing.Router`."""

    def __init__(self, config: pytest.Config) -> None:
        self.mode = str(config.getini("fermata_node"))
        if self.mode not in ("auto", "on", "off"):
            raise pytest.UsageError(f"fermata_node: expected auto, on or off, got {self.mode!r}")
        self.is_on = self.mode == "on"
        self.is_collected = False
        self.has_missed_requests = False
        """Whether a request at import went to the developer's cluster."""
        self.is_in_test = False
        """Whether the running code belongs to one test, unlike an import or a session's fixture."""
        self._scan = Scan(config) if self.mode == "auto" else None
        self._lock = threading.RLock()
        self._node: Node | None = None
        self._owns_node = False
        self._is_used = False
        self._last_test_generation = 0
        self._generation = 0
        self._failure = ""
        self._broken_binary: str | None = None
        self._definitions: dict[str, dict[str, Any]] = {}
        self._hidden: dict[str, str] | None = None

    def is_routing(self) -> bool:
        if self._scan and not self.is_on:
            with self._lock:
                if self._scan:
                    self.is_on, self._scan = self._scan.finds_request(), None
                    if self.is_on:
                        self.prepare()
        return self.is_on

    def route(self) -> tuple[int, str] | None:
        if not self.is_routing():
            self.has_missed_requests |= self.mode == "auto" and not self.is_collected
            return None
        with self._lock:
            if self._node is None:
                self.prepare()
            if self._node is None:
                from fermata_client import FermataError

                raise FermataError(self._failure)
            self._is_used = True
            return self._generation, self._node.url

    def remember(self, quota: str, definition: dict[str, Any]) -> None:
        # A module may be imported during a test, but a test's change to a known quota ends with it.
        if not (self.is_in_test and quota in self._definitions):
            self._definitions[quota] = definition

    def variables(self, url: object) -> Mapping[str, str]:
        if self._node and url == self._node.url:
            return {}
        return {**(self._hidden or {}), **os.environ}

    def begin_test(self, uses_fixture: bool) -> None:
        self.is_in_test = True
        if not self.is_on:
            return
        # Tests that send no request share a node, but their child processes may have used it.
        if uses_fixture and self._last_test_generation == self._generation:
            self._is_used = True
        self.prepare()
        self._last_test_generation = self._generation

    def prepare(self) -> None:
        """Provides an unused node. A failure is kept for the tests that need one."""
        with self._lock:
            if self._hidden is None:
                self._hidden = {name: os.environ.pop(name) for name in HIDDEN if name in os.environ}
            if self._is_used:
                self._stop()
            if self._node is None:
                try:
                    self._start()
                except StartError as error:
                    self._failure = str(error)
            os.environ["FERMATA_URL"] = self._node.url if self._node else NO_NODE_URL

    def _start(self) -> None:
        binary = find_binary()
        # Otherwise every test could wait for the same timeout.
        if binary == self._broken_binary:
            return
        try:
            self._node, self._owns_node = Node(binary), True
        except StartError:
            self._broken_binary = binary
            raise
        self._generation += 1
        if self._definitions:
            from fermata_client._client import define_quotas

            # If this is interrupted, the next test must not get the node.
            self._is_used = True
            define_quotas(self._node.url, self._definitions)
        self._is_used = False

    def _stop(self) -> None:
        if self._node is None:
            return
        try:
            if self._is_used:
                from fermata_client._cluster import leave_test_node

                leave_test_node()
        finally:
            node, self._node = self._node, None
            if self._owns_node:
                node.stop()

    def close(self) -> None:
        """Stops the node and restores the environment."""
        with self._lock:
            try:
                self._stop()
            finally:
                if self._hidden is not None:
                    os.environ.pop("FERMATA_URL", None)
                    os.environ.update(self._hidden)
                    self._hidden = None

    def after_fork(self) -> None:
        self._lock = threading.RLock()
        if self._node and self._owns_node:
            self._node.disown()
            # A runner that forks for each test would otherwise give them all this node.
            self._owns_node, self._is_used = False, True
