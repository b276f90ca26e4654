"""The runner's side of the driver protocol, which the README describes."""

import json
import os
import queue
import signal
import subprocess
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

from .wait import TIMEOUT_S, wait_for


def client_environment(variables: dict[str, str]) -> dict[str, str]:
    """Omits the user's proxies, vendor keys and fermata settings."""
    return {"PATH": os.environ["PATH"], **variables}


class Driver:
    def __init__(self, command: list[str], env: dict[str, str], options: dict[str, Any]) -> None:
        self._log = tempfile.TemporaryFile("a+")  # noqa: SIM115
        self._lines: queue.Queue[str] = queue.Queue()
        self._is_ready = False
        self.process = subprocess.Popen(
            [*command, json.dumps(options)],
            env=client_environment(env),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            text=True,
        )
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                self._lines.put(line)
        self._lines.put("")

    def wait_until_ready(self) -> None:
        if not self._is_ready:
            assert self.reply() == {"ready": True}
            self._is_ready = True

    def send(self, op: str, **arguments: Any) -> None:
        """Starts a command without waiting for its reply."""
        self.wait_until_ready()
        assert self.process.stdin
        print(json.dumps({"op": op, **arguments}), file=self.process.stdin, flush=True)

    def reply(self) -> Any:
        try:
            line = self._lines.get(timeout=TIMEOUT_S)
        except queue.Empty:
            raise TimeoutError("the driver did not reply") from None
        assert line, "the driver exited"
        return json.loads(line)

    def result(self) -> Any:
        """The next reply, which must not be an error."""
        reply = self.reply()
        assert "error" not in reply, reply
        return reply

    def call(self, op: str, **arguments: Any) -> Any:
        self.send(op, **arguments)
        return self.result()

    def fails(self, error: str, op: str, **arguments: Any) -> Any:
        self.send(op, **arguments)
        reply = self.reply()
        assert reply.get("error") == error, f"expected {error} from {op}, got {reply}"
        return reply

    def cancel(self) -> None:
        self.process.send_signal(signal.SIGUSR2)
        reply = self.reply()
        assert reply.get("error") == "Cancelled", reply

    def join(self) -> list[Any]:
        """Waits for the calls of the last `spawn`, and returns their replies."""

        def finished() -> list[Any] | None:
            results = self.call("results")["results"]
            return None if None in results else results

        return wait_for(finished, "the spawned calls")

    def sockets(self) -> int:
        """The number of its TCP connections."""
        process, files = Path(f"/proc/{self.process.pid}"), set()
        for descriptor in (process / "fd").iterdir():
            with suppress(FileNotFoundError):
                files.add(os.readlink(descriptor))
        rows = (process / "net/tcp").read_text().splitlines()[1:]
        return len(files & {f"socket:[{row.split()[9]}]" for row in rows})

    def end_input(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()

    def exit_code(self) -> int:
        return self.process.wait(TIMEOUT_S)

    def log(self) -> str:
        self._log.seek(0)
        return self._log.read()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
