"""The command `fermata-worker`."""

import argparse
import asyncio
import dataclasses
import importlib
import logging
import os
import sys
from typing import Any, cast

from ._base.rates import parse_duration
from ._base.runtime import log
from ._client import AsyncFermata, Fermata
from ._errors import FermataError
from ._tasks import registry
from ._worker.options import WorkerOptions, checked
from ._worker.worker import AsyncWorker, Worker


def _duration(text: str) -> int:
    try:
        return parse_duration(text, "the duration")
    except ValueError as error:
        raise argparse.ArgumentTypeError(error) from None


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "fermata-worker",
        description="Runs an application's tasks, each job in a process of its own, until it has drained.",
        argument_default=argparse.SUPPRESS,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("client", metavar="MODULE:NAME", help="the application's client, such as shop.jobs:fermata")
    add("--max-jobs", type=int, metavar="N", help="jobs that run at once (default: the number of CPUs)")
    add("--queue", dest="queues", action="append", metavar="NAME", help="run only its tasks; repeatable")
    add("--threads", dest="processes", action="store_false", default=True, help="run jobs in this process")
    add("--max-jobs-per-process", type=int, metavar="N", help="replace a process after this many jobs")
    add("--max-memory-mib", type=int, metavar="MIB", help="replace a process that has used more memory")
    add("--server", metavar="ID", help="the worker's ID (default: the API key's worker, or a new ID)")
    add("--group", dest="groups", action="append", metavar="NAME", help="a group to join; repeatable")
    add("--grace", type=_duration, metavar="TIME", help="how long a job has to stop (default: 10s)")
    add("--drain-timeout", type=_duration, metavar="TIME", help="when a drain stops jobs (default: 1h)")
    add("--requeue-interrupted", action=argparse.BooleanOptionalAction, help="on by default")
    return parser


def _client(parser: argparse.ArgumentParser, module: str, name: str) -> Fermata | AsyncFermata:
    if not all(part.isidentifier() for part in (*module.split("."), name)):
        parser.error(f"expected MODULE:NAME, such as shop.jobs:fermata for shop/jobs.py; got {module!r}")
    sys.path.insert(0, os.getcwd())
    try:
        client = getattr(importlib.import_module(module), name, None)
    except ModuleNotFoundError as error:
        # A module that the application lacks needs its traceback.
        if not f"{module}.".startswith(f"{error.name}."):
            raise
        parser.error(f"cannot find the module {module!r} from {os.getcwd()}")
    if not isinstance(client, Fermata | AsyncFermata):
        parser.error(f"module {module!r} has no Fermata or AsyncFermata named {name!r}")
    return client


def _show_log() -> None:
    """Leaves an application's own configuration as it is."""
    if not log.hasHandlers():
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(message)s"))
        log.addHandler(handler)
        log.setLevel(logging.INFO)


def main() -> None:
    parser = _parser()
    options: dict[str, Any] = vars(parser.parse_args())
    module, _, name = options.pop("client").partition(":")
    client = _client(parser, module, name)
    cluster, is_async = client._cluster, isinstance(client, AsyncFermata) and not options["processes"]
    try:
        settings = checked(None, registry.tasks_of(cluster), cast(WorkerOptions, options), is_async)
    except (TypeError, ValueError) as error:
        parser.error(str(error))
    settings = dataclasses.replace(settings, entry_module=module)
    _show_log()
    try:
        asyncio.run(AsyncWorker(cluster, settings).run()) if is_async else Worker(cluster, settings).run()
    except FermataError as error:
        sys.exit(f"fermata-worker: {error}")
