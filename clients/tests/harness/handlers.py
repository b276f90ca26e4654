"""Starts workers that run drivers/handlers.*, and submits their jobs."""

import json
import secrets
import tempfile
from pathlib import Path
from typing import Any

from .driver import Driver
from .scenario import Case
from .wait import wait_for


class Worker(Driver):
    """Its key has only the role `worker`, unless `env` has another."""

    def __init__(
        self, case: Case, env: dict[str, str], options: dict[str, Any], program: str = "handlers"
    ) -> None:
        key = {"FERMATA_API_KEY": new_key(case, "worker")}
        command = [part.replace("/driver.", f"/{program}.") for part in case.command]
        self.notes: list[dict[str, Any]] = []
        super().__init__(command, {**case.cluster.env(), **key, **env}, options)
        case.drivers.append(self)
        case.cleanup.callback(self.kill)

    def find(self, what: str, job: str | None = None) -> list[dict[str, Any]]:
        """What the handlers have noted so far."""
        while not self._lines.empty():
            self.notes.extend(json.loads(line) for line in [self._lines.get()] if line)
        return [note for note in self.notes if what in note and job in (None, note[what])]

    def wait_for(self, what: str, job: str) -> dict[str, Any]:
        return wait_for(lambda: self.find(what, job), f"{what} of {job}")[0]

    def wait_for_log(self, text: str) -> None:
        wait_for(lambda: text in self.log(), f"{text!r} in the log")


def is_alive(pid: int) -> bool:
    """A zombie is not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def new_key(case: Case, role: str, **fields: Any) -> str:
    secret = f"fermata_{secrets.token_hex(32)}"
    key = {"id": case.name(), "role": role, "secret": secret, **fields}
    case.cluster.api("POST", "/v1/keys", key)
    return secret


class Event:
    def __init__(self, case: Case, retries: int | None = None, **fields: Any) -> None:
        self.case, self.id = case, case.name()
        limits = list(fields.pop("limits", []))
        if retries is not None:
            limits.append({"type": "retry", "amount": retries, "duration": 0})
        case.cluster.api("PUT", f"/v1/events/{self.id}", {"limits": limits, **fields})
        self.gate = Path(case.cleanup.enter_context(tempfile.TemporaryDirectory())) / "go"

    def worker(self, env: dict[str, str] | None = None, **options: Any) -> Worker:
        return Worker(self.case, env or {}, {"events": [self.id], "max_jobs": 4, **options})

    def submit(self, params: dict[str, Any] | None = None, **fields: Any) -> str:
        submission = {"id": self.case.name(), "event": self.id, "params": params, **fields}
        return str(self.case.cluster.api("POST", "/v1/jobs", submission)["id"])

    def running(self, worker: Worker, **params: Any) -> str:
        """Starts a job that goes on until `release`."""
        job = self.submit({"until": str(self.gate), **params})
        worker.wait_for("begin", job)
        return job

    def release(self) -> None:
        self.gate.touch()

    def wait_for(self, job: str, *states: str) -> Any:
        """Returns the job once it is in one of the states, or by default has ended."""

        def read() -> Any:
            found = self.case.cluster.job(job)
            return found if found["state"] in (states or ("complete", "aborted")) else None

        return wait_for(read, f"job {job} to be {states or 'finished'}")
