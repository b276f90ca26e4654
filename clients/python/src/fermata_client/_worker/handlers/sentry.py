"""Keeps what one job tells Sentry from the other jobs' events, if the application uses Sentry."""

import contextlib
import contextvars
import sys


def isolation() -> contextlib.AbstractContextManager[object]:
    """A copy of the context does not suffice, because Sentry changes its scope in place."""
    scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    return scope()


def pass_scope(context: contextvars.Context) -> None:
    """Gives another context the tags that the application has set, as Sentry does for any thread."""
    scope = getattr(sys.modules.get("sentry_sdk"), "Scope", None)
    if scope and hasattr(scope, "set_isolation_scope"):
        context.run(scope.set_isolation_scope, scope.get_isolation_scope())
