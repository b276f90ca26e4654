"""Schemathesis hooks for scripts/check-openapi."""

from typing import Any

import schemathesis


@schemathesis.hook
def before_call(_context: Any, case: Any, _kwargs: Any) -> None:
    """Makes long polls return at once."""
    if case.query and "wait" in case.query:
        case.query["timeout_s"] = 0
    if case.path.endswith("/poll") and isinstance(case.body, dict):
        case.body["wait_ms"] = 0


@schemathesis.check
def no_server_fault(_context: Any, response: Any, _case: Any) -> None:
    """A launch reports a lack of capacity with 503, which is not a fault."""
    if response.status_code >= 500:
        code = response.json()["code"]
        assert code in ("no_server", "cluster_full"), code
