"""What only Python can get wrong: threads at exit, forks, pickling, and a large gather."""

import subprocess
import uuid

import pytest

from harness.driver import client_environment
from harness.scenario import Case
from harness.wait import TIMEOUT_S, wait_for

PRELUDE = """
import asyncio, os, sys, threading, time, warnings
from fermata_client import *
warnings.filterwarnings("ignore", ".*fork")
name = sys.argv[1]
def wait_for_queue(quota, length):
    while quota.get()["usage"]["queued"] != length:
        time.sleep(0.02)
"""


@pytest.fixture
def run(cluster, installed):
    """Runs a program with a new quota. It must print nothing, and leave nothing behind."""

    def run(program, **definition):
        name = uuid.uuid4().hex
        cluster.api("PUT", f"/v1/quotas/{name}", definition)
        env = client_environment(cluster.env("submitter"))
        # A host name needs the resolver, which asyncio runs in an executor.
        env["FERMATA_URL"] = cluster.leader().url.replace("127.0.0.1", "localhost")
        command = [installed.python, "-c", PRELUDE + program, name]
        result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert (result.returncode, result.stdout + result.stderr) == (0, "")
        usage = cluster.usage(name)
        assert (usage["running"], usage["queued"]) == (0, 0)
        return name

    return run


def test_thread_that_outlives_the_main_thread_gets_a_permit(cluster, run):
    program = """
first = Fermata().quota(name)
first.get()
def work():
    threading.main_thread().join()
    with Fermata().quota(name).permit():
        pass
threading.Thread(target=work).start()
"""
    assert len(cluster.jobs(run(program), "complete")) == 1


def test_fork_and_exit_among_waiting_daemon_threads(cluster, run):
    program = """
quota = Fermata().quota(name)
permit = quota.acquire(lease=600)
for _ in range(3):
    threading.Thread(target=lambda: quota.acquire(lease=600), daemon=True).start()
wait_for_queue(quota, 3)
if not os.fork():
    assert permit.lost and quota.get()["usage"]["queued"] == 3
    permit.release()
    sys.exit()
assert os.wait()[1] == 0
usage = quota.get()["usage"]
assert (usage["running"], usage["queued"], permit.lost) == (1, 3, False)
"""
    run(program, max=1)


def test_gather_beyond_the_queue_respects_the_limit(cluster, run):
    program = """
running = 0
@AsyncFermata().quota(name)
async def work():
    global running
    running += 1
    assert running <= 10
    await asyncio.sleep(0.01)
    running -= 1
async def main():
    await asyncio.gather(*(work() for _ in range(150)))
asyncio.run(main())
"""
    name = run(program, max=10, queue=100, rates=[{"count": 1000, "per_seconds": 3600}])
    assert cluster.used(name) == {"requests": 150}


def test_take_without_room_to_wait_raises_queue_full(run):
    program = """
quota = Fermata().quota(name)
quota.take()
other = Fermata().quota(name)
threading.Thread(target=lambda: other.acquire(lease=600), daemon=True).start()
wait_for_queue(quota, 1)
try:
    quota.take()
    sys.exit("granted")
except QueueFull as error:
    assert error.retry_after > 3000
"""
    run(program, queue=1, rates=[{"count": 1, "per_seconds": 3600}])


def test_permit_that_times_out_has_the_cause_and_delay(run):
    program = """
quota = Fermata().quota(name)
quota.take()
try:
    quota.acquire(timeout=1)
    sys.exit("granted")
except QuotaTimeout as error:
    assert f"quota '{name}'" in str(error) and "rate_limited" in str(error), error
    assert error.retry_after > 3000
"""
    run(program, rates=[{"count": 1, "per_seconds": 3600}])


def test_sigterm_recipe_stops_a_waiting_thread_pool(run):
    program = """
import signal
from concurrent.futures import ThreadPoolExecutor
signal.signal(signal.SIGTERM, signal.default_int_handler)
fermata = Fermata()
quota = fermata.quota(name)
quota.take()
def stop():
    wait_for_queue(quota, 2)
    os.kill(os.getpid(), signal.SIGTERM)
threading.Thread(target=stop).start()
try:
    with ThreadPoolExecutor(2) as pool, fermata:
        list(pool.map(quota(print), range(9)))
    sys.exit("not interrupted")
except KeyboardInterrupt:
    pass
"""
    run(program, rates=[{"count": 1, "per_seconds": 3600}])


def test_declared_quota_is_created_and_used_by_other_processes(cluster, installed):
    name = uuid.uuid4().hex
    command = [installed.python, installed.directory / "process_pools.py", name]
    subprocess.run(command, env=client_environment(cluster.env()), timeout=TIMEOUT_S, check=True)
    assert cluster.used(name) == {"requests": 6}


def test_long_waits_log_the_clusters_explanation(run):
    program = """
import logging, queue
from fermata_client._cluster import long_waits as _long_waits
_long_waits.WARN_AFTER_S = 0
_long_waits.WARN_INTERVAL_S = 0
messages, handler = queue.Queue(), logging.Handler()
handler.emit = lambda record: messages.put(record.getMessage())
logging.getLogger("fermata_client").addHandler(handler)
def explain(operation, expected):
    with Fermata() as fermata:
        wait = getattr(fermata.quota(name), operation)
        threading.excepthook = lambda _: None
        threading.Thread(target=wait).start()
        while expected not in (message := messages.get()):
            assert "cannot explain" not in message, message
        assert name in message
permit = Fermata().quota(name).acquire()
explain("acquire", f"no slot is free (1 of 1 in use, held by {permit.id})")
explain("take", "has used its 1 request per 3600 s")
"""
    run(program, max=1, rates=[{"count": 1, "per_seconds": 3600}])


def test_fail_open_work_outlives_a_partition_and_its_lease(cluster, installed):
    case = Case("sync", installed.driver_command("sync"), cluster)
    with case.cleanup:
        (driver, relay), quota = case.relayed_driver(fail_open=True), case.quota(max=1)
        id = driver.call("permit", quota=quota, lease_s=3)["id"]
        with relay.partitioned():
            cluster.wait_for_usage(quota, running=0)
            assert driver.call("lost") == {"lost": False}
        wait_for(lambda: "expired during an outage" in driver.log(), "the next renewal")
        assert driver.call("lost") == {"lost": False}
        driver.call("leave")
        assert cluster.job(id)["reason"] == "lease_expired"
