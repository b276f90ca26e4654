"""Sets up the cluster and its load, runs the schedule, and prints the verdict."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random, randrange

from . import health
from .accounts import Accounts, check_calls, check_job_variants
from .fan_outs import FanOuts
from .faults import Faults
from .load import SEND_EVERY_S, Caller, commands, install_clients
from .nodes import FAKETIME, SoakCluster
from .outputs import Outputs
from .quotas import Quotas
from .resources import Resources
from .schedule import Schedule, repeating
from .triggers import HANDLERS, OBSERVE_EVERY_S, Triggers
from .workers import WORKERS, Workers

EDIT_EVERY_S = 2


def soak(directory: Path, minutes: float, seed: int, cleanup: ExitStack) -> Iterator[str]:
    """Yields each failed check."""
    # A build during the run must not change what a restarted node executes.
    new_binary = str(shutil.copy(os.environ["FERMATA_BIN"], directory / "fermata"))
    released, current = install_clients(directory)
    cluster = SoakCluster(os.environ["FERMATA_RELEASED_BIN"], directory)
    cleanup.callback(cluster.stop)
    cluster.start()
    quotas = Quotas(cluster, Random(f"{seed} edits"), minutes)
    quotas.define()
    workers = cleanup.enter_context(closing(Workers(cluster)))
    for name in WORKERS:
        workers.start(name)
    clients = (released, current)
    callers = [
        cleanup.enter_context(closing(Caller(name, clients, cluster, Random(f"{seed} {name}"))))
        for name in HANDLERS
    ]
    resources = Resources(cluster)
    triggers = cleanup.enter_context(closing(Triggers(cluster, commands(current, "handlers"))))
    fan_outs = FanOuts(cluster, Random(f"{seed} children"))
    outputs = Outputs(cluster, Random(f"{seed} values"))
    faults = Faults(cluster, workers, triggers, callers, Random(f"{seed} faults"))
    schedule = Schedule(faults, minutes)
    with ExitStack() as load:
        load.enter_context(repeating(quotas.edit, EDIT_EVERY_S))
        for caller in callers:
            load.enter_context(repeating(caller.send, SEND_EVERY_S))
        schedule.run(new_binary, resources, fan_outs, outputs)
    for caller in callers:
        caller.finish()

    yield from health.check_slots(cluster)
    # The last children can outlast the retention of the scheduled jobs.
    with repeating(triggers.observe, OBSERVE_EVERY_S):
        yield from fan_outs.finish()
    yield from outputs.check()
    yield from triggers.finish()
    for name in WORKERS:
        workers.stop(signal.SIGTERM, name)
    print(f"edits: {dict(quotas.edits)}")
    yield from quotas.failures
    calls, runs = [call for caller in callers for call in caller.calls], workers.runs()
    yield from check_calls(calls, runs)
    yield from check_job_variants(calls, runs)
    accounts = Accounts(cluster)
    yield from accounts.check_records(calls, runs)
    yield from accounts.check_reports()
    yield from accounts.check_budgets(quotas)
    yield from resources.check()
    yield from health.check_logs(cluster, schedule.fault_periods)
    health.stop_and_inspect(cluster)


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench/soak --upgrade")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=randrange(10**6))
    parser.add_argument("--keep", action="store_true")
    options = parser.parse_args()
    if not 1 <= options.minutes <= 600:
        parser.error("--minutes must be between 1 and 600")
    if not (FAKETIME and shutil.which("strace")):
        parser.error("the faults need the packages faketime and strace")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"REPRODUCE WITH: {parser.prog} --minutes {options.minutes:g} --seed {options.seed}")
    directory = Path(tempfile.mkdtemp(prefix="fermata-soak-"))
    print(f"logs and records: {directory}")
    failures = 0
    with ExitStack() as cleanup:
        for failure in soak(directory, options.minutes, options.seed, cleanup):
            print(f"FAILED: {failure}")
            failures += 1
    print(f"{failures} checks failed" if failures else "passed")
    if not (failures or options.keep):
        shutil.rmtree(directory)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
