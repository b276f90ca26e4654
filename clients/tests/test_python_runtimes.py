"""The Python client works under gevent and eventlet, with a few of the shared scenarios."""

import signal
import socket
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest

import test_caller_failures
import test_cluster_failures
import test_operations
from harness.driver import client_environment
from harness.server import Server
from harness.wait import TIMEOUT_S

PATCHES = {
    "gevent": "import gevent.monkey; gevent.monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
}


@pytest.fixture(scope="module")
def commands(installed):
    """Replaces the kinds of driver for the scenarios of this module."""
    driver = str(installed.directory / "green_driver.py")
    return {library: [str(installed.python), "-Wignore", driver, library] for library in PATCHES}


test_permits_takes_and_charges = test_operations.test_define_permit_take_and_charge
test_blocked_hub = test_caller_failures.test_lease_is_renewed_while_the_event_loop_is_blocked
test_normal_exit = test_caller_failures.test_normal_exit_releases_the_permit
test_fork = test_caller_failures.test_forked_child_does_not_release_the_parents_permit


def test_killed_leader(each, cluster):
    test_cluster_failures.test_permits_and_waiters_survive_the_leader(each, cluster, signal.SIGKILL)


GREENLETS = """
import asyncio, logging, sys, threading, time
from fermata_client import Fermata
library = sys.modules.get("gevent") or sys.modules["eventlet"]
quota = Fermata().quota(sys.argv[1])
def wait_for(condition):
    while not condition():
        time.sleep(0.02)

# Waiters block only their greenlets, and a timeout of the library ends a wait.
permit, loops = quota.acquire(), []
work = quota(lambda: loops.append(asyncio._get_running_loop()))
for _ in range(5):
    library.spawn(work)
with library.Timeout(0.1, False):
    quota.acquire()
wait_for(lambda: quota.get()["usage"]["queued"] == 5)
permit.release()
wait_for(lambda: len(loops) == 5)
assert loops == [None] * 5, loops

# Log handlers run in the application's thread.
threads, handler = [], logging.Handler()
handler.emit = lambda _: threads.append(threading.get_native_id())
logging.getLogger("fermata_client").addHandler(handler)
Fermata().quota(quota.name, max=2).get()
wait_for(lambda: threads)
assert threads == [threading.get_native_id()]

# A greenlet reads a response that its caller neglects, which frees the permit.
client = quota.http_client()
response = client.send(client.build_request("GET", sys.argv[2]), stream=True)
wait_for(lambda: quota.get()["usage"]["running"] == 0)
assert response.read() == b"late"
"""


def respond_slowly(exchange):
    """The body is late, so that its reader has to wait on the socket."""
    exchange.send_response(200)
    exchange.send_header("content-length", "4")
    exchange.end_headers()
    exchange.wfile.flush()
    time.sleep(3)
    exchange.wfile.write(b"late")


def test_greenlets_with_patching_before_or_after_the_import(cluster, installed):
    env = client_environment(cluster.env("submitter"))
    # A host name needs the resolver.
    env["FERMATA_URL"] = cluster.leader().url.replace("127.0.0.1", "localhost")

    def run(prelude):
        name = uuid.uuid4().hex
        cluster.api("PUT", f"/v1/quotas/{name}", {"max": 1})
        command = [installed.python, "-W", "ignore", "-c", prelude + GREENLETS, name, vendor.url]
        result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert result.returncode == 0, f"{prelude}\n{result.stderr}"

    use = "import fermata_client, sys; fermata_client.Fermata().quota(sys.argv[1]).get()"
    earlier = ["", "import fermata_client", use]
    preludes = [f"{before}\n{patch}" for patch in PATCHES.values() for before in earlier]
    with closing(Server(respond_slowly)) as vendor, ThreadPoolExecutor(len(preludes)) as threads:
        list(threads.map(run, preludes))


NESTED_GREENLETS = """
import contextlib, sys, gevent.event, gevent.pool
from fermata_client import Fermata, QuotaTimeout
quota = Fermata().quota(sys.argv[1])
ask = quota(lambda _=None: True)
entered = gevent.event.Event()

def unrelated():
    entered.wait()
    with contextlib.suppress(QuotaTimeout), quota.permit(timeout=0):
        raise AssertionError("a greenlet from before the block borrowed its slot")

earlier = gevent.spawn(unrelated)
with quota.permit():
    entered.set()
    earlier.get()
    assert all(each.get() for each in [gevent.spawn(ask) for _ in range(3)])
    assert all(gevent.pool.Pool(2).imap(ask, range(3)))
    # Its spawner has ended by the time it runs.
    assert gevent.spawn(gevent.spawn, ask).get().get()
"""


def test_greenlets_spawned_in_a_block_borrow_its_slot(cluster, installed):
    name = uuid.uuid4().hex
    cluster.api("PUT", f"/v1/quotas/{name}", {"max": 1})
    env = client_environment(cluster.env("submitter"))
    command = [installed.python, "-c", PATCHES["gevent"] + NESTED_GREENLETS, name]
    result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert result.returncode == 0, result.stderr


# gunicorn imports its configuration before it patches.
@pytest.mark.parametrize("flags", [[], ["-c", "python:fermata_client"]], ids=["patch", "import"])
def test_django_queries_its_database_under_gunicorn_with_gevent(cluster, installed, flags):
    name = uuid.uuid4().hex
    cluster.api("PUT", f"/v1/quotas/{name}", {"max": 1})
    env = client_environment({**cluster.env("submitter"), "QUOTA": name})
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        command = [installed.python, "-m", "gunicorn", "-k", "gevent", "-b", f"fd://{fd}", *flags]
        command += ["--no-control-socket", "django_app"]
        server = subprocess.Popen(command, env=env, cwd=installed.directory, pass_fds=[fd])

        def get(view):
            return httpx.get(f"{url}/{view}", timeout=TIMEOUT_S, trust_env=False).text

        try:
            assert [get(view) for view in ("take", "query", "permit")] == ["True", "42", "42"]
            holder = {"id": name, "quota": name, "executor": "caller", "lease_s": 600}
            cluster.api("POST", "/v1/jobs", {**holder, "confirm": True})
            waiter = threads.submit(get, "permit")
            cluster.wait_for_usage(name, running=1, queued=1)
            assert get("query") == "42"
            cluster.api("POST", f"/v1/jobs/{name}/completed", {"attempt": 1, "code": 0})
            assert waiter.result() == "42"
        finally:
            server.send_signal(signal.SIGQUIT)
            server.wait(TIMEOUT_S)
