"""The phases of a run: the old release, the upgrade, all faults, and faults without restarts."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from datetime import datetime, timezone
from functools import partial
from signal import SIGTERM
from threading import Event

from harness.wait import wait_for

from .fan_outs import FanOuts
from .faults import Fault, Faults
from .health import check_invariants
from .nodes import others
from .outputs import FOLLOW_EVERY_S, Outputs
from .resources import SAMPLE_EVERY_S, Resources
from .triggers import HANDLERS, OBSERVE_EVERY_S
from .workers import WORKERS

# Shares of the run.
OLD_RELEASE_UNTIL = 0.07
UPGRADE_STEP = 0.015
RESTARTS_UNTIL = 0.45


@contextmanager
def repeating(action: Callable[[], None], every_s: float) -> Iterator[None]:
    """Repeats the action in a thread during the block, and then raises its error, if any."""
    stopped = Event()

    def repeat() -> None:
        while not stopped.wait(every_s):
            action()

    with ThreadPoolExecutor() as pool:
        thread = pool.submit(repeat)
        try:
            yield
        finally:
            stopped.set()
            thread.result()


def timestamp() -> str:
    return datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class Schedule:
    def __init__(self, faults: Faults, minutes: float) -> None:
        self.fault_periods: list[tuple[str, str]] = []
        self._faults, self._cluster = faults, faults.cluster
        self._length_s = minutes * 60
        self._started = time.monotonic()

    def run(
        self, new_binary: str, resources: Resources, fan_outs: FanOuts, outputs: Outputs
    ) -> None:
        faults = self._faults
        with self._step("load on 0.8.0"):
            time.sleep(OLD_RELEASE_UNTIL * self._length_s)
        self._upgrade(new_binary)
        for caller in faults.callers:
            caller.is_upgraded = True
        fan_outs.define()
        outputs.define()
        faults.triggers.start()
        with ExitStack() as load:
            load.enter_context(repeating(fan_outs.advance, OBSERVE_EVERY_S))
            load.enter_context(repeating(faults.triggers.observe, OBSERVE_EVERY_S))
            for language in HANDLERS:
                load.enter_context(repeating(partial(outputs.follow, language), FOLLOW_EVERY_S))
            self._inject_all(resources)

    def _inject_all(self, resources: Resources) -> None:
        faults = self._faults
        kinds = faults.with_restarts() + faults.without_restarts()
        injected = self._inject(kinds, until=RESTARTS_UNTIL, pause_s=2)
        print("no node restarts from here on")
        with repeating(resources.sample, SAMPLE_EVERY_S):
            injected += self._inject(faults.without_restarts(), until=1, pause_s=20)
        print(f"{len(injected)} faults of {len(set(injected))} kinds")
        if missed := [fault.__name__ for fault in kinds if fault not in injected]:
            print(f"NOT CHECKED: the run is too short for {', '.join(missed)}")

    def _upgrade(self, binary: str) -> None:
        """Follows docs/operate.md."""
        cluster, workers = self._cluster, self._faults.workers
        with self._step("back up"):
            cluster.cli("backup", str(cluster.directory / "backup")).check_returncode()
        cluster.binary, cluster.holds_format = binary, True
        leader = cluster.leader().id
        for node in [*others(leader), leader]:
            with self._step(f"upgrade node {node}"):
                cluster.stop_nodes(SIGTERM, node)
                log = cluster.directory / f"n{node}.log"
                log.rename(log.with_suffix(".released.log"))
                cluster.start_nodes(node)
                cluster.wait_until_healthy()
                time.sleep(UPGRADE_STEP * self._length_s)
        cluster.client_binary = binary
        with self._step("raise the format from 8 to 9"):
            assert cluster.api("GET", "/v1/cluster")["format"] == 8, "the format is not 8"
            cluster.run("cluster upgrade")
            wait_for(lambda: cluster.api("GET", "/v1/cluster")["format"] == 9, "format 9")
            time.sleep(UPGRADE_STEP * self._length_s)
        with self._step("upgrade the workers"):
            for name in WORKERS:
                workers.stop(SIGTERM, name)
                workers.start(name)

    def _inject(self, kinds: list[Fault], until: float, pause_s: float) -> list[Fault]:
        """Injects every kind once before it repeats any."""
        injected: list[Fault] = []
        while True:
            for fault in self._faults.random.sample(kinds, len(kinds)):
                if time.monotonic() - self._started > until * self._length_s:
                    return injected
                start = timestamp()
                with self._step(fault.__name__.replace("_", "-")):
                    fault()
                if fault not in self._faults.routine():
                    self.fault_periods.append((start, timestamp()))
                injected.append(fault)
                time.sleep(pause_s)

    @contextmanager
    def _step(self, name: str) -> Iterator[None]:
        print(f"{timestamp()[11:19]} {name}: ", end="")
        start = time.time()
        yield
        self._cluster.wait_until_healthy()
        self._faults.wait_for_progress()
        # The next restart would reset the counter.
        check_invariants(self._cluster)
        slowest = (f"{c.slowest_take_s(start):.1f} s in {c.name}" for c in self._faults.callers)
        print(f"{time.time() - start:.0f} s; the slowest take took {', '.join(slowest)}")
