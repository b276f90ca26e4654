"""Gives a script's client the tasks of its twin.

After `python app.py`, an `import app` runs that file again and creates a second client. Other modules
declare their tasks on that one, while the worker is started on the first.
"""

import functools
import itertools
import os
import sys
import weakref
from collections import ChainMap, defaultdict
from collections.abc import Hashable, Iterator
from types import FrameType

from .._cluster import Cluster
from .registry import registry_of
from .sources import MAIN_NAMES

_real_path = functools.cache(os.path.realpath)
_ordinals: defaultdict[Hashable, Iterator[int]] = defaultdict(itertools.count)
_clients: "weakref.WeakValueDictionary[Hashable, Cluster]" = weakref.WeakValueDictionary()


def join_twin(cluster: Cluster) -> None:
    """Twins have the same nodes, and are created by the same lines in the same order."""
    if not (script := getattr(sys.modules.get("__main__"), "__file__", None)):
        return
    lines = []
    frame: FrameType | None = sys._getframe()
    while frame:
        lines.append(frame.f_lineno)
        if _real_path(frame.f_code.co_filename) == _real_path(script):
            break
        frame = frame.f_back
    if not frame:
        return
    is_main = frame.f_globals.get("__name__") in MAIN_NAMES
    site = (*lines, *cluster.config.urls)
    ordinal = next(_ordinals[site, is_main])
    _clients[site, ordinal, is_main] = cluster
    if twin := _clients.get((site, ordinal, not is_main)):
        main, imported = map(registry_of, (cluster, twin) if is_main else (twin, cluster))
        # The script's own functions come first, because only they see what its main block has set up.
        main.by_name = ChainMap(main.by_name, imported.by_name)
