"""A prefork pool with a Redis broker runs the recipe of docs/python.md."""

import os
import shutil
import signal
import subprocess
import threading
import time
from contextlib import ExitStack, closing, suppress

from harness.driver import client_environment
from harness.page import Page
from harness.server import Exchange, Server
from harness.wait import TIMEOUT_S, wait_for

PAGE = Page("python.md")
PROCESSES, TASKS = 6, 24
RUNNING_MAX, RATE, WINDOW_S = 2, 8, 2


class Crm:
    """Records when requests arrive, and how many overlap."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.arrivals: list[tuple[float, str]] = []
        self.running = self.peak = 0
        self.may_finish = threading.Event()

    def serve(self, exchange: Exchange) -> None:
        with self.lock:
            self.arrivals.append((time.monotonic(), exchange.path))
            self.running += 1
            self.peak = max(self.peak, self.running)
        self.may_finish.wait(TIMEOUT_S)
        time.sleep(0.05)
        with self.lock:
            self.running -= 1
        exchange.respond(200, {})


def start(cleanup: ExitStack, command, **options) -> None:
    process = cleanup.enter_context(subprocess.Popen(command, start_new_session=True, **options))

    @cleanup.callback
    def kill_group():
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def test_celery_pool_never_exceeds_its_limit(cluster, installed, tmp_path_factory):
    assert shutil.which("redis-server"), "this test needs redis-server"
    directory, crm = tmp_path_factory.mktemp("celery"), Crm()
    # Other examples use the name "crm" too.
    recipe = PAGE.files["tasks.py"]
    (directory / "tasks.py").write_text(recipe.replace('quota("crm")', 'quota("celery")'))
    rate = {"count": RATE, "per_seconds": WINDOW_S}
    cluster.api("PUT", "/v1/quotas/celery", {"max": RUNNING_MAX, "rates": [rate]})

    with ExitStack() as cleanup:
        server = cleanup.enter_context(closing(Server(crm.serve)))
        redis = ["redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", ""]
        start(cleanup, redis, cwd=directory)
        wait_for((directory / "redis.sock").exists, "Redis")
        broker = f"redis+socket://{directory}/redis.sock"
        variables = {**cluster.env("submitter"), "CELERY_BROKER_URL": broker, "CRM_URL": server.url}
        options = {"cwd": directory, "env": client_environment(variables)}
        _define, celery = PAGE.commands["Limit Celery tasks"]
        worker = f"-m {celery} --pool prefork --concurrency {PROCESSES}"
        # Processes are replaced while others hold permits.
        worker += " --max-tasks-per-child 3 --without-mingle --without-gossip"
        start(cleanup, [installed.python, *worker.split()], **options)
        send = f"import tasks\nfor account in range({TASKS}): tasks.sync_account.delay(account)"
        subprocess.run([installed.python, "-c", send], check=True, timeout=TIMEOUT_S, **options)

        # Every process wants to call the CRM, and only the quota holds them back.
        cluster.wait_for_usage("celery", running=RUNNING_MAX, queued=PROCESSES - RUNNING_MAX)
        wait_for(lambda: crm.running >= RUNNING_MAX, "the first requests")
        crm.may_finish.set()
        wait_for(lambda: len(crm.arrivals) >= TASKS, "all tasks")
        cluster.wait_for_usage("celery", running=0, queued=0)

    times, paths = zip(*crm.arrivals, strict=True)
    assert sorted(paths) == sorted(f"/accounts/{account}/sync" for account in range(TASKS))
    assert crm.peak == RUNNING_MAX
    # Requests whose permits started in the window before may arrive late.
    busiest = max(sum(first <= at < first + WINDOW_S for at in times) for first in times)
    assert busiest <= RATE + RUNNING_MAX
    assert len(cluster.jobs("celery", "complete")) == TASKS
