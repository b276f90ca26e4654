"""Measures how fast one worker drains a backlog of empty jobs, for scripts/bench/all.

Fills the queue, starts the worker as a process, and watches the queue's length. Prints the result as JSON,
with the worker's resident memory after each tenth of the backlog. It leaves its data behind, so use a
scratch server. To see whether a worker's memory grows:

    drain.py python URL --clients 100 --jobs 1000000 --seconds 3600
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
NAME = "drain"
PARAMS = {"text": "x" * 189}
BATCH_JOBS = 1000
SAMPLE_S = 0.1
# Each outlasts a default measurement.
FERMATA_JOBS = {"python": 60_000, "processes": 60_000, "computing": 2_000, "node": 80_000}
JOBS = FERMATA_JOBS | {"bullmq": 60_000, "dramatiq": 40_000, "celery": 5_000}
QUEUE_KEYS = {"bullmq": f"bull:{NAME}:wait", "celery": "celery", "dramatiq": "dramatiq:default"}


def request(url: str, method: str = "GET", body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    sent = urllib.request.Request(url, data, {"content-type": "application/json"}, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sent) as response:
        return json.load(response)


def define_event(url: str, queued_max: int) -> None:
    request(f"{url}/v1/events/{NAME}", "PUT", {"limits": [{"type": "queue", "amount": queued_max}]})
    # The workers have handlers for these too, and warn if they are missing.
    for event in ("barrier", "spawn", "summary"):
        request(f"{url}/v1/events/{event}", "PUT", {})


def submit_batches(url: str, jobs: Sequence[tuple[str, object]]) -> None:
    """Each job is an event and its params."""
    for sent in range(0, len(jobs), BATCH_JOBS):
        bodies = [{"event": event, "params": params} for event, params in jobs[sent : sent + BATCH_JOBS]]
        request(f"{url}/v1/batch", "POST", {"requests": [{"path": "/v1/jobs", "body": body} for body in bodies]})


def fill_fermata(url: str, jobs: int) -> Callable[[], int]:
    define_event(url, jobs)
    submit_batches(url, [(NAME, PARAMS)] * jobs)
    return lambda: int(request(f"{url}/v1/events/{NAME}?status=true")["queued"])


def fill_redis(system: str, url: str, jobs: int) -> Callable[[], int]:
    import redis

    if system == "bullmq":
        subprocess.run([*node("bullmq-fill", url, jobs), json.dumps(PARAMS)], check=True)
    else:
        import drain_workers

        for _ in range(jobs):
            drain_workers.submit(PARAMS)
    store: Any = redis.Redis.from_url(url)
    return lambda: int(store.llen(QUEUE_KEYS[system]))


def node(role: str, url: str, count: int) -> list[str]:
    return ["node", str(HERE.parent / "node/drain-workers.js"), role, url, str(count)]


def worker_command(system: str, url: str, clients: int) -> list[str]:
    if system in ("node", "bullmq"):
        return node(system, url, clients)
    arguments = {
        "celery": f"celery --app drain_workers --quiet worker --concurrency {clients}"
        " --without-gossip --without-mingle --without-heartbeat",
        "dramatiq": f"dramatiq drain_workers --processes 1 --threads {clients}",
    }
    # By default, Dramatiq prefetches two jobs a thread, and then sleeps for up to a second while the threads idle.
    tuning = ["env", f"dramatiq_queue_prefetch={10 * clients}", "dramatiq_worker_timeout=10"]
    command = [sys.executable, "-m", *arguments.get(system, f"drain_workers {clients}").split()]
    return tuning + command if system == "dramatiq" else command


def resident_mib(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20


def watch(backlog: Callable[[], int], jobs: int, pid: int, options: argparse.Namespace) -> dict[str, Any]:
    """The rate leaves out the warm-up, which begins with the first job, and the moment the queue runs empty."""
    samples: list[tuple[float, int]] = []
    memory: list[int] = []
    while not samples or samples[-1][0] < samples[0][0] + options.warm_up + options.seconds:
        time.sleep(SAMPLE_S)
        left = backlog()
        if (jobs - left) * 10 >= jobs * (len(memory) + 1):
            memory.append(resident_mib(pid))
        if not left:
            break
        if left < jobs:
            samples.append((time.monotonic(), left))
    measured = [sample for sample in samples if sample[0] >= samples[0][0] + options.warm_up]
    if len(measured) < 2:
        sys.exit("the backlog ran out during the warm-up; raise --jobs")
    (began, before), (ended, after) = measured[0], measured[-1]
    rate = (before - after) / (ended - began)
    return {"per_second": rate, "succeeded": before - after, "errors": 0, "resident_mib": memory}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("system", choices=JOBS, help=f"fermata's are {', '.join(FERMATA_JOBS)}")
    parser.add_argument("url", help="of fermata's leader, or of Redis")
    parser.add_argument("--clients", type=int, default=10, help="jobs at once (default 10)")
    parser.add_argument("--jobs", type=int, help="the size of the backlog")
    parser.add_argument("--warm-up", type=float, default=2, help="seconds before the measurement")
    parser.add_argument("--seconds", type=float, default=3, help="the longest measurement")
    options = parser.parse_args()
    system, url, jobs = options.system, options.url, options.jobs or JOBS[options.system]
    os.environ.update(DRAIN_SYSTEM=system, DRAIN_URL=url)
    backlog = fill_fermata(url, jobs) if system in FERMATA_JOBS else fill_redis(system, url, jobs)
    if backlog() != jobs:
        sys.exit(f"only {backlog()} of {jobs} jobs were queued")
    command = worker_command(system, url, options.clients)
    with subprocess.Popen(command, cwd=HERE, stdout=sys.stderr, start_new_session=True) as worker:
        try:
            print(json.dumps(watch(backlog, jobs, worker.pid, options)))
        finally:
            os.killpg(worker.pid, signal.SIGKILL)


if __name__ == "__main__":
    # Unwinds, so that the worker is not left behind.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main()
