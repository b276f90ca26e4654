"""Tells whether the application's top-level code is running again, in a process that another has started."""

import os
import sys
from types import FrameType

from .._errors import FermataError

GUARD = 'if __name__ == "__main__":'

pid: int | None = None
"""That of a worker's child, for as long as it imports the application."""


def in_child() -> bool:
    return pid is not None and pid == os.getpid()


def in_spawned_process() -> bool:
    """Whether multiprocessing, or a worker's child, is running the main script."""
    frame: FrameType | None = sys._getframe()
    while frame and (frame.f_code.co_name, frame.f_globals.get("__name__")) != ("<module>", "__mp_main__"):
        frame = frame.f_back
    return frame is not None


def refuse_in_child(call: str) -> None:
    if in_child():
        raise FermataError(
            f"{call} was called while a worker's process imports the application, so each of them would "
            f"repeat it; put the call under `{GUARD}`"
        )
