"""The HTTP server under the relay and the stand-in vendor."""

import json
import ssl
import sys
import threading
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "Server"
    body: bytes

    def _dispatch(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.handler(self)

    do_GET = do_POST = do_PUT = do_DELETE = _dispatch

    def start(self, status: int, headers: Mapping[str, str]) -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def respond(self, status: int, body: Any, headers: Mapping[str, str] | None = None) -> None:
        """Sends JSON, or no body for None."""
        data = b"" if body is None else json.dumps(body).encode()
        length = {"content-length": str(len(data))}
        self.start(status, {"content-type": "application/json", **(headers or {}), **length})
        self.wfile.write(data)


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(
        self, handler: Callable[[Exchange], None], tls: ssl.SSLContext | None = None
    ) -> None:
        super().__init__(("127.0.0.1", 0), Exchange)
        if tls:
            self.socket = tls.wrap_socket(self.socket, True, do_handshake_on_connect=False)
        self.handler = handler
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        # Clients disconnect on purpose.
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)

    def close(self) -> None:
        self.shutdown()
        self.server_close()
