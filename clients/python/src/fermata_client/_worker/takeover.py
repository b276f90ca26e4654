"""Keeps a script without a `__main__` guard from becoming a worker again in the processes that import it."""

import threading
from collections.abc import Callable
from typing import NoReturn

from .._base import importing
from .options import Settings

serve: Callable[[], NoReturn] | None = None
"""In a worker's child, it runs that worker's jobs and then exits."""
built: list[Settings] = []
"""The workers that such a child has created during its import."""


def note_worker(settings: Settings) -> None:
    if importing.in_child():
        built.append(settings)


def skips_worker(may_serve: bool) -> bool:
    """Whether a worker that is asked to run must not. In a child, that request may end the import."""
    if serve and may_serve and importing.in_child() and threading.current_thread() is threading.main_thread():
        serve()
    return importing.in_child() or importing.in_spawned_process()
