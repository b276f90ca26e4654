"""How clients find the pytest plugin, which sends those without a URL to a test node."""

import sys
from collections.abc import Mapping
from typing import Any, Protocol

# Until its first request, a routed client has no node. It must not fall back to the default port.
NO_NODE_URL = "http://127.0.0.1:0"


class Router(Protocol):
    def is_routing(self) -> bool:
        """Whether clients without a URL use the test node."""

    def route(self) -> tuple[int, str] | None:
        """The serial number and URL of the node for a request. Nodes may get the same port."""

    def remember(self, quota: str, definition: dict[str, Any]) -> None:
        """Keeps a quota for the nodes of later tests."""

    def variables(self, url: object) -> Mapping[str, str]:
        """The environment of a client with this URL, including what is hidden from child processes."""


def router() -> Router | None:
    """Returns None unless pytest is running in this process."""
    routers: list[Router] | None = getattr(sys.modules.get("fermata_pytest"), "routers", None)
    return routers[-1] if routers else None
