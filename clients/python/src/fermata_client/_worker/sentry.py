"""Keeps what one job tells Sentry from the other jobs' events, if the application uses Sentry."""

import contextlib
import sys


def isolation() -> contextlib.AbstractContextManager[object]:
    """A copy of the context does not suffice, because Sentry changes its scope in place."""
    scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    return scope()
