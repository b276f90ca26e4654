"""Chooses calls, has processes with the clients make them, and records their outcomes."""

import json
import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from random import Random
from threading import Thread

from harness.installed import RELEASES, Installed, Released
from harness.wait import TIMEOUT_S, wait_for

from .nodes import SoakCluster
from .quotas import CAPPED, CHILDREN, LANE_EVENTS, PAYING, PLAIN_EVENT, TRIAL

SEND_EVERY_S = 0.4
COST_MAX = 100
# Without a bound, a busy machine would never work off the backlog of a fault.
PENDING_MAX = 200
# Longer than any fault, so that nearly every call learns its outcome.
PATIENCE_S = 30
# A node truncates its log after 64 MiB. Large jobs make that happen every four minutes.
JOB_PADDING_BYTES = 60_000


@dataclass
class Call:
    id: str
    kind: str
    quota: str
    tenant: str
    estimate: int
    actual: int
    timeout_s: int
    padding: int
    sent_at: float
    event: str = PLAIN_EVENT
    # A job may "replace" a delayed one. With "promote", it is delayed and then promoted.
    action: str = "submit"
    ended_at: float = 0.0
    outcome: str = "pending"


class WithoutSdks(Installed):
    def _create_project(self) -> None:
        (self.directory / "package.json").write_text('{"private": true}')


def install_clients(directory: Path) -> tuple[Installed, Installed]:
    """The previous release's packages, which run through the upgrade, and the current ones."""
    released = Released(directory / "released", RELEASES[-1], with_dependencies=False)
    current = WithoutSdks(directory / "clients")
    for installed in (released, current):
        shutil.copytree(Path(__file__).parent / "callers", installed.directory, dirs_exist_ok=True)
    return released, current


def commands(installed: Installed, program: str) -> dict[str, list[str]]:
    """The command line of a program in `callers`, for each client."""
    return {
        "python": [str(installed.python), str(installed.directory / f"{program}.py")],
        "typescript": ["node", str(installed.node_dir / f"{program}.mjs")],
    }


class Caller:
    """Calls through the released client of one language.

    After the upgrade, jobs go through the current client, so that the run covers both.
    """

    def __init__(
        self, name: str, clients: tuple[Installed, Installed], cluster: SoakCluster, random: Random
    ) -> None:
        self.name = name
        self.is_upgraded = False
        self.calls: list[Call] = []
        self._pending: dict[str, Call] = {}
        # For each kind, when the call that succeeded last was sent.
        self._succeeded = dict.fromkeys(["try_take", "take", "permit", "job"], 0.0)
        self._random = random
        self._cluster = cluster
        self._released, self._current = map(self._start, clients)

    def send(self) -> None:
        if len(self._pending) > PENDING_MAX:
            return
        kinds = ["try_take", "take", "permit", "permit", "job"]
        *quotas, listed = self._random.choices(CHILDREN, [5, 4, 1], k=len(kinds) + 1)
        calls = list(map(self._add_call, kinds, quotas))
        # The client combines concurrent takes from one quota into a list.
        calls += [self._add_call("try_take", listed) for _ in range(self._random.randrange(25))]
        # Only the jobs after the upgrade have padding.
        write(self._current, [call for call in calls if call.padding])
        write(self._released, [call for call in calls if not call.padding])

    def wait_for_progress(self, since: float) -> None:
        wait_for(
            lambda: min(self._succeeded.values()) > since,
            f"a successful call of each kind from the {self.name} client",
        )

    def wait_for_outcome(self, outcome: str, since: float) -> None:
        wait_for(
            lambda: any(call.outcome == outcome for call in self.calls if call.sent_at > since),
            f"a call of the {self.name} client that ends as {outcome}",
        )

    def slowest_take_s(self, since: float) -> float:
        """Covers the takes that never queue, whose duration shows an outage."""
        takes = (call for call in self.calls if call.sent_at > since and call.kind == "try_take")
        return max((call.ended_at or time.time()) - call.sent_at for call in takes)

    def finish(self) -> None:
        wait_for(lambda: not self._pending, f"the last calls of the {self.name} client")

    def close(self) -> None:
        for process in (self._released, self._current):
            process.kill()
            process.wait(TIMEOUT_S)

    def _start(self, client: Installed) -> subprocess.Popen[bytes]:
        command, pipe = commands(client, "caller")[self.name], subprocess.PIPE
        env = self._cluster.env("submitter")
        env |= {"PATH": os.environ["PATH"], "FERMATA_DEADLINE_S": str(PATIENCE_S)}
        with (self._cluster.directory / f"{self.name}.log").open("ab") as log:
            process = subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, stderr=log)
        Thread(target=self._record_outcomes, args=[process], daemon=True).start()
        return process

    def _add_call(self, kind: str, quota: str) -> Call:
        random = self._random
        is_trial = random.random() < 0.1
        tenants = TRIAL if is_trial else PAYING
        # Unequal use makes the budgets run out at different times.
        tenant = tenants[int(random.triangular(0, len(tenants), 0))]
        estimate = actual = random.randint(1, COST_MAX)
        may_run_out = is_trial or quota == CAPPED
        if kind in ("permit", "job"):
            # An overrun may exceed a budget by design, so only ample budgets get any.
            actual = random.randint(0, estimate if may_run_out else 2 * estimate)
        timeout_s = 1 if random.random() < 0.05 else PATIENCE_S
        # Not before the upgrade, because the old release may be a slow debug build.
        padding = JOB_PADDING_BYTES if kind == "job" and self.is_upgraded else 0
        id = f"{self.name}-{len(self.calls)}-{actual}"
        call = Call(id, kind, quota, tenant, estimate, actual, timeout_s, padding, time.time())
        if kind == "job":
            call.event = random.choice([PLAIN_EVENT] * len(LANE_EVENTS) + list(LANE_EVENTS))
            call.action = random.choice(["submit", "submit", "replace", "promote"])
        self.calls.append(call)
        self._pending[id] = call
        return call

    def _record_outcomes(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout
        with (self._cluster.directory / f"{self.name}.jsonl").open("a", buffering=1) as records:
            for id, outcome in map(json.loads, process.stdout):
                call = self._pending[id]
                call.outcome, call.ended_at = outcome, time.time()
                if outcome in ("granted", "succeeded"):
                    self._succeeded[call.kind] = call.sent_at
                records.write(json.dumps(vars(call)) + "\n")
                del self._pending[id]


def write(process: subprocess.Popen[bytes], calls: list[Call]) -> None:
    assert process.stdin
    process.stdin.write(json.dumps(calls, default=vars).encode() + b"\n")
    process.stdin.flush()
