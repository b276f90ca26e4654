"""Tracks each attempt from its offer until its completion is acknowledged."""

import asyncio
import math
from collections.abc import Iterable
from itertools import islice

from ..._base.json import Json
from ..._context.output import Output, OutputBuffer
from ..._http.call import encode
from ..handlers import descriptions, values
from ..handlers.execution import Execution

COMPLETIONS_MAX = 256
# Of the values and descriptions in one poll. Proxies commonly limit a body to 1 MiB.
RESULTS_BYTES_MAX = 512 * 1024
# Holds a job's error, in a last poll that has no room for whole descriptions.
SHORT_DESCRIPTION_BYTES_MAX = 2048

Key = tuple[str, int]


def key_of(item: Json) -> Key:
    return item["job"], item["attempt"]


def references(keys: list[Key]) -> list[Json]:
    return [{"job": job, "attempt": attempt} for job, attempt in keys]


def size_of(completion: Json) -> int:
    """The bytes of JSON in its value and description."""
    description = completion.get("description")
    return len(completion.get("value", b"")) + (len(encode(description)) if description else 0)


class Ledger:
    def __init__(self) -> None:
        self.offers: dict[Key, Json] = {}
        self.running: dict[str, Execution] = {}
        """By job, because a job's next attempt waits for the handler of its last."""
        self.ended: dict[Key, Json] = {}
        self.buffers: dict[Key, OutputBuffer] = {}
        """The output of those in `ended`."""
        self.withheld: dict[Key, float] = {}
        """Failures in `ended` that a signal may yet turn into interruptions, and until when."""
        self.uploads: dict[Key, asyncio.Task[None]] = {}
        """Successes in `ended` whose children are still being sent."""
        self.declining: dict[Key, Execution] = {}
        """Those in `running` that wait for the cluster to store their declined retry."""
        self.watchers: list[set[Key]] = []
        """For each poll in flight, what was forgotten since. Its response may still offer or stop those."""
        self._admitted: dict[Key, None] = {}
        """The offers to confirm, in order."""
        self._confirming: set[Key] = set()
        """Those whose confirmation was sent."""
        self._taking_next: set[Key] = set()
        """The completions that have asked for the next job. Each may bring one that is confirmed already."""

    def holds(self) -> list[Key]:
        running = [(job, execution.job.attempt) for job, execution in self.running.items()]
        return [*self.offers, *running, *self.ended]

    def is_empty(self) -> bool:
        return not (self.offers or self.running or self.ended)

    def execution(self, key: Key) -> Execution | None:
        execution = self.running.get(key[0])
        return execution if execution and execution.job.attempt == key[1] else None

    def has_begun(self, key: Key) -> bool:
        return key in self.ended or self.execution(key) is not None

    def is_held(self, key: Key) -> bool:
        return key in self.offers or self.has_begun(key)

    def output(self, key: Key) -> Output | None:
        """None until the attempt has begun."""
        execution = self.execution(key)
        return execution.attempt.output if execution else self.buffers.get(key)

    def end(self, key: Key, completion: Json, buffer: OutputBuffer) -> None:
        """The completion's description is why the attempt has ended, which follows the handler's log."""
        self.ended[key], self.buffers[key] = completion, buffer
        self.declining.pop(key, None)
        if buffer.end() or "description" in completion:
            descriptions.finish_output(completion, buffer)

    def _room(self, width: float) -> float:
        """How many more jobs may be on their way to a handler."""
        return max(0, width - len(self._admitted) - len(self._taking_next))

    def admissible(self, width: float) -> list[Key]:
        """The next offers, up to `width` with the jobs that are on their way already."""
        waiting = (key for key in self.offers if key not in self._admitted and key[0] not in self.running)
        return list(islice(waiting, int(min(self._room(width), len(self.offers)))))

    def admit(self, width: float) -> int:
        keys = self.admissible(width)
        self._admitted.update(dict.fromkeys(keys))
        return len(keys)

    def has_reports(self) -> bool:
        has_completions = len(self.ended) > len(self.withheld) + len(self.uploads)
        return has_completions or bool(self.declining or self._confirmable())

    def _confirmable(self) -> list[Key]:
        return [key for key in self._admitted if key[0] not in self.running]

    def reports(self, width: float) -> Json:
        """The confirmations, completions and declined retries for the next poll.

        Completions ask for the next job, up to `width` with the jobs that are on their way already.
        """
        started = self._confirmable()
        self._confirming.update(started)
        due = (key for key in self.ended if key not in self.withheld and key not in self.uploads)
        ended = self._fitting(islice(due, COMPLETIONS_MAX))
        # Offers that wait for room go first.
        room = self._room(width) - len(self.admissible(width))
        new = [key for key in ended if key not in self._taking_next]
        self._taking_next.update(new[: int(min(room, len(new)))])
        completed = [
            self.ended[key] | {"take_next": True} if width and key in self._taking_next else self.ended[key]
            for key in ended
        ]
        no_retry = {"no_retry": references(list(self.declining))} if self.declining else {}
        return {"started": references(started), "completed": completed, **no_retry}

    def _fitting(self, keys: Iterable[Key]) -> list[Key]:
        """Skips the completions that do not fit in one poll."""
        fitting, room = [], RESULTS_BYTES_MAX
        for key in keys:
            if (size := size_of(self.ended[key])) <= room:
                room -= size
                fitting.append(key)
        return fitting

    def last_completions(self) -> list[Json]:
        """All of them, for a poll that no other can follow."""
        if len(self._fitting(self.ended)) < len(self.ended):
            for completion in self.ended.values():
                if text := completion.get("description"):
                    completion["description"] = descriptions.tail(text, SHORT_DESCRIPTION_BYTES_MAX)
        for key in self.ended.keys() - self._fitting(self.ended):
            values.drop_value(self.ended[key], "its worker had to exit before it could send it")
        return list(self.ended.values())

    def release_withheld(self, time: float) -> float:
        """Returns when the next one is due."""
        self.withheld = {key: until for key, until in self.withheld.items() if time < until}
        return min(self.withheld.values(), default=math.inf)

    def awaits_requeue(self, key: Key) -> bool:
        return "requeue" in self.ended.get(key, {})

    def take_offer(self, key: Key) -> Json | None:
        self._admitted.pop(key, None)
        self._confirming.discard(key)
        return self.offers.pop(key, None)

    def drop_offers(self) -> None:
        """Keeps those whose confirmation was sent, because the cluster may have accepted it."""
        self.offers = {key: offer for key, offer in self.offers.items() if key in self._confirming}
        self._admitted = dict.fromkeys(self.offers)

    def forget(self, key: Key) -> None:
        self.take_offer(key)
        self.ended.pop(key, None)
        if (buffer := self.buffers.pop(key, None)) and buffer.end():
            buffer.release()
        self.withheld.pop(key, None)
        if upload := self.uploads.pop(key, None):
            upload.cancel()
        self._taking_next.discard(key)
        for forgotten in self.watchers:
            forgotten.add(key)

    def fail_upload(self, key: Key, code: int, cause: str) -> None:
        self.uploads.pop(key).cancel()
        completion = self.ended[key]
        for name in ("value", "value_error", "children", "finished"):
            completion.pop(name, None)
        completion.update(code=code, description=cause)
        descriptions.finish_output(completion, self.buffers[key])

    def drop_value(self, key: Key) -> bool:
        return values.drop_value(self.ended.get(key, {}), "the request that reported it was rejected")

    def drop_cost(self, key: Key) -> bool:
        """Lets a completion pass whose cost the cluster rejects. Returns false if it has none."""
        return self.ended.get(key, {}).pop("cost", None) is not None

    def drop_details(self, key: Key) -> bool:
        """Reduces a rejected completion to its outcome. Returns false if there is nothing to drop."""
        result = self.ended.get(key, {})
        if not result.keys() & {"throttled", "description"}:
            return False
        result.pop("description", None)
        # The vendor has refused the work, so it has not succeeded.
        if result.pop("throttled", None) is not None:
            result["code"] = result["code"] or 1
        return True
