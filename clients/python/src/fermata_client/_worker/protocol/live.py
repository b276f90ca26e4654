"""Adds to a worker's polls the output that someone reads, and the progress of its running jobs.

The leader times the output: it asks with `follow`, and the next poll has it. New progress causes a poll.
"""

import math

from ..._base.json import Json
from ..._base.runtime import now
from ..._context.output import KEPT_BYTES_MAX, Output
from .ledger import Key, Ledger, key_of, size_of

TEXT_BYTES_MAX = 512 * 1024
# Of the text and the results together. Proxies commonly limit a body to 1 MiB.
PAYLOAD_BYTES_MAX = 768 * 1024
PROGRESS_INTERVAL_S = 1


class Live:
    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._offsets: dict[Key, int] = {}
        """From where the leader has last asked for the output of each followed attempt."""
        self._due: set[Key] = set()
        self._progress_listed_at = -math.inf
        self._progress_checked_at = -math.inf
        self._delivered: tuple[int, list[Json]] = 0, []
        """The newest successful poll that had progress, by its number."""

    def next_progress_check(self) -> float:
        return self._progress_checked_at + PROGRESS_INTERVAL_S

    def check_progress(self) -> bool:
        """Returns whether a poll is due because the leader lacks some progress. The next poll lists it."""
        if now() < self.next_progress_check():
            return False
        self._progress_checked_at = now()
        if not (progress := self._progress()):
            return False
        delivered = {entry["job"]: entry for entry in self._delivered[1]}
        if all(entry == delivered.get(entry["job"]) for entry in progress):
            return False
        self._progress_listed_at = -math.inf
        return True

    def note_success(self, poll: Json) -> None:
        # A long poll ends after the later ones.
        if "progress" in poll and poll["number"] > self._delivered[0]:
            self._delivered = poll["number"], poll["progress"]

    def note_failure(self) -> None:
        """Progress is only in the leader's memory, so a new one lacks it."""
        self._delivered = self._delivered[0], []

    def follow(self, entries: list[Json]) -> None:
        """Must come after the offers of the same response."""
        for entry in entries:
            if self._ledger.is_held(key := key_of(entry)):
                self._offsets[key] = entry["offset"]
                self._due.add(key)

    def forget_follows(self) -> None:
        self._offsets.clear()
        self._due.clear()

    def fields(self, completed: list[Json]) -> Json:
        """For a poll with these completions. If that poll fails, the leader asks again."""
        fields: Json = {}
        due, self._due = self._due, set()
        if self._offsets and (output := self._output(due, completed)):
            fields["output"] = output
        lists_progress = due or now() >= self._progress_listed_at + PROGRESS_INTERVAL_S
        if lists_progress and (progress := self._progress()):
            fields["progress"], self._progress_listed_at = progress, now()
        return fields

    def _output(self, due: set[Key], completed: list[Json]) -> list[Json]:
        self._offsets = {key: offset for key, offset in self._offsets.items() if self._ledger.is_held(key)}
        # A completion brings the last lines, because the leader cannot ask for them afterwards.
        keys = (due | set(map(key_of, completed))) & self._offsets.keys()
        room = min(TEXT_BYTES_MAX, max(0, PAYLOAD_BYTES_MAX - sum(map(size_of, completed))))
        return share({key: (self._ledger.output(key), self._offsets[key]) for key in keys}, room)

    def _progress(self) -> list[Json]:
        return [
            {"job": job, "attempt": execution.job.attempt, "done": progress[0], "total": progress[1]}
            for job, execution in self._ledger.running.items()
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
