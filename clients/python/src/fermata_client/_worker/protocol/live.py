"""Adds to a worker's polls the text of the output that someone reads, and the progress of its jobs."""

import math
from collections.abc import Mapping

from ..._base.json import Json
from ..._context.output import KEPT_BYTES_MAX, Output
from ..handlers import descriptions
from ..handlers.execution import Execution
from .ledger import key_of
from .orders import FailUpload, Key, Poll

TEXT_BYTES_MAX = 512 * 1024
# Of the text and the results together. Proxies commonly limit a body to 1 MiB.
PAYLOAD_BYTES_MAX = 768 * 1024
PROGRESS_INTERVAL_S = 1


class Live:
    def __init__(self, running: Mapping[Key, Execution]) -> None:
        self.ended: dict[Key, Execution] = {}
        """Their output is kept until they are forgotten."""
        self.next_progress_check = -math.inf
        self._running = running
        self._descriptions: dict[Key, str] = {}
        """Of the attempts whose upload has failed."""
        self._progress_listed_at = -math.inf
        self._delivered: tuple[int, list[Json]] = 0, []
        """The newest successful poll that had progress, by its number."""

    def has_new_progress(self, time: float) -> bool:
        """Whether the leader lacks some progress. It looks only once in each interval."""
        if time < self.next_progress_check:
            return False
        self.next_progress_check = time + PROGRESS_INTERVAL_S
        delivered = {entry["job"]: entry for entry in self._delivered[1]}
        return any(entry != delivered.get(entry["job"]) for entry in self._progress())

    def note_success(self, body: Json) -> None:
        # A long poll ends after the later ones.
        if "progress" in body and body["number"] > self._delivered[0]:
            self._delivered = body["number"], body["progress"]

    def note_failure(self) -> None:
        """Progress is only in the leader's memory, so a new one lacks it."""
        self._delivered = self._delivered[0], []

    def describe(self, failure: FailUpload) -> None:
        result: Json = {"code": failure.code, "description": failure.cause}
        descriptions.finish_output(result, self.ended[failure.key].attempt.buffer)
        self._descriptions[failure.key] = result["description"]

    def forget(self, key: Key) -> None:
        self._descriptions.pop(key, None)
        if (buffer := self.ended.pop(key).attempt.buffer).end():
            buffer.release()

    def complete(self, time: float, poll: Poll) -> Json:
        """Returns its body, with what only the handlers know."""
        body = poll.body
        for completion in body.get("completed", ()) if self._descriptions else ():
            if description := self._descriptions.get(key_of(completion)):
                completion["description"] = description
        if "output" in body:
            room = min(TEXT_BYTES_MAX, max(0, PAYLOAD_BYTES_MAX - poll.result_bytes))
            asked = {key_of(it): (self._output(key_of(it)), it["offset"]) for it in body["output"]}
            body["output"] = share(asked, room)
        is_due = poll.must_list_progress or time >= self._progress_listed_at + PROGRESS_INTERVAL_S
        if (is_due or "output" in body) and (progress := self._progress()):
            body["progress"], self._progress_listed_at = progress, time
        return body

    def _output(self, key: Key) -> Output | None:
        """None until the attempt has begun."""
        if execution := self._running.get(key):
            return execution.attempt.output
        return self.ended[key].attempt.buffer if key in self.ended else None

    def _progress(self) -> list[Json]:
        return [
            {"job": job, "attempt": attempt, "done": progress[0], "total": progress[1]}
            for (job, attempt), execution in self._running.items()
            if (progress := execution.attempt.output.progress())
        ]


def share(asked: dict[Key, tuple[Output | None, int]], room: int) -> list[Json]:
    """Reads each output from its offset. The smallest go first, and leave their unused share to the rest."""

    def unsent_bytes(key: Key) -> int:
        output, offset = asked[key]
        return min(output.end() - offset, KEPT_BYTES_MAX) if output else 0

    entries: list[Json] = []
    for key in sorted(asked, key=unsent_bytes):
        output, offset = asked[key]
        offset, text = output.read(offset, room // (len(asked) - len(entries))) if output else (0, "")
        room -= len(text.encode())
        entries.append({"job": key[0], "attempt": key[1], "offset": offset, "text": text})
    return entries
