"""Python workers with `processes=True`. Other modules run their scenarios in this mode too."""

import json
import signal
import subprocess

import pytest

from harness.handlers import Event, is_alive
from harness.scenario import Case
from harness.wait import TIMEOUT_S, wait_for


@pytest.fixture
def case(cluster, installed):
    case = Case("processes", installed.driver_command("processes"), cluster)
    with case.cleanup:
        yield case


def test_children_are_reused_and_end_with_their_worker(case):
    event = Event(case)
    worker = event.worker(max_jobs=2)
    for job in [event.submit({"sleep_s": 0.02}) for _ in range(20)]:
        assert event.wait_for(job)["code"] == 0
    pids = {note["pid"] for note in worker.find("begin")}
    assert len(pids) <= 2 and worker.process.pid not in pids
    worker.process.terminate()
    assert worker.exit_code() == 0 and not any(map(is_alive, pids))


def test_no_descendant_outlives_a_killed_worker(case):
    event = Event(case)
    worker = event.worker()
    jobs = [event.submit({"crash": "spin"}), event.submit({"child": "orphan"})]
    pids = [worker.wait_for("begin", job)["pid"] for job in jobs]
    pids.append(worker.wait_for("child", jobs[1])["pid"])
    worker.process.kill()
    wait_for(lambda: not any(map(is_alive, pids)), "the end of the descendants")


def test_signal_to_a_child_leaves_its_job_to_the_drain(case):
    event = Event(case)
    worker = event.worker()
    job = event.running(worker)
    subprocess.run(["kill", str(worker.wait_for("begin", job)["pid"])], check=True)
    worker.process.send_signal(signal.SIGTERM)
    event.release()
    assert worker.exit_code() == 0 and case.cluster.job(job)["result"] == "succeeded"


def test_report_before_a_crash_counts(case):
    quota = case.quota(tokens=1000)
    event = Event(case, retries=3, quota=quota)
    event.worker()
    report = {"retry": False, "cost": {"tokens": 90}}
    job = event.submit({"report": report, "crash": "segfault"}, cost={"tokens": 500})
    job = event.wait_for(job)
    assert (job["attempt"], job["code"]) == (1, 128 + signal.SIGSEGV)
    assert case.cluster.used(quota)["tokens"] == 90


APPLICATION = """
import atexit, contextvars, json, multiprocessing, socket, sys
from fermata_client import Fermata

listener = socket.create_server(("127.0.0.1", 0))
shared = socket.create_connection(listener.getsockname())
setting = contextvars.ContextVar("setting")
setting.set("inherited")
atexit.register(print, json.dumps("atexit"))
print(json.dumps("loaded"))

def main(event):
    def handler(job):
        with multiprocessing.Pool(2) as pool:
            print(json.dumps([event == job.event, setting.get(), pool.map(abs, [-1, -2])]))
        print(json.dumps(shared.recv(1) == b""))

    fermata = Fermata()
    worker = fermata.worker({event: handler}, processes=True, max_jobs=3)
    print(json.dumps(worker.run_until(lambda: fermata.submit(event)).result))
    shared.sendall(b"x")
    print(json.dumps(listener.accept()[0].recv(1).decode()))

main(sys.argv[1])
"""


def test_child_has_the_application_but_not_its_connections_or_hooks(case, installed):
    command = [installed.python, "-W", "error", "-c", APPLICATION, Event(case).id]
    ran = subprocess.run(
        command, env=case.cluster.env(), capture_output=True, text=True, timeout=TIMEOUT_S
    )
    lines = ["loaded", [True, "inherited", [1, 2]], True, "succeeded", "x", "atexit"]
    assert list(map(json.loads, ran.stdout.splitlines())) == lines, ran.stderr


IMPORTED = """
import json, logging, logging.handlers, queue, signal, sys
from concurrent.futures import ThreadPoolExecutor
import sqlalchemy
from fermata_client import Fermata

pool = ThreadPoolExecutor(1)
pool.submit(int).result()
records = queue.Queue()
logging.getLogger("app").addHandler(logging.handlers.QueueHandler(records))
logging.handlers.QueueListener(records, logging.StreamHandler(sys.stdout)).start()
engine = sqlalchemy.create_engine("sqlite:///" + sys.argv[2])
engine.dialect.name = "one with sockets"
engine.connect().close()

def handler(job):
    if job.params["first"]:
        signal.alarm(600)
    else:
        seen = [pool.submit(abs, -1).result(), engine.pool.checkedin(), signal.alarm(0)]
        logging.getLogger("app").error(json.dumps(seen))

fermata = Fermata()
fermata.submit(sys.argv[1], params={"first": True})
worker = fermata.worker({sys.argv[1]: handler}, processes=True, max_jobs=1)
worker.run_until(lambda: fermata.submit(sys.argv[1], params={"first": False}))
"""


def test_pools_and_log_queues_from_import_time_work_in_a_child(case, installed, tmp_path):
    command = [installed.python, "-c", IMPORTED, Event(case).id, tmp_path / "db"]
    ran = subprocess.run(
        command, env=case.cluster.env(), capture_output=True, text=True, timeout=TIMEOUT_S
    )
    assert ran.stdout == "[1, 0, 0]\n", ran.stderr
