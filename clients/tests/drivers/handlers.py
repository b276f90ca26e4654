"""Runs a worker whose handlers do what each job's params say: `handlers.py KIND OPTIONS`.

KIND is `sync`, `asyncio`, `processes` or `gevent`. The README describes the params.
"""

import sys

if sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import asyncio
import atexit
import contextlib
import ctypes
import json
import os
import resource
import signal
import subprocess
import threading
import time

from fermata_client import AsyncFermata, Fermata

kind, options = sys.argv[1], json.loads(sys.argv[2])
events, permit_key = options.pop("events"), options.pop("permit_key", None)
groups = [[event] for event in events] if options.pop("worker_each", False) else [events]
if kind == "processes":
    options["processes"] = True
# A child process runs this script again.
worker_pid = int(os.environ.setdefault("WORKER_PID", str(os.getpid())))
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

if database := options.pop("django", None):
    from asgiref.sync import sync_to_async
    from django.conf import settings
    from django.db import connection

    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": database}}
    )


class WorkError(Exception):
    pass


class BrokenError(Exception):
    def __getattr__(self, name):
        raise KeyError(name)


def note(what, job, **fields):
    line = {what: job.id, "attempt": job.attempt, "at_us": time.time_ns() // 1000, **fields}
    os.write(1, f"{json.dumps(line)}\n".encode())


@contextlib.contextmanager
def handling(job):
    note("begin", job, event=job.event, tenant=job.tenant, pid=os.getpid())
    try:
        if job.attempt == 1:
            job.report(**job.params.get("report", {}))
        if job.params.get("kill_worker"):
            os.kill(worker_pid, signal.SIGKILL)
            threading.Event().wait()
        while not os.path.exists(job.params.get("block_until", "/")):
            time.sleep(0.02)
        if job.params.get("decline"):
            job.report(retry=False)
            note("declined", job)
        for child in job.params.get("spawn", []):
            job.spawn(**child)
        if "echo" in job.params:
            note("echo", job, text=str(job.params["echo"]))
        if "fork" in job.params:
            fork(job)
        yield job.params
        if "cause" in job.params:
            cause = ExceptionGroup("tasks failed", [WorkError(job.params["cause"])])  # noqa: F821
            raise WorkError(job.params["raise"]) from cause
        if "raise" in job.params:
            raise (BrokenError if job.params.get("broken") else WorkError)(job.params["raise"])
    finally:
        note("end", job)


def fork(job):
    if pid := os.fork():
        note("forked", job, code=os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        return
    atexit.register(note, "atexit", job)
    if job.params["fork"] == "exit":
        sys.exit(3)
    if job.params["fork"] == "raise":
        raise WorkError("in the child")


def query(how):
    connection.ensure_connection()
    if how == "lose":
        connection.connection.close()
    connection.cursor().execute("select 1")


def crash(how):
    if how == "segfault":
        ctypes.string_at(0)
    elif how == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif how == "exit":
        os._exit(0)
    elif how == "background":
        sys.exit(3)
    while how == "spin":
        pass


async def crash_in_task(how):
    crash(how)


def child_command(job):
    """The child notes its own ID, because a blocked handler cannot."""
    script = f"""printf '{{"child": "{job.id}", "pid": %s}}\\n' $$; exec sleep 600"""
    if job.params["child"] == "orphan":
        return ["sh", "-c", '(setsid sh -c "$0" &); exec sleep 600', script]
    if job.params["child"] == "shell":
        return ["sh", "-c", 'sh -c "$0"; true', script]
    return ["sh", "-c", script]


def run_child(job):
    if job.params["child"] == "shell":
        with subprocess.Popen(child_command(job)) as shell:
            try:
                while True:
                    job.check()
                    time.sleep(0.02)
            finally:
                shell.kill()
    child = subprocess.run(child_command(job), check=job.params["child"] == "raise")
    raise WorkError(f"the child ended with {child.returncode}")


def decline_retry(job):
    if os.path.exists(job.params.get("decline_at", "")) and "retry" not in job.reported:
        job.report(retry=False)


def is_released(params):
    return os.path.exists(params.get("until", "/"))


def wait_for_release(params):
    while not is_released(params):
        time.sleep(0.02)


def handle(job):
    with handling(job) as params:
        time.sleep(params.get("block_s", 0))
        if "permit" in params:
            with permits.quota(params["permit"]).permit() as permit:
                note("permit", job, id=permit.id)
        if "query" in params:
            query(params["query"])
        if "child" in params:
            run_child(job)
        time.sleep(params.get("sleep_s", 0))
        if "crash" in params:
            crash(params["crash"])
        while not is_released(params):
            decline_retry(job)
            try:
                if params.get("on_stop") != "deaf":
                    job.check()
            except Exception as error:
                note("told", job, why=str(error))
                if params.get("on_stop") == "return":
                    break
                if params.get("on_stop") != "linger":
                    raise
                params["on_stop"] = "deaf"
            time.sleep(0.02)
        return params.get("value")


background = []


async def ahandle(job):
    if job.params.get("settle"):
        # A round trip through the client's thread, which sends no request. The worker's probe of
        # this event loop is answered before it ends.
        await AsyncFermata().close()
    with handling(job) as params:
        time.sleep(params.get("block_s", 0))
        if "permit" in params:
            async with permits.quota(params["permit"]).permit() as permit:
                note("permit", job, id=permit.id)
        if "query" in params:
            await sync_to_async(query)(params["query"])
        if params.get("in_thread"):
            await asyncio.to_thread(wait_for_release, params)
        if params.get("child") == "await":
            await (await asyncio.create_subprocess_exec(*child_command(job))).wait()
        elif "child" in params:
            await asyncio.to_thread(run_child, job)
        if "sleep_s" in params:
            await asyncio.sleep(params["sleep_s"])
        if params.get("crash") == "background":
            background.append(asyncio.create_task(crash_in_task("background")))
        elif params.get("crash") == "callback":
            asyncio.get_running_loop().call_soon(sys.exit, 3)
        elif "crash" in params:
            crash(params["crash"])
        while not is_released(params):
            decline_retry(job)
            try:
                await asyncio.sleep(0.02)
            except asyncio.CancelledError as error:
                note("told", job, why=str(error))
                if params.get("on_stop") == "return":
                    break
                if params.get("on_stop") not in ("linger", "deaf"):
                    raise
        return params.get("value")


async def run_all():
    workers = [AsyncFermata().worker(dict.fromkeys(it, ahandle), **options) for it in groups]
    await asyncio.gather(*(worker.run() for worker in workers))


if kind == "asyncio":
    permits = AsyncFermata(api_key=permit_key)
    asyncio.run(run_all())
else:
    permits = Fermata(api_key=permit_key)
    first, *others = (Fermata().worker(dict.fromkeys(it, handle), **options) for it in groups)
    threads = [threading.Thread(target=worker.run) for worker in others]
    for thread in threads:
        thread.start()
    first.run()
    for thread in threads:
        thread.join()
