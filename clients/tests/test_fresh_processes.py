"""Each job process of a Python worker imports the application itself."""

import os
import secrets
import signal
import subprocess
from contextlib import ExitStack

import pytest

from harness.driver import client_environment
from harness.handlers import is_alive
from harness.wait import TIMEOUT_S, wait_for

PRELUDE = """
import atexit, asyncio, json, multiprocessing, os, signal, subprocess, sys, threading, time
from pathlib import Path
from fermata_client import Fermata, JobStopped

fermata, NAME = Fermata(), os.environ["NAME"]

def note(file, text=""):
    with open(file, "a") as lines:
        lines.write(f"{text}\\n")

def wait_for(file):
    while not os.path.exists(file):
        time.sleep(0.01)
"""
GUARD = 'if __name__ == "__main__":'


class App:
    """An application in a directory of its own, with one event."""

    def __init__(self, python, cluster, directory, cleanup):
        self.python, self.cluster, self.directory, self.cleanup = (
            python,
            cluster,
            directory,
            cleanup,
        )
        self.name = secrets.token_hex(6)
        cluster.api("PUT", f"/v1/events/{self.name}", {})

    def write(self, code, file="app.py"):
        path = self.directory / file
        path.parent.mkdir(exist_ok=True)
        path.write_text(PRELUDE + code)

    def start(self, *arguments, prefix=(), **variables):
        """Runs the interpreter, or `fermata-worker` if the first argument names a client."""
        is_command = arguments and ":" in arguments[0]
        program = self.python.with_name("fermata-worker") if is_command else self.python
        with open(self.directory / "log", "a") as log:
            process = subprocess.Popen(
                [*prefix, program, *(arguments or ["app.py"])],
                cwd=self.directory,
                env=client_environment(self.cluster.env("admin") | {"NAME": self.name} | variables),
                stdout=log,
                stderr=log,
            )
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

    def log(self):
        return (self.directory / "log").read_text()

    def notes(self, file):
        path = self.directory / file
        return path.read_text().splitlines() if path.exists() else []

    def submit(self, **params):
        return self.cluster.api("POST", "/v1/jobs", {"event": self.name, "params": params})["id"]

    def ended(self, id):
        return wait_for(lambda: (job := self.cluster.job(id)).get("result") and job, "a job's end")

    def value(self, **params):
        job = self.ended(self.submit(**params))
        assert job["result"] == "succeeded", (job, self.log())
        return job.get("value")

    def drain(self, worker):
        worker.terminate()
        assert worker.wait(TIMEOUT_S) == 0, self.log()


@pytest.fixture
def app(installed, cluster, tmp_path):
    with ExitStack() as cleanup:
        app = App(installed.python, cluster, tmp_path, cleanup)
        yield app
        # pytest shows it after a failure.
        print(app.log())


def test_pools_files_and_exporters_from_the_import_are_each_childs_own(app):
    (app.directory / "records").write_text("".join(f"{it}\n" for it in range(10_000)))
    app.write(f"""
from concurrent.futures import ProcessPoolExecutor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

pool, records, rows = ProcessPoolExecutor(1), open("records"), open("rows", "a")
if multiprocessing.get_start_method() == "fork":
    pool.submit(int).result()
provider = TracerProvider()
exporter = ConsoleSpanExporter(out=open("spans", "a"), formatter=lambda span: span.name + "\\n")
provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=10**6))

@fermata.task(name=NAME)
def work(n: int):
    with provider.get_tracer("").start_as_current_span(str(n)):
        rows.write(f"{{n}}\\n")
        records.seek(len("".join(f"{{it}}\\n" for it in range(n))))
        time.sleep(0.02)
        return pool.submit(abs, -n).result(), int(records.readline())

{GUARD}
    fermata.worker(processes=True, max_jobs=3).run()
""")
    numbers = range(0, 9_600, 800)
    jobs = [app.submit(n=n) for n in numbers]
    worker = app.start()
    assert [app.ended(job).get("value") for job in jobs] == [[n, n] for n in numbers]
    app.drain(worker)
    for file in ("rows", "spans"):
        assert sorted(map(int, app.notes(file))) == list(numbers)


def test_job_has_the_main_thread_and_its_process_exits_normally(app):
    app.write("""
atexit.register(lambda: note("exits", os.getpid()))
loops = set()

def expire(*_):
    raise TimeoutError

async def on_loop():
    loops.add(asyncio.get_running_loop())
    return len(loops), threading.current_thread() is threading.main_thread()

@fermata.task(name=NAME)
def work(how: str):
    if how == "await":
        return on_loop()
    left = signal.alarm(600)
    signal.signal(signal.SIGALRM, expire)
    try:
        signal.raise_signal(signal.SIGALRM)
    except TimeoutError:
        return left, asyncio.run(asyncio.sleep(0, "ran"))
""")
    worker = app.start("app:fermata", "--max-jobs", "1")
    values = [app.value(how=how) for how in ("await", "alarm", "await", "alarm")]
    assert values == [[1, True], [0, "ran"]] * 2
    app.drain(worker)
    assert len(set(app.notes("exits"))) == 2 and "takes the jobs of" in app.log()


def test_handler_that_does_not_notice_its_stop_is_interrupted_once(app):
    app.write("""
import ctypes, socket

@fermata.task(name=NAME)
def work(how: str):
    job = fermata.current_job()
    try:
        note(how)
        while how == "logs":
            job.log("line")
            job.progress(1, 2)
        if how == "blocks":
            socket.create_server(("127.0.0.1", 0)).accept()
        while how == "restarts":
            # Like psycopg, it returns to Python only after a whole interval without a signal.
            ctypes.CDLL("./restarts.so").wait_100_ms()
        while how == "checks":
            job.check()
        return os.getpid()
    except JobStopped as error:
        frame = error.__traceback__
        while frame.tb_next and "fermata_client" not in frame.tb_next.tb_frame.f_code.co_filename:
            frame = frame.tb_next
        note("landed", frame.tb_next and frame.tb_next.tb_frame.f_code.co_name)
        raise
    finally:
        # A second interruption would end this too.
        time.sleep(0.2 if how == "blocks" else 0)
        note("cleaned", how)
""")
    source = b"#include <poll.h>\nvoid wait_100_ms(void) { while (poll(0, 0, 100) < 0); }"
    command = ["cc", "-shared", "-fPIC", "-o", app.directory / "restarts.so", "-xc", "-"]
    subprocess.run(command, input=source, check=True)
    app.start("app:fermata", "--max-jobs", "1", "--grace", "4s")
    pid = app.value(how="returns")
    for how in ("checks", "blocks", "logs", "restarts"):
        job = app.submit(how=how)
        wait_for(lambda how=how: app.notes(how), "the job's start")
        app.cluster.api("POST", f"/v1/jobs/{job}/cancel", {})
        assert app.ended(job)["reason"] == "cancelled" and app.notes("cleaned")[-1] == how
    # These are the first frames of this package, so they have interrupted no other.
    assert {*app.notes("landed")[1:]} <= {"_on_signal", "_on_trace"}
    assert app.value(how="returns") == pid


SCRIPTS = {
    "unguarded closure": """
def main(factor):
    fermata.worker({NAME: lambda job: job.params["n"] * factor}, processes=True, max_jobs=2).run()
main(2)
note("after")
""",
    "worker outside the guard": f"""
worker = fermata.worker({{NAME: lambda job: job.params["n"] * 2}}, processes=True, max_jobs=2)
{GUARD}
    worker.run()
    note("after")
""",
    "guarded partial": f"""
import functools
def times(factor, job):
    return job.params["n"] * factor
{GUARD}
    handlers = {{NAME: functools.partial(times, int(sys.argv[-1]))}}
    Fermata().worker(handlers, processes=True, max_jobs=2).run()
    note("after")
""",
    "spawning handler": """
def double(n):
    return n * 2
def handle(job):
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        return pool.apply(double, [job.params["n"]])
fermata.worker({NAME: handle}, processes=os.environ["PROCESSES"] == "1", max_jobs=1).run()
if __name__ == "__main__":
    note("after")
""",
}


@pytest.mark.parametrize(
    ("script", "arguments", "processes"),
    [
        *((script, ["app.py", "2"], "1") for script in SCRIPTS),
        ("guarded partial", ["-m", "app", "2"], "1"),
        ("unguarded closure", ["-m", "shop"], "1"),
        ("spawning handler", ["app.py"], "0"),
    ],
)
def test_script_works_with_or_without_a_guard(app, script, arguments, processes):
    app.write(SCRIPTS[script], "shop/__main__.py" if "shop" in arguments else "app.py")
    worker = app.start(*arguments, PROCESSES=processes)
    assert app.value(n=21) == 42
    workers = app.cluster.api("GET", "/v1/servers?limit=1000")["items"]
    assert sum(app.name in it.get("events", ()) for it in workers) == 1
    app.drain(worker)
    assert len(app.notes("after")) == 1


def test_django_is_set_up_in_the_children_of_a_guarded_script(app):
    (app.directory / "settings.py").write_text('INSTALLED_APPS = ["django.contrib.contenttypes"]')
    app.write(
        """
from django.contrib.contenttypes.models import ContentType
@fermata.task(name=NAME)
def work():
    return ContentType.__name__
""",
        "tasks.py",
    )
    app.write(f"""
{GUARD}
    os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
    import django
    django.setup()
    import tasks
    tasks.fermata.worker(processes=True, max_jobs=1).run()
""")
    app.start()
    assert app.value() == "ContentType"


def test_unguarded_django_script_gives_each_child_its_own_connection(app):
    """The script is that of the manual of 0.8.0."""
    (app.directory / "shop").mkdir()
    for name, code in {
        "settings.py": 'INSTALLED_APPS = ["shop"]\n'
        'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}',
        "jobs.py": "from fermata_client import Fermata\nfermata = Fermata()",
        "tasks.py": f"""
import os
from django.db import connection
from shop.jobs import fermata
connection.cursor().execute(f"create table opened as select {{os.getpid()}}")
@fermata.task(name="{app.name}")
def work():
    return connection.cursor().execute("select * from opened").fetchone() == (os.getpid(),)
""",
    }.items():
        (app.directory / "shop" / name).write_text(code)
    (app.directory / "app.py").write_text("""
import sys

import django
from django.utils.module_loading import autodiscover_modules
from shop.jobs import fermata

django.setup()  # reads DJANGO_SETTINGS_MODULE
autodiscover_modules("tasks")
if "deploy" in sys.argv:
    print(fermata.define_tasks())
else:
    fermata.worker(processes=True).run()
""")
    worker = app.start(DJANGO_SETTINGS_MODULE="shop.settings")
    assert app.value() is True
    app.drain(worker)


RUN = "fermata.worker(processes=True, max_jobs=2).run()"
TASK = "work = fermata.task(name=NAME)(lambda: None)"
FAILURES = {
    "submit": (f"{TASK}\nwork.submit()\n{RUN}", "submit was called while", 1),
    "define": (f"{TASK}\nfermata.define_tasks()\n{RUN}", f"under `{GUARD}`", 0),
    "task": (f"{GUARD}\n  {TASK}\n  {RUN}", "cannot find the task", 0),
    "handler": (
        f"{GUARD}\n  fermata.worker({{NAME: lambda job: 1}}, processes=True, max_jobs=2).run()",
        "cannot find the handler",
        0,
    ),
    "crash": (f"{TASK}\n{GUARD}\n  {RUN}\nos._exit(7)", "exited with code 7", 0),
}


@pytest.mark.parametrize("failure", FAILURES)
def test_child_that_cannot_start_stops_the_worker_with_the_cause(app, failure):
    code, cause, jobs = FAILURES[failure]
    app.write(f'note("imports")\n{code}')
    assert app.start().wait(TIMEOUT_S) == 1
    assert cause in app.log().splitlines()[-1] and len(app.notes("imports")) <= 3
    assert len(app.cluster.api("GET", f"/v1/jobs?event={app.name}")["items"]) == jobs


RECYCLED = """
note("imports")
if os.path.exists("broken"):
    raise LookupError("the database is gone")
if os.path.exists("slow") and "SLOW" in os.environ:
    wait_for("go")
atexit.register(lambda: note("exits", os.getpid()))
kept = []

@fermata.task(name=NAME)
def work(mib: int = 0, until: str = "."):
    kept.append(b"x" * (mib << 20))
    note("begun")
    wait_for(until)
    return os.getpid()
"""


def test_child_is_replaced_after_its_jobs_or_its_memory(app):
    app.write(RECYCLED)
    limits = ["--max-jobs-per-process", "3", "--max-memory-mib", "150"]
    app.start("app:fermata", "--max-jobs", "1", *limits)
    pids = [app.value(mib=mib) for mib in (0, 0, 0, 0, 150, 0)]
    assert [pids.index(pid) for pid in pids] == [0, 0, 0, 3, 3, 5]
    wait_for(lambda: app.notes("exits") == [str(pids[0]), str(pids[3])], "both exits")
    assert "it has run 3 jobs" in app.log() and " MiB" in app.log()


@pytest.mark.parametrize("others", [0, 1])
def test_job_goes_to_another_worker_while_a_child_imports(app, others):
    app.write(RECYCLED)
    options = ["--max-jobs", str(1 + others), "--max-jobs-per-process", "1"]
    app.start("app:fermata", *options, "--server", app.name, SLOW="1")
    blocked = [app.submit(until="go") for _ in range(others)]
    first = app.submit(until="slow")
    wait_for(lambda: len(app.notes("begun")) == 1 + others, "a full worker")
    (app.directory / "slow").touch()
    app.ended(first)
    job = app.submit()
    other = app.start("app:fermata", "--threads")
    assert app.ended(job)["value"] == other.pid
    app.drain(other)
    (app.directory / "go").touch()
    assert [app.ended(it)["server"] for it in (*blocked, app.submit())] == [app.name] * (1 + others)


def test_import_that_begins_to_fail_drains_the_worker(app):
    app.write(RECYCLED)
    worker = app.start("app:fermata", "--max-jobs", "1")
    pid = app.value()
    (app.directory / "broken").touch()
    os.kill(pid, signal.SIGKILL)
    assert worker.wait(TIMEOUT_S) == 1
    assert "the database is gone" in app.log().splitlines()[-1] and "\\n" not in app.log()
    assert len(app.notes("imports")) == 2 + 3


@pytest.mark.skipif(os.geteuid() != 0, reason="a process namespace needs root")
def test_first_process_of_a_container_leaves_no_zombies(app):
    app.write("""
@fermata.task(name=NAME)
def work(pid: str = ""):
    if not pid:
        return subprocess.check_output("true & echo $!", shell=True, text=True).strip()
    while Path("/proc", pid).exists():
        time.sleep(0.01)
""")
    namespace = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
    app.start("app:fermata", "--max-jobs", "1", prefix=namespace)
    app.value(pid=app.value())


def test_failure_ends_the_childs_commands_but_keeps_what_it_has_buffered(app):
    app.write("""
rows = open("rows", "a")
@fermata.task(name=NAME)
def work():
    rows.write(f"{subprocess.Popen(['sleep', '600']).pid}\\n")
    raise LookupError
""")
    app.start("app:fermata", "--max-jobs", "1")
    assert app.ended(app.submit())["result"] == "failed"
    (pid,) = wait_for(lambda: app.notes("rows"), "the buffered row")
    assert not is_alive(int(pid))


def test_command_runs_one_queue_of_an_async_client(app):
    app.write("""
from fermata_client import AsyncFermata
client = AsyncFermata()
client.task(name=NAME + ".other")(lambda: None)
@client.task(name=NAME, queue="hooks")
async def work():
    return os.getpid()
""")
    for flags in ([], ["--threads"]):
        worker = app.start("app:client", "--queue", "hooks", "--max-jobs", "1", *flags)
        assert (app.value() == worker.pid) == bool(flags)
        app.drain(worker)
    assert ".other" not in app.log()
    for arguments, cause in [
        (["app:client", "--queue", "hook"], "['default', 'hooks']"),
        (["app:missing"], "has no Fermata"),
        (["shop/app.py:client"], "expected MODULE:NAME"),
        (["nowhere:client"], "cannot find the module"),
        (["app:client", "--threads", "--max-memory-mib", "9"], "no effect"),
    ]:
        assert app.start(*arguments).wait(TIMEOUT_S) == 2 and cause in app.log().splitlines()[-1]
