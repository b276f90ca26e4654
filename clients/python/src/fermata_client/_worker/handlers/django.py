"""Treats Django's database connections around a job as around a request, if the application uses Django."""

import contextlib
import importlib
import os
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from ..._base.runtime import log


def database() -> Any:
    """`django.db`, if it is loaded and has settings."""
    db = sys.modules.get("django.db")
    return db if db and sys.modules["django.conf"].settings.configured else None


def _close(close: Callable[[], None]) -> None:
    """The job's work is done, so an error must not fail it."""
    try:
        close()
    except Exception:
        log.exception("failed to close Django's connections")


@contextlib.contextmanager
def connections(db: Any) -> Iterator[None]:
    pid = os.getpid()
    db.reset_queries()
    db.close_old_connections()
    try:
        yield
    finally:
        # A forked child shares the sockets.
        if pid == os.getpid():
            _close(db.close_old_connections)


@contextlib.asynccontextmanager
async def async_connections(db: Any) -> AsyncIterator[None]:
    """As under ASGI, the job's queries get a thread of their own, whose connections end with it."""
    pid, sync = os.getpid(), importlib.import_module("asgiref.sync")
    async with sync.ThreadSensitiveContext():
        try:
            yield
        finally:
            if pid == os.getpid():
                await sync.sync_to_async(_close)(db.connections.close_all)
