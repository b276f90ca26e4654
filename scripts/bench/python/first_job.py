"""Times a worker's first job and sums the memory of its processes, for scripts/bench/processes."""

import os
import socket
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from subprocess import DEVNULL, Popen, run

HERE = Path(__file__).resolve().parent
PROCESSES, ROUNDS, TIMEOUT_S = 8, 5, 120
COMMANDS = {
    "fermata": [
        *("-c", "from fermata_client._command import main; main()"),
        *f"django_workers:fermata --max-jobs {PROCESSES}".split(),
    ],
    "celery": f"-m celery --app django_workers --quiet worker --concurrency {PROCESSES}"
    " --without-gossip --without-mingle --without-heartbeat".split(),
    "dramatiq": f"-m dramatiq django_workers --processes {PROCESSES} --threads 1".split(),
}


def pss_mib(pid: int) -> float:
    """Includes the descendants. PSS divides each shared page among the processes that share it."""
    process = Path(f"/proc/{pid}")
    rows = dict(line.split()[:2] for line in (process / "smaps_rollup").read_text().splitlines())
    children = [child for listed in process.glob("task/*/children") for child in listed.read_text().split()]
    return int(rows["Pss:"]) / 1024 + sum(pss_mib(int(child)) for child in children)


def measure(system: str) -> tuple[float, float]:
    # Without a limit, one of Dramatiq's processes would take several of the jobs.
    environment = os.environ | {"WORKER_SYSTEM": system, "dramatiq_queue_prefetch": "1"}
    with ExitStack() as stack:
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        server.settimeout(TIMEOUT_S)
        program = f"from django_workers import *\nfor _ in range({PROCESSES}): submit({server.getsockname()[1]})"
        run([sys.executable, "-c", program], cwd=HERE, env=environment, check=True)
        started = time.monotonic()
        command = [sys.executable, *COMMANDS[system]]
        worker = stack.enter_context(Popen(command, cwd=HERE, env=environment, stdout=DEVNULL, stderr=DEVNULL))
        stack.callback(worker.terminate)
        stack.enter_context(server.accept()[0])
        first_job_s = time.monotonic() - started
        for _ in range(PROCESSES - 1):
            stack.enter_context(server.accept()[0])
        return first_job_s, pss_mib(worker.pid)


def main() -> None:
    rounds = [{system: measure(system) for system in COMMANDS} for _ in range(ROUNDS)]
    print("| Worker | First job | Memory |\n|---|---|---|")
    for system in COMMANDS:
        seconds, mib = map(median, zip(*(results[system] for results in rounds), strict=True))
        print(f"| {system} | {seconds:.2f} s | {mib:.0f} MiB |")


if __name__ == "__main__":
    main()
