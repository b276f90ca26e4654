"""Leaves the cluster, also if handlers will not stop.

A job's slot must stay taken until its function is gone, and only the end of the process stops a thread.
So the process replaces itself with a new interpreter, which ends the handlers' commands and reports those
jobs. Otherwise they would hold their slots until the lease ends.
"""

import asyncio
import contextlib
import os
import pickle
import sys
import tempfile
from typing import NoReturn

from ..._base import green
from ..._base.json import Json
from ..._base.runtime import Blocked, log, loop, spawn
from ..._config import Config
from ..._errors import ApiError, FermataError
from ..._http.call import Call, path
from ..._http.sender import Sender
from ..handlers import descendants
from ..handlers.values import encode_poll

FLUSH_TIME_S = 0.02
LEAVE_TIME_S = 3
REPORT_TIME_S = 10


async def leave(sender: Sender, worker_id: str, incarnation: int, holds: list[Json] | None) -> None:
    """Tells the cluster that it need not wait for the lease to end.

    The cluster refunds the attempts that came confirmed and that `holds` omits.
    """
    call = Call("POST", path("servers", worker_id, "leave"), {"incarnation": incarnation, "holds": holds})
    try:
        await asyncio.wait_for(sender.persist(call), LEAVE_TIME_S)
    except (FermataError, asyncio.TimeoutError) as error:
        log.warning("worker %s failed to leave the cluster: %s", worker_id, str(error) or "no response")


def _print(why: str) -> None:
    """Uses neither `logging` nor `sys.stderr`, whose locks a handler may hold."""
    with contextlib.suppress(OSError):
        os.write(2, f"fermata: exiting, because {why}\n".encode())


def _flush_output() -> None:
    """Saves what other jobs have printed. Another thread does it, because a handler may hold the lock."""
    flushed = green.original("_thread", "allocate_lock")()
    flushed.acquire()

    def flush() -> None:
        with contextlib.suppress(Exception):
            sys.stdout.flush()
        flushed.release()

    with contextlib.suppress(RuntimeError):
        green.start_thread(flush, "fermata-flush")
        flushed.acquire(timeout=FLUSH_TIME_S)


def exit_now(why: str) -> NoReturn:
    _print(why)
    _exit()


def _exit() -> NoReturn:
    try:
        descendants.end(os.getpid())
    finally:
        os._exit(1)


def can_report_after_exit() -> bool:
    """In a frozen or embedded program, the executable is not an interpreter."""
    return os.name == "posix" and os.path.basename(sys.executable or "").startswith(("python", "pypy"))


async def report_and_exit(why: str, sender: Sender, worker_id: str, poll: Json) -> NoReturn:
    """For a process that cannot report afterwards. Its handlers go on until the cluster has responded."""
    _print(why)
    try:
        descendants.end(os.getpid())
        await asyncio.wait_for(_send_last_poll(sender, worker_id, poll), LEAVE_TIME_S)
    finally:
        _flush_output()
        _exit()


def exit_and_report(why: str, config: Config, worker_id: str, poll: Json) -> NoReturn:
    _print(why)
    _flush_output()
    try:
        settings = config.portable._replace(url=config.urls, api_key=config.key, api_key_file=None)
        with tempfile.TemporaryFile() as file:
            pickle.dump((settings, worker_id, poll), file)
            file.seek(0)
            os.dup2(file.fileno(), 0)
        code = f"import sys; sys.path[:] = {sys.path!r}; import {__name__} as it; it.report()"
        os.execv(sys.executable, [sys.executable, "-c", code])
    finally:
        _exit()


async def _send_last_poll(sender: Sender, worker_id: str, poll: Json) -> None:
    def call() -> Call:
        return Call("POST", path("servers", worker_id, "poll"), encode_poll(poll))

    try:
        await sender.persist(call())
    except ApiError as error:
        # Rejected output must not take the results with it.
        if error.status != 413 or not poll.pop("output", None):
            raise
        await sender.persist(call())


def report() -> NoReturn:
    """The main function of the new interpreter."""
    descendants.continue_marks(os.getpid())
    descendants.end(os.getpid())
    settings, worker_id, poll = pickle.load(sys.stdin.buffer)
    done = Blocked()

    async def send() -> None:
        sender = Sender(settings.load())
        await _send_last_poll(sender, worker_id, poll)
        await leave(sender, worker_id, poll["incarnation"], poll["holds"])

    loop().post(lambda: spawn(send()).add_done_callback(lambda _: done.complete(None, None)))
    done.result(REPORT_TIME_S)
    sys.exit(1)
