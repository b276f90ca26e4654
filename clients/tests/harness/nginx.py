"""A real nginx whose `limit_req` stands for a vendor."""

import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .wait import wait_for

_CONFIG = """
daemon off; master_process off; pid pid; error_log error.log crit;
events {{}}
http {{
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
  uwsgi_temp_path .; scgi_temp_path .;
  log_format brief '$msec $status'; access_log access.log brief;
  limit_req_zone $server_port zone=all:1m rate={per_minute}r/m;
  server {{
    listen 127.0.0.1:{port};
    location / {{
      limit_req zone=all{burst}; limit_req_status {status};
      try_files /missing @served;
    }}
    location @served {{ return 200; }}
  }}
}}
"""


@dataclass
class Nginx:
    url: str
    log: Path

    def statuses(self, after_s: float = 0, before_s: float = float("inf")) -> list[int]:
        """The responses in a range of seconds since the first."""
        rows = [line.split() for line in self.log.read_text().splitlines()]
        return [
            int(code) for at, code in rows if after_s <= float(at) - float(rows[0][0]) < before_s
        ]


@contextmanager
def limited_nginx(per_minute: int, status: int, burst: int = 10) -> Iterator[Nginx]:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        option = f" burst={burst} nodelay" if burst else ""
        config = _CONFIG.format(port=port, per_minute=per_minute, status=status, burst=option)
        (root / "conf").write_text(config)
        with subprocess.Popen(["nginx", "-p", directory, "-c", "conf", "-e", "stderr"]) as process:
            try:
                wait_for((root / "pid").exists, "nginx to listen")
                yield Nginx(f"http://127.0.0.1:{port}/", root / "access.log")
            finally:
                # nginx misses a SIGTERM that arrives just before it waits for events.
                process.kill()
