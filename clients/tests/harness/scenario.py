"""Runs one scenario for every kind of driver at the same time, so that they share its waits."""

import secrets
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import pytest

from .cluster import Cluster
from .driver import Driver
from .relay import Relay
from .wait import TIMEOUT_S

KINDS = ["sync", "asyncio", "typescript"]

# Short enough to wait for, and long enough to be renewed on a busy machine.
SHORT_LEASE_S = 5
# Outlasts every wait, so a slot that becomes free was released.
LONG_LEASE_S = 600


class Case:
    """One kind's run of a scenario. It owns the drivers and relays that it starts."""

    def __init__(self, kind: str, command: list[str], cluster: Cluster) -> None:
        self.kind = kind
        self.cluster = cluster
        self.cleanup = ExitStack()
        self.barrier = threading.Barrier(1)
        self.drivers: list[Driver] = []
        self.relays: list[Relay] = []
        self.command = command

    def driver(self, env: dict[str, str] | None = None, **options: Any) -> Driver:
        """Starts a driver whose key has only the role `submitter`."""
        return self._start(self.command, env or {}, options)

    def driver_under_exec(self, *flags: str) -> Driver:
        command = [self.cluster.binary, "exec", *flags, "--", *self.child_command()]
        return self._start(command, {}, {})

    def child_command(self, role: str = "submitter") -> list[str]:
        """A driver's command line for `exec` or a worker, which remove the key's variable."""
        return ["env", f"FERMATA_API_KEY={self.cluster.keys[role]}", *self.command]

    def _start(self, command: list[str], env: dict[str, str], options: dict[str, Any]) -> Driver:
        variables = {**self.cluster.env("submitter"), **env}
        driver = Driver(command, {k: v for k, v in variables.items() if v}, options)
        self.drivers.append(driver)
        self.cleanup.callback(driver.kill)
        return driver

    def isolated_driver(self, quota: str, *flags: str) -> Driver:
        """Starts a driver with a new isolated key, which is named after its quota."""
        created = self.cluster.cli("key", "create", quota, "--quota", quota, "--isolated", *flags)
        assert created.returncode == 0, created.stderr
        return self.driver({"FERMATA_API_KEY": created.stdout.strip()})

    def key(self, **bindings: list[str]) -> str:
        """Creates a submitter's key, and returns its secret."""
        secret = f"fermata_{secrets.token_hex(32)}"
        key = {"id": self.name(), "role": "submitter", "secret": secret, **bindings}
        self.cluster.api("POST", "/v1/keys", key)
        return secret

    def relay(self) -> Relay:
        relay = Relay(self.cluster)
        self.relays.append(relay)
        self.cleanup.callback(relay.close)
        return relay

    def relayed_driver(self, **options: Any) -> tuple[Driver, Relay]:
        relay = self.relay()
        return self.driver({"FERMATA_URL": relay.url}, **options), relay

    def name(self) -> str:
        return f"{self.kind}-{secrets.token_hex(4)}"

    def quota(self, max: int | None = None, queue: int = 100, **hourly: int) -> str:
        """Defines a quota with an hourly count for each unit. Requests are always counted."""
        counts = {"requests": 1000, **hourly}
        rates = [{"unit": unit, "count": n, "per_seconds": 3600} for unit, n in counts.items()]
        name, limit = self.name(), {"max": max} if max else {}
        self.cluster.api("PUT", f"/v1/quotas/{name}", {"queue": queue, "rates": rates, **limit})
        return name

    def full_quota(self, queue: int = 100) -> str:
        """Defines a quota whose only request of this hour is used."""
        name = self.quota(queue=queue, requests=1)
        self.cluster.api("POST", f"/v1/quotas/{name}/take", {})
        return name

    def once_for_all(self, action: Callable[[], None]) -> None:
        """Waits until every kind is here, and runs the action once."""
        if self.barrier.wait(TIMEOUT_S) == 0:
            action()
        self.barrier.wait(TIMEOUT_S)


Each = Callable[[Callable[[Case], None]], None]


def run_all(cases: list[Case], scenario: Callable[[Case], None]) -> None:
    barrier = threading.Barrier(len(cases))

    def run(case: Case) -> str:
        case.barrier = barrier
        try:
            scenario(case)
            for relay in case.relays:
                assert not relay.unused_faults, f"never injected: {relay.unused_faults}"
            return ""
        except Exception:
            barrier.abort()
            logs = "".join(f"-- driver log\n{log}" for d in case.drivers if (log := d.log()))
            return f"==== {case.kind}\n{traceback.format_exc()}{logs}\n"

    with ThreadPoolExecutor(len(cases)) as threads:
        if failures := "".join(threads.map(run, cases)):
            pytest.fail(failures, pytrace=False)
