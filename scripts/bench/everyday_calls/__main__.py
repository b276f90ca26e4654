"""Starts each row's sides, lets them take turns, and prints the table."""

import argparse
import os
import signal
import subprocess
import sys
import tarfile
import time
import zipfile
from contextlib import ExitStack
from pathlib import Path

from . import table
from .measurements import WARM_UP_ROUNDS, Sample
from .options import parse
from .processes import Failure, cpu_seconds, wait_for
from .rows import ROWS, Row
from .servers import Cluster, Redis, data_directory
from .sides import Side

CLIENTS = Path(__file__).resolve().parents[3] / "clients"
RELEASED = CLIENTS / "tests/released/0.8.0"
QUIET_WINDOW_S = 0.04
# Well above what heartbeats use, and well below a snapshot.
QUIET_CORES_MAX = 0.25


def released_clients(directory: Path) -> dict[str, str]:
    with zipfile.ZipFile(next(RELEASED.glob("*.whl"))) as wheel:
        wheel.extractall(directory / "wheel")
    with tarfile.open(next(RELEASED.glob("*.tgz"))) as package:
        package.extractall(directory)
    return {"FERMATA_PYTHON_CLIENT": str(directory / "wheel"), "FERMATA_NODE_CLIENT": str(directory / "package")}


def current_clients() -> dict[str, str]:
    checkout = {"FERMATA_PYTHON_CLIENT": CLIENTS / "python/src", "FERMATA_NODE_CLIENT": CLIENTS / "typescript"}
    return {name: os.path.abspath(os.environ.get(name) or default) for name, default in checkout.items()}


def is_quiet(servers: set[Cluster | Redis]) -> bool:
    processes = [process for server in servers for process in server.processes]
    before = cpu_seconds(processes)
    time.sleep(QUIET_WINDOW_S)
    is_rewriting = any(isinstance(server, Redis) and server.is_rewriting() for server in servers)
    return cpu_seconds(processes) - before < QUIET_CORES_MAX * QUIET_WINDOW_S and not is_rewriting


def take_turns(row: Row, sides: dict[str, Side], rounds: int) -> dict[str, list[Sample]]:
    servers = {side.server for side in sides.values()}
    turns = {name: row.measure(side) for name, side in sides.items()}
    samples: dict[str, list[Sample]] = {name: [] for name in sides}
    for round in range(WARM_UP_ROUNDS + rounds):
        for name in reversed(sides) if round % 2 else sides:
            wait_for(lambda: is_quiet(servers), "the servers to be quiet", poll_s=0)
            with sides[name].awake():
                samples[name].append(next(turns[name]))
    return {name: all_samples[WARM_UP_ROUNDS:] for name, all_samples in samples.items()}


def compare(row: Row, options: argparse.Namespace, released: dict[str, str]) -> None:
    peers = () if options.no_peers else row.peers
    with ExitStack() as stack:
        builds = {"old": (options.old, released), "new": (options.new, current_clients())}
        if options.no_old:
            del builds["old"]
        sides = {
            f"{build}-{nodes}": Side(stack, row.system, Cluster(stack, binary, nodes), clients)
            for nodes in options.nodes
            for build, (binary, clients) in builds.items()
        }
        clusters = [side.cluster for side in sides.values()]
        if peers:
            redis = Redis(stack)
            sides |= {
                peer: Side(stack, peer, Redis(stack, replicas=2) if peer == "bullmq-replicated" else redis)
                for peer in peers
            }
        samples = take_turns(row, sides, options.rounds)
        if not all(cluster.is_led_by_first_node() for cluster in clusters):
            raise Failure("a cluster elected another leader; the machine may be too busy")
    for nodes in options.nodes:
        old, new = samples.get(f"old-{nodes}", []), samples[f"new-{nodes}"]
        print(table.line(row, nodes, old, new, {peer: samples[peer] for peer in peers}), flush=True)


def main() -> int:
    options, exit_code = parse(), 0
    with ExitStack() as stack:
        released = released_clients(data_directory(stack))
        print(table.HEADER, flush=True)
        for name in options.rows:
            try:
                compare(ROWS[name], options, released)
            except (Failure, OSError, subprocess.SubprocessError) as error:
                print(f"scripts/bench/everyday: {name}: {error}", file=sys.stderr)
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    # Unwinds, so that no server is left behind.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
