"""The tenant and priority that `context` sets for every call in its block."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

from .._base.options import Options, Tenant
from . import origin

_defaults: ContextVar[Options | None] = ContextVar("fermata_context", default=None)


def defaults() -> Options | None:
    """Those of the enclosing `context`, also if a thread or task has it from its job."""
    own, inherited = _defaults.get(), origin.current().defaults
    return own.or_defaults(inherited) if own else inherited


def in_context(options: Options) -> Options:
    """Adds the tenant and priority of the enclosing `context`, unless they are given."""
    return options.or_defaults(defaults())


def forget_defaults() -> None:
    _defaults.set(None)


@contextlib.contextmanager
def context(tenant: Tenant, priority: int | None) -> Iterator[None]:
    token = _defaults.set(Options("", tenant=tenant, priority=priority).or_defaults(_defaults.get()))
    try:
        yield
    finally:
        _defaults.reset(token)
