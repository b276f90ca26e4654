"""What a program loads."""

import subprocess
import sys
from pathlib import Path

import pytest

import fermata_client

SUBMITTER = """
import http.server, json, sys, threading
from fermata_client import Fermata

class Node(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        job, is_batch = {"id": "j", "state": "queued"}, self.path == "/v1/batch"
        body = {"responses": [{"status": 201, "body": job}]} if is_batch else job
        self.send_response(200 if is_batch else 201)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

node = http.server.HTTPServer(("127.0.0.1", 0), Node)
threading.Thread(target=node.serve_forever, daemon=True).start()
fermata = Fermata(f"127.0.0.1:{node.server_port}")

@fermata.task
def sync(account: int) -> None: ...

assert fermata.submit("sync").id == sync.submit(1).id == "j"
print(*sys.modules)
"""


def test_submitting_loads_neither_meters_nor_worker():
    source = Path(fermata_client.__file__).parents[1]
    output = subprocess.check_output([sys.executable, "-c", SUBMITTER], cwd=source, text=True, timeout=60)
    lazy = ("fermata_client._vendors.", "fermata_client._worker.", "fermata_client.presets")
    # The client's methods check their keywords against these.
    options = {"fermata_client._vendors.options", "fermata_client._worker.options"}
    assert {name for name in output.split() if name.startswith(lazy)} == options


def test_lazy_exports_behave_like_the_others():
    for name in fermata_client.__all__:
        assert getattr(fermata_client, name) and name in dir(fermata_client)
    with pytest.raises(AttributeError, match="no attribute 'Wroker'"):
        _ = fermata_client.Wroker
