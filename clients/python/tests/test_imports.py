"""What a program loads."""

import http.server
import json
import subprocess
import sys
import threading
from pathlib import Path

import pytest

import fermata_client

SUBMITTER = """
import ssl, sys
from fermata_client import Fermata

# Loading the system's CA certificates takes as long as a heavy import.
del ssl.create_default_context
fermata = Fermata(sys.argv[1])

@fermata.task
def sync(account: int) -> None: ...

assert fermata.submit("sync").id == sync.submit(1).id == "j"
print(*sys.modules)
"""

HEAVY_MODULES = {
    "email",
    "fermata_client._quota",
    "fermata_client.presets",
    "http",
    "httpx2",
    "importlib.metadata",
    "importlib.resources",
    "multiprocessing",
    "pydantic",
    "typing_extensions",
    "uuid",
}

FORK_DURING_IMPORT = """
import os, signal, sys, threading
from fermata_client import Fermata

fermata, importing, forking = Fermata("127.0.0.1:0"), threading.Event(), threading.Event()

def pause_import(event, arguments):
    if event == "import" and arguments[0] == "fermata_client._quotas.permit":
        importing.set()
        forking.wait()

sys.addaudithook(pause_import)
os.register_at_fork(before=forking.set)
threading.Thread(target=fermata.quota, args=["q"]).start()
importing.wait()
if not (child := os.fork()):
    signal.alarm(20)
    fermata.quota("q")
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
"""


class Node(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        job, is_batch = {"id": "j", "state": "queued"}, self.path == "/v1/batch"
        body = {"responses": [{"status": 201, "body": job}]} if is_batch else job
        self.send_response(200 if is_batch else 201)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


def output_of(program: str, *arguments: str) -> str:
    source = Path(fermata_client.__file__).parents[1]
    command = [sys.executable, "-W", "ignore", "-c", program, *arguments]
    result = subprocess.run(command, cwd=source, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


def test_submitting_loads_no_heavy_modules():
    with http.server.HTTPServer(("127.0.0.1", 0), Node) as node:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        try:
            modules = set(output_of(SUBMITTER, f"127.0.0.1:{node.server_port}").split())
        finally:
            node.shutdown()
    assert not modules & HEAVY_MODULES
    layers = ("fermata_client._quotas.", "fermata_client._vendors.", "fermata_client._worker.")
    assert {name for name in modules if name.startswith(layers)} == {
        "fermata_client._quotas.inherited_tenant",
        # The client's methods check their keywords against these.
        "fermata_client._vendors.options",
        "fermata_client._worker.options",
    }


def test_child_can_use_a_quota_after_a_fork_during_its_import():
    output_of(FORK_DURING_IMPORT)


def test_lazy_exports_behave_like_the_others():
    for name in fermata_client.__all__:
        assert getattr(fermata_client, name) and name in dir(fermata_client)
    with pytest.raises(AttributeError, match="no attribute 'Wroker'"):
        _ = fermata_client.Wroker
