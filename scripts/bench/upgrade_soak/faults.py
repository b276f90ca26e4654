"""The faults of scripts/chaos. Each method injects one and removes it again."""

import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from random import Random
from signal import SIGCONT, SIGKILL, SIGSTOP

from harness.wait import TIMEOUT_S, wait_for

from .disks import FULL_FILE_SYSTEM, add_torn_write
from .load import Caller
from .network import Flow
from .nodes import NODES, SoakCluster, others
from .triggers import HANDLERS, Triggers
from .workers import WORKERS, Workers

Fault = Callable[[], None]
# The length of a fault that has no effect to wait for.
DURATION_S = 6
DAY_S = 86_400


@dataclass
class Faults:
    cluster: SoakCluster
    workers: Workers
    triggers: Triggers
    callers: list[Caller]
    random: Random

    def with_restarts(self) -> list[Fault]:
        return [
            *(self.kill_leader, self.kill_follower, self.kill_all, self.rolling_restart),
            *(self.new_addresses, self.replace_disk, self.full_disk),
            *(self.power_cut, self.slow_leader_disk),
            *(self.clock_step, self.wrong_date),
        ]

    def without_restarts(self) -> list[Fault]:
        return [
            *(self.pause_leader, self.move_leadership, self.kill_worker, self.pause_worker),
            *(self.cut_leader, self.cut_follower, self.cut_one_way, self.cut_inbound),
            *(self.slow_network, self.slow_disk, self.hung_disk, self.all_disks_full),
            self.kill_handlers,
        ]

    def routine(self) -> list[Fault]:
        """These are normal operation, in which nothing may log an error."""
        return [self.rolling_restart, self.move_leadership]

    def wait_for_progress(self) -> None:
        now = time.time()
        for caller in self.callers:
            caller.wait_for_progress(now)

    def kill_leader(self) -> None:
        self._kill(self.cluster.leader().id)

    def kill_follower(self) -> None:
        self._kill(self._follower())

    def kill_all(self) -> None:
        self.cluster.stop_nodes(SIGKILL, *NODES)
        self.cluster.start_nodes(*NODES)

    def power_cut(self) -> None:
        self.cluster.stop_nodes(SIGKILL, *NODES)
        for node in NODES:
            add_torn_write(self.cluster.directory / f"n{node}", self.random)
        self.cluster.start_nodes(*NODES)

    def rolling_restart(self) -> None:
        for node in NODES:
            self.cluster.restart(node)

    def new_addresses(self) -> None:
        self.cluster.choose_peer_addresses()
        self.kill_all()

    def replace_disk(self) -> None:
        node = self.random.choice(NODES)
        self.cluster.stop_nodes(SIGKILL, node)
        shutil.rmtree(self.cluster.directory / f"n{node}")
        self.cluster.start_nodes(node)

    def full_disk(self) -> None:
        node = self.random.choice(NODES)
        with self._faulty_syncs([node], "error=ENOSPC"):
            code = self.cluster.nodes[node].process.wait(TIMEOUT_S)
        assert code > 0, f"node {node} exited with {code} on a full disk"
        self.wait_for_progress()
        self.cluster.start_nodes(node)

    def all_disks_full(self) -> None:
        since = time.time()
        with self._injected(NODES, "statfs", f"poke_exit=@arg2={FULL_FILE_SYSTEM.hex()}"):
            self._wait_for_problem(self.cluster.leader().id, "disk_almost_full")
            for caller in self.callers:
                caller.wait_for_outcome("cluster_full", since)

    def pause_leader(self) -> None:
        leader = self.cluster.leader()
        leader.process.send_signal(SIGSTOP)
        self.cluster.wait_for_successor(leader.id)
        self.wait_for_progress()
        leader.process.send_signal(SIGCONT)

    def move_leadership(self) -> None:
        for _ in range(DURATION_S):
            self._transfer(self._follower())
            time.sleep(1)

    def kill_worker(self) -> None:
        name = self.random.choice(WORKERS)
        self.workers.stop(SIGKILL, name)
        self.workers.start(name)

    def kill_handlers(self) -> None:
        name = self.random.choice(list(HANDLERS))
        self.triggers.stop_handlers(SIGKILL, name)
        self.triggers.start_handlers(name)

    def pause_worker(self) -> None:
        settings = self.cluster.api("GET", "/v1/settings")
        lease_s = settings["server_timeout_s"] + settings["job_timeout_s"]
        worker = self.workers.processes[self.random.choice(WORKERS)]
        worker.send_signal(SIGSTOP)
        time.sleep(lease_s + 2)
        worker.send_signal(SIGCONT)

    def cut_leader(self) -> None:
        node = self.cluster.leader().id
        self._cut(node, lambda flow: node in (flow.sender, flow.receiver))

    def cut_follower(self) -> None:
        node = self._follower()
        self._cut(node, lambda flow: node in (flow.sender, flow.receiver))

    def cut_one_way(self) -> None:
        node, is_outbound = self.cluster.leader().id, self.random.choice([True, False])
        self._cut(node, lambda flow: node == (flow.sender if is_outbound else flow.receiver))

    def cut_inbound(self) -> None:
        node = self.cluster.leader().id
        self._cut(node, lambda flow: node == flow.listener)

    def slow_network(self) -> None:
        self.cluster.network.delay_s = 0.025
        for _ in range(3):
            self.cluster.network.reset_connections()
            self.wait_for_progress()
        self.cluster.network.delay_s = 0

    def slow_disk(self) -> None:
        nodes = self.random.choice([list(NODES), others(self.cluster.leader().id)])
        with self._faulty_syncs(nodes, f"delay_enter={self.random.choice([500, 1000, 2000])}ms"):
            time.sleep(DURATION_S)

    def slow_leader_disk(self) -> None:
        with self._faulty_syncs([self.cluster.leader().id], "delay_enter=100ms"):
            time.sleep(DURATION_S)
            self._kill(self._follower())

    def hung_disk(self) -> None:
        node = self.random.choice([self.cluster.leader().id, self._follower()])
        with self._faulty_syncs([node], "delay_enter=3600s"):
            self._wait_for_problem(others(node)[0], "disk_stalled")
            self.cluster.wait_for_successor(node)
            self.wait_for_progress()

    def clock_step(self) -> None:
        node = self._follower()
        with self._wrong_clocks([node], self.random.choice([-DAY_S, -3600, 3600, DAY_S])):
            time.sleep(DURATION_S)
            self._transfer(node)

    def wrong_date(self) -> None:
        # The certificates expire in a year.
        with self._wrong_clocks(NODES, 300 * DAY_S):
            self._wait_for_problem(self.cluster.leader().id, "wrong_time")
            self._transfer(self._follower())

    def _follower(self) -> int:
        return self.random.choice(others(self.cluster.leader().id))

    def _transfer(self, node: int) -> None:
        member = str(self.cluster.member(node)["id"])

        def attempt() -> bool:
            result = self.cluster.cli("cluster", "transfer", "--to", member)
            if result.returncode:
                print(f"(repeating a transfer after {result.stderr.strip()}) ", end="")
            return not result.returncode

        wait_for(attempt, f"a transfer to node {node}")

    def _kill(self, node: int) -> None:
        self.cluster.stop_nodes(SIGKILL, node)
        self.wait_for_progress()
        self.cluster.start_nodes(node)

    def _cut(self, node: int, is_cut: Callable[[Flow], bool]) -> None:
        self.cluster.network.cut(is_cut)
        time.sleep(DURATION_S)
        self.cluster.wait_for_successor(node)
        self.wait_for_progress()
        self.cluster.network.heal()

    def _wait_for_problem(self, node: int, code: str) -> None:
        metric = f'fermata_cluster_problems{{code="{code}"}}'
        wait_for(lambda: self.cluster.metrics(node).get(metric), f"node {node} to report {code}")

    @contextmanager
    def _wrong_clocks(self, nodes: Sequence[int], ahead_s: int) -> Iterator[None]:
        """libfaketime takes a lock for each reading, so the nodes load it only for this fault."""
        self.cluster.set_fake_clock(0)
        for node in nodes:
            self.cluster.restart(node, has_fake_clock=True)
        self.cluster.set_fake_clock(ahead_s)
        yield
        self.wait_for_progress()
        self.cluster.set_fake_clock(0)
        self.wait_for_progress()
        self.cluster.wait_until_healthy()
        for node in nodes:
            self.cluster.restart(node)

    def _faulty_syncs(self, nodes: Sequence[int], effect: str) -> AbstractContextManager[None]:
        return self._injected(nodes, "fdatasync,fsync,sync_file_range", effect)

    @contextmanager
    def _injected(self, nodes: Sequence[int], calls: str, effect: str) -> Iterator[None]:
        command = f"strace -f -qq -o /dev/null -e trace={calls} -e inject={calls}:{effect}".split()
        command += [f"--attach={self.cluster.pids()[node]}" for node in nodes]
        with subprocess.Popen(command) as strace:
            try:
                yield
                assert not strace.poll(), "strace failed"
            finally:
                strace.kill()
