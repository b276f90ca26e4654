"""Ends the processes that handlers have started, so that no command runs on beside its job's retry."""

import contextlib
import os
import signal
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

# Handlers on other threads may go on starting processes.
SEARCHES_MAX = 10

_run = os.urandom(8).hex()


def mark() -> None:
    """Passes a variable on to this process's commands, by which Linux shows those whose parent has ended."""
    os.environ[f"FERMATA_ANCESTOR_{os.getpid()}"] = _run


def continue_marks(worker: int) -> None:
    """For a new interpreter that works for a process that has called `mark`."""
    global _run
    _run = os.environ.get(f"FERMATA_ANCESTOR_{worker}", _run)


def find(root: int) -> dict[int, int]:
    """Each descendant with its parent."""
    parents, marked = _processes(f"FERMATA_ANCESTOR_{root}={_run}\0".encode())
    children, found = defaultdict[int, list[int]](list), dict[int, int]()
    for pid, parent in parents.items():
        children[root if pid in marked else parent].append(pid)
    unvisited = [root]
    while unvisited:
        new = [pid for pid in children.pop(unvisited.pop(), []) if pid != root]
        found.update((pid, parents[pid]) for pid in new)
        unvisited += new
    return found


def end(root: int) -> None:
    """Stops them first, so that none starts another or loses its parent during the search."""
    if sys.platform == "win32":
        return
    stopped = set[int]()
    for _ in range(SEARCHES_MAX):
        if not (new := find(root).keys() - stopped):
            break
        send(signal.SIGSTOP, *new)
        stopped |= new
    send(signal.SIGKILL, *stopped)


def end_with_root(root: int) -> None:
    if sys.platform == "win32":
        send(signal.SIGTERM, root)
    else:
        send(signal.SIGSTOP, root)
        end(root)
        send(signal.SIGKILL, root)


def send(number: int, *pids: int) -> None:
    for pid in pids:
        # It may have ended, or belong to another user.
        with contextlib.suppress(OSError):
            os.kill(pid, number)


def _processes(variable: bytes) -> tuple[dict[int, int], set[int]]:
    """Each process with its parent, and those that have the variable."""
    parents, marked = dict[int, int](), set[int]()
    if sys.platform != "linux":
        return dict(_processes_of_ps()), marked
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):
            # The fields follow the command's name, which may contain anything.
            parents[pid] = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
            if variable in Path(f"/proc/{pid}/environ").read_bytes():
                marked.add(pid)
    return parents, marked


def _processes_of_ps() -> list[tuple[int, int]]:
    try:
        with subprocess.Popen(["ps", "-A", "-o", "pid=", "-o", "ppid="], stdout=subprocess.PIPE) as ps:
            rows = [line.split() for line in ps.communicate()[0].splitlines()]
    except OSError:
        return []
    return [(int(pid), int(parent)) for pid, parent in rows if int(pid) != ps.pid]
