"""The command line and its help."""

import argparse
import os
import re
import shutil
import subprocess
from pathlib import Path

from .rows import ROWS, matching

# The first version with WAITAOF.
REDIS_VERSION_MIN = (7, 2)
ROW_LIST = "\n".join(f"  {name:19}{row.title}" for name, row in ROWS.items())
DESCRIPTION = f"""\
Compares NEW with release 0.8.0 (OLD) and with the peers, and prints a Markdown table. Build both binaries
with the same profile. A default run takes about 40 minutes on two idle cores, plus a few minutes a round
for the children rows. The exit code is 1 if a measurement fails, and does not depend on whether the targets
are met.

Rows, in jobs, calls, steps or IDs a second unless they name a unit. Part of a name, such as "submit", "rate"
or "python", selects all rows that have it.
{ROW_LIST}
"""
METHOD = """\
Method:
  - Each row starts fresh servers on free loopback ports: OLD and NEW with each number of nodes, and one
    Redis with "appendfsync always", which is as durable as one node. Requests go to the leader.
  - OLD gets the released clients in clients/tests/released, and NEW those of the checkout.
  - The sides take turns of about half a second, in reverse order every other round, which cancels most
    changes in the machine's speed. Two rounds warm up. A ratio is the median of the rounds' ratios, with
    their range. The targets are for three nodes.
  - A turn begins once all servers are quiet, so that one side's snapshot does not slow the next side. The
    waiting clusters still send heartbeats, which cost what idle-cpu shows.
  - After each turn, the server's count of submissions, results or takes must equal the client's.
  - Params have 200 bytes, except for handlers that sleep, and in the chain, children and 50kb rows. The
    submit and once rows have no worker.
  - In the once row, a turn is three processes in sequence. All sides have their bytecode cached.
  - A backlog is submitted while jobs of another event block every slot of the workers. The time runs from
    their release until the server has the last result, which takes about a second.
  - The rate rows have a sliding rate of 100,000 a second, or BullMQ's worker limiter with the same.
  - In the mixed rows, each worker has ten slots, and a turn takes over 10 s. They warm up with 1,000 empty jobs.
  - In the tasks row, one worker defines all 1,000 tasks, and the jobs are submitted to the tasks in turn. The
    same number of jobs in 10 of the tasks runs before and after.
  - In the command row, nothing blocks the worker, so the time includes the submission in batches. The peer is
    "xargs -P 10 -n 1 true".
  - For the 50kb rows, one caller submits in a plain loop while a worker runs the jobs. The time runs until
    the server has the last result. Their turns last 3 s, so that they include snapshots. The clusters have params_bytes_max raised to 64 KiB.
  - A chain is a workflow with "run: cluster", a Celery chain or a BullMQ flow. The caller submits one and
    waits for it, and a worker runs the steps.
  - In the children rows, a turn is one workflow whose first step spawns, one Celery chord
    or one BullMQ flow. A worker runs 100 children at once, and the summary reads all their results. The time
    runs until the caller has the result. They warm up with 2,000 children.

Peers:
  - Celery has late acknowledgement and no gossip, and stores only the results that a caller waits for.
  - Dramatiq prefetches 100 jobs and polls at least every 10 ms, which is faster than its defaults. It is
    suspended between its turns. It has no row in which a caller waits, because that would time its polling.
  - Both prefetch the first jobs of a backlog before its time begins, which favours them slightly. So may a
    fermata worker that runs ahead.
  - BullMQ keeps its finished jobs, as fermata does. Celery and Dramatiq keep none.
  - Replicated BullMQ has the durability of three nodes. Its Redis has two replicas, all with "appendfsync
    always", and "WAIT 1 0" and "WAITAOF 1 1 0" are pipelined behind each add. Without the WAIT, WAITAOF often
    stalls for up to a second.
  - limits and rate-limiter-flexible use a fixed window. sorted-set is redis-semaphore's method in redis-py.

Needs Linux, redis-server 7.2 or later, node, npm, and Python 3.11 or later with venv. Builds
clients/typescript, and installs the pinned peers in scripts/bench/node/node_modules and target/bench/python.

Environment:
  FERMATA_NODE_CLIENT    a built Node.js client for NEW (default: clients/typescript)
  FERMATA_PYTHON_CLIENT  the directory that contains fermata_client for NEW (default: clients/python/src)
  TMPDIR                 where the servers store their data. On a tmpfs, a sync costs nothing.
"""


def executable(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"got '{text}', expected an executable file")
    return Path(text).resolve()


def row_names(word: str) -> list[str]:
    if not (names := matching(word)):
        raise argparse.ArgumentTypeError(f"unknown row '{word}', expected one of: {' '.join(ROWS)}")
    return names


def redis_version() -> tuple[int, ...]:
    banner = subprocess.run(["redis-server", "--version"], capture_output=True, text=True, check=False).stdout
    version = re.search(r"v=(\d+)\.(\d+)", banner)
    return tuple(map(int, version.groups())) if version else ()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "scripts/bench/everyday",
        description=DESCRIPTION,
        epilog=METHOD,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("old", metavar="OLD", type=executable, help="the binary of 0.8.0")
    add("new", metavar="NEW", type=executable, help="the binary to compare with it")
    add("rows", metavar="ROW", type=row_names, nargs="*", default=[], help="default: all")
    add("--rounds", type=int, choices=range(1, 41), default=5, metavar="1..40", help="default: 5")
    add("--nodes", type=int, choices=(1, 3), help="measure only this cluster size (default: both)")
    add("--no-peers", action="store_true", help="compare only with OLD")
    add("--no-old", action="store_true", help="compare only with the peers, and do not run OLD")
    options = parser.parse_intermixed_args()
    options.rows = list(dict.fromkeys(name for names in options.rows for name in names) or ROWS)
    options.nodes = [options.nodes] if options.nodes else [3, 1]
    for variable in ("FERMATA_NODE_CLIENT", "FERMATA_PYTHON_CLIENT"):
        if (value := os.environ.get(variable)) and not os.path.isdir(value):
            parser.error(f"{variable}: got '{value}', expected a directory")
    for program in ("node", "npm", *([] if options.no_peers else ["redis-server"])):
        if not shutil.which(program):
            parser.error(f"{program} is missing")
    if not options.no_peers and redis_version() < REDIS_VERSION_MIN:
        parser.error(
            f"{shutil.which('redis-server')} is older than 7.2 and has no WAITAOF;"
            " put a newer redis-server on the PATH, or pass --no-peers"
        )
    return options
