"""A side of a comparison: a server, and the callers and the worker that use it."""

import json
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any

import drain

from .processes import ENVIRONMENT, TIMEOUT_S, Failure, Process, signal_group, spawn, wait_for
from .servers import Cluster, Redis

NODE_SYSTEMS = ("node", "bullmq", "bullmq-replicated", "rate-limiter-flexible", "redis-semaphore")
JOBS_AT_ONCE = 10


@dataclass
class Side:
    stack: ExitStack
    system: str
    """`python` or `node` for fermata's clients, `command` for its worker, or the name of a peer."""
    server: Cluster | Redis
    clients: dict[str, str] = field(default_factory=dict)
    """The variables that choose fermata's clients."""
    _polling_worker: Process | None = None

    @property
    def cluster(self) -> Cluster:
        assert isinstance(self.server, Cluster)
        return self.server

    def environment(self) -> dict[str, str]:
        environment = ENVIRONMENT | self.clients | {"DRAIN_SYSTEM": self.system, "DRAIN_URL": self.server.url}
        # Celery warns about running as root.
        environment["PYTHONWARNINGS"] = "ignore:::celery.platforms"
        environment["PYTHONPATH"] = self.clients.get("FERMATA_PYTHON_CLIENT", "")
        return environment

    def _spawn(self, *command: object, **options: Any) -> Process:
        return spawn(self.stack, *command, env=self.environment(), cwd=drain.HERE, **options)

    def start_caller(self, workload: str) -> Process:
        program = ("node", "../node/caller.js") if self.system in NODE_SYSTEMS else (sys.executable, "caller.py")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        return self._spawn(*program, self.system, workload, self.server.url, **pipes)

    def start_worker(self, jobs_at_once: int = JOBS_AT_ONCE, **options: object) -> None:
        """Only the Node.js workers take options."""
        command = drain.worker_command(self.system, self.server.url, jobs_at_once)
        worker = self._spawn(*command, *([json.dumps(options)] if options else []), stdout=sys.stderr)
        if self.system == "dramatiq":
            self._polling_worker = worker

    def start_command_worker(self, command: str) -> None:
        options = ["--url", self.server.url, "--event", drain.NAME, "--max-jobs", JOBS_AT_ONCE, "--log", "warn"]
        self._spawn(self.cluster.binary, "worker", *options, "--", command, stdout=sys.stderr)

    @contextmanager
    def awake(self) -> Iterator[None]:
        """Suspends a worker that polls between its turns, where it would use the other sides' CPU."""
        if self._polling_worker:
            signal_group(self._polling_worker, signal.SIGCONT)
        yield
        if self._polling_worker:
            signal_group(self._polling_worker, signal.SIGSTOP)

    def count(self, counter: str) -> int:
        return self.server.count(self.system, counter)

    def wait_for_count(self, counter: str, expected: int) -> None:
        """Fails unless the server's count reaches exactly this."""
        wait_for(lambda: self.count(counter) >= expected, f"{expected} {counter} in {self.system}", poll_s=0.005)
        if (actual := self.count(counter)) != expected:
            raise Failure(f"the server counts {actual} {counter} in {self.system}, expected {expected}")


def call(callers: list[Process], timeout_s: float = TIMEOUT_S, **turn: object) -> list[Any]:
    """Gives each caller the same turn, and returns their reports."""
    for caller in callers:
        assert caller.stdin
        caller.stdin.write(json.dumps(turn).encode() + b"\n")
    return [read_report(caller, timeout_s) for caller in callers]


def read_report(caller: Process, timeout_s: float) -> Any:
    assert caller.stdout
    if not select.select([caller.stdout], [], [], timeout_s)[0] or not (line := caller.stdout.readline()):
        raise Failure(f"no report from {caller.args!r}")
    return json.loads(line)
