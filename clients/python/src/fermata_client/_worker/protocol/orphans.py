"""Ends the commands whose shell a handler has killed at a stop, before its job's slot is free.

Nothing says which job a process belongs to, and a child that still runs may be one that all jobs share.
So only a process that has lost its parent since the stop is ended.
"""

import math
import os
import sys
from collections.abc import Callable

from ..._base.runtime import loop, now
from ..handlers import descendants

# How long a killed shell may take to end. Stops within this time also share one search.
DELAY_S = 0.1


class Orphans:
    def __init__(self) -> None:
        self._parents: dict[int, int] = {}
        self._searched_at = -math.inf

    def at_risk(self) -> dict[int, int]:
        """The processes that the worker's children have started, each with its parent."""
        if now() >= self._searched_at + DELAY_S and sys.platform == "linux":
            found = descendants.find(os.getpid())
            self._parents = {pid: parent for pid, parent in found.items() if parent in found}
            self._searched_at = now()
        return self._parents

    def end(self, at_risk: dict[int, int], then: Callable[[], None]) -> None:
        def end_now() -> None:
            for pid, parent in descendants.find(os.getpid()).items():
                if at_risk.get(pid, parent) != parent:
                    descendants.end_with_root(pid)
            then()

        loop().call_later(DELAY_S, end_now)
