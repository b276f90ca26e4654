"""Starts, observes and ends the benchmark's child processes."""

import os
import select
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

Process = subprocess.Popen[bytes]
# Generous, because only a failing run waits this long.
TIMEOUT_S = 60
# The user's settings must not send a client to another cluster, or through a proxy.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("FERMATA_", "CELERY_")) and not name.lower().endswith("_proxy")
}


class Failure(Exception):
    """A measurement that cannot be trusted."""


def spawn(stack: ExitStack, *command: object, **options: Any) -> Process:
    """The stack ends the process and its children."""
    arguments: Any = {"env": ENVIRONMENT, "stdin": subprocess.DEVNULL, "start_new_session": True} | options
    process = stack.enter_context(subprocess.Popen(list(map(str, command)), **arguments))
    stack.callback(signal_group, process, signal.SIGKILL)
    return process


def run(*command: object, **options: Any) -> None:
    """Returns as soon as the process exits. With a timeout, `subprocess.run` polls and can be 50 ms late."""
    with ExitStack() as stack:
        process = spawn(stack, *command, **options)
        exited = os.pidfd_open(process.pid)
        stack.callback(os.close, exited)
        if not select.select([exited], [], [], TIMEOUT_S)[0]:
            raise Failure(f"timed out waiting for {process.args!r}")
    if process.returncode:
        raise Failure(f"{process.args!r} exited with {process.returncode}")


def signal_group(process: Process, number: signal.Signals) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, number)


def cpu_seconds(processes: list[Process]) -> float:
    """Reads the clocks of clock_getcpuclockid(3). /proc counts only in ticks, or without threads that have ended."""
    return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)


def wait_for(condition: Callable[[], object], what: str, poll_s: float = 0.02) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {what}")
        time.sleep(poll_s)
