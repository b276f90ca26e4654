"""A fork from C, as uWSGI's, runs none of the interpreter's hooks."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, ctypes, os, signal, threading
import conftest
from fermata_client._base.runtime import loop

node = conftest.Node()
conftest.Connections.exchange, conftest.Direct._connect = node.exchange, lambda *_: None
fermata, other = conftest.Fermata("http://127.0.0.1:0"), conftest.AsyncFermata("http://127.0.0.1:0")
permit = fermata.quota("q").acquire()
asyncio.run(other.submit("sync"))

# A thread that waits for the GIL during such a fork would hang the interpreter itself.
idle, stay = threading.Event(), threading.Event()
loop().post(lambda: (idle.set(), stay.wait()))
idle.wait()
conftest.wait_for(lambda: stay._cond._waiters)
if not (child := ctypes.PyDLL(None).fork()):
    signal.alarm(20)
    {call}
    assert permit.lost
    fermata.close()
    assert node.jobs[permit.id]["state"] == "active"
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
stay.set()
permit.release()
"""


@pytest.mark.parametrize(
    "call", ["fermata.submit('sync')", "asyncio.run(other.submit('sync'))", "fermata.quota('q').get()"]
)
def test_client_works_after_a_fork_without_hooks(call):
    program = f"import sys; sys.path[:] = {sys.path!r}{PROGRAM.format(call=call)}"
    subprocess.run([sys.executable, "-W", "ignore", "-c", program], check=True, timeout=60)
