"""A worker beside real packages that wrap threads or use the context, and on a real terminal."""

import importlib.util
import os
import select
import subprocess
import sys
import termios

import pytest
from test_task_runs import no_declarations, run  # noqa: F401

from fermata_client import Fermata

PRELUDE = f"""
import sys
sys.path[:] = {sys.path!r}
import conftest
node = conftest.Node()
conftest.Connections.exchange, conftest.Direct._connect = node.exchange, lambda *_: None
fermata = conftest.Fermata("http://127.0.0.1:0")
"""

THREADS = """
import threading
from concurrent.futures import ThreadPoolExecutor
import sentry_sdk
from opentelemetry import trace
from opentelemetry.instrumentation.threading import ThreadingInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from fermata_client._context.propagation import install
from test_values import completion_of

events, seen = [], []
# Returning None drops the event, so nothing is sent.
options = {"auto_enabling_integrations": False, "before_send": lambda event, _: events.append(event)}
steps = {
    "sentry": lambda: sentry_sdk.init("http://key@127.0.0.1:0/1", **options),
    "otel": ThreadingInstrumentor().instrument,
    "fermata": install,
}
for name in sys.argv[1:]:
    steps[name]()
sentry_sdk.set_tag("application", "shop")

def look():
    sentry_sdk.capture_message("hello")
    span = getattr(trace.get_current_span(), "name", None)
    seen.append((fermata.current_job().id, span, events.pop().get("tags") if events else None))

class Subclass(threading.Thread):
    def run(self):
        super().run()

def handler(job):
    sentry_sdk.set_tag("job", job.id)
    with TracerProvider().get_tracer("test").start_as_current_span("work"), ThreadPoolExecutor() as pool:
        for thread in (threading.Thread(target=look), Subclass(target=look), threading.Timer(0, look)):
            thread.start()
            thread.join()
        pool.submit(look).result()

assert completion_of(node, handler) == {"code": 0}
jobs, spans, tags = zip(*seen)
assert jobs == ("1",) * 4, seen
# Together, they bypass each other's wrappers, with or without ours.
assert "sentry" in sys.argv or spans == ("work",) * 4, seen
assert "otel" in sys.argv or tags == ({"application": "shop", "job": "1"},) * 4, seen
"""


@pytest.mark.parametrize(
    "order", ["sentry fermata", "fermata sentry", "otel fermata", "fermata otel", "sentry otel fermata"]
)
def test_threads_have_their_job_their_span_and_their_sentry_scope(order):
    pytest.importorskip("sentry_sdk")
    pytest.importorskip("opentelemetry.instrumentation.threading")
    subprocess.run([sys.executable, "-c", PRELUDE + THREADS, *order.split()], check=True, timeout=60)


def test_jobs_do_not_share_the_session_of_flasks_context(node):
    flask, extension = pytest.importorskip("flask"), pytest.importorskip("flask_sqlalchemy")
    fermata, app, sessions = Fermata(), flask.Flask(__name__), []
    app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite://"
    db = extension.SQLAlchemy(app)

    @fermata.task(name="a")
    def query():
        is_inherited = flask.has_app_context()
        with app.app_context():
            sessions.append(db.session())
        return is_inherited

    with app.app_context():
        assert [it["value"] for it in run(node, fermata, 2)] == [False, False]
    assert sessions[0] is not sessions[1]


ASYNC_TASKS = """
import asyncio
from fermata_client._worker.protocol import worker_loop
from test_task_runs import run

worker_loop.declare_tasks = lambda *_: asyncio.sleep(0)

@fermata.task(name="a")
async def call():
    with fermata.quota("q").permit():
        await asyncio.sleep(0.01)
    return id(asyncio.get_running_loop())

assert len({result["value"] for result in run(node, fermata, 3)}) == 1
"""


@pytest.mark.parametrize("patch", ["gevent.monkey.patch_all", "eventlet.monkey_patch"])
def test_async_tasks_share_a_loop_under_monkey_patching(patch):
    module = patch.rpartition(".")[0]
    if not importlib.util.find_spec(patch.partition(".")[0]):
        pytest.skip(f"needs {module}")
    command = [sys.executable, "-Wignore", "-c", f"import {module}; {patch}(){PRELUDE}{ASYNC_TASKS}"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (0, "")


HANGUP = """
import os, signal
from test_next_jobs import offer, reported, serve
from test_values import work

def on_poll(poll):
    if poll["draining"]:
        open(sys.argv[2], "w").close()

def handler(job):
    print("begun", flush=True)
    conftest.wait_for(lambda: os.path.exists(sys.argv[2]))
    # A child process learns of the signal a moment after its worker.
    conftest.wait_for(lambda: os.path.samestat(os.fstat(1), os.stat(os.devnull)))
    print("done", flush=True)

signal.signal(signal.SIGHUP, signal.SIG_DFL)
serve(node, [offer("1")], on_poll)
work(sys.argv[1], handler)
assert reported(node, "completed")[0]["code"] == 0
"""


@pytest.mark.parametrize("kind", ["threads", "asyncio", "processes"])
def test_closed_terminal_drains_the_worker(kind, tmp_path):
    ours, theirs = os.openpty()
    take_terminal = f"import fcntl; fcntl.ioctl(1, {termios.TIOCSCTTY}, 0)"
    command = [sys.executable, "-c", take_terminal + PRELUDE + HANGUP, kind, tmp_path / "draining"]
    with subprocess.Popen(command, stdout=theirs, stderr=theirs, start_new_session=True) as worker:
        try:
            os.close(theirs)
            with open(ours, "rb", buffering=0) as terminal:
                while select.select([terminal], [], [], 60)[0] and b"begun" not in terminal.readline():
                    pass
            assert worker.wait(60) == 0
        finally:
            worker.kill()
