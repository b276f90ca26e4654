"""The state of each attempt, from its offer until its completion has a result. Part of the state machine.

offered ──► admitted ──► confirming ──► running ──┬──────────────────┬──► ended ──► forgotten
   ├──── an offer that comes confirmed ────┤      ├──► uploading ────┤
   └──► held, if it comes ahead ───────────┘      └──► withheld ─────┘
          └──► returned ──► forgotten
"""

import math
from itertools import islice
from typing import Literal, get_args

from ..._base.json import Json
from .orders import Key, StopReason

COMPLETIONS_MAX = 256
# Of the values and descriptions in one poll. Proxies commonly limit a body to 1 MiB.
RESULTS_BYTES_MAX = 512 * 1024
CONFIRMATIONS_MAX = 4096

State = Literal[
    "offered", "admitted", "confirming", "held", "returned", "running", "uploading", "withheld", "ended"
]
OFFERS = ("offered", "admitted", "confirming")
NOT_BEGUN = (*OFFERS, "held", "returned")


def key_of(item: Json) -> Key:
    return item["job"], item["attempt"]


class Entry:
    """One attempt. Most keep the defaults, which therefore belong to the class."""

    state: State = "offered"
    traceparent: str | None = None
    held_until = math.inf
    """Set if it came ahead."""
    began_at = 0.0
    report_by = -math.inf
    """Until when its result may wait for those of held jobs."""
    stops: tuple[StopReason, ...] = ()
    """What its handler was told, in order."""
    is_killed = False
    completion: Json
    """Set once its handler has returned."""
    result_bytes = 0
    is_permanent = False
    """Whether only its error declines a retry. An interruption undoes that, since it may be the cause."""
    withheld_until = 0.0

    def __init__(self, key: Key, offer: Json) -> None:
        self.key, self.offer = key, offer
        self.reference: Json = {"job": key[0], "attempt": key[1]}

    def awaits_requeue(self) -> bool:
        return self.state == "ended" and "requeue" in self.completion


class Ledger:
    def __init__(self) -> None:
        self.entries: dict[Key, Entry] = {}
        self._by_state: dict[State, dict[Key, Entry]] = {state: {} for state in get_args(State)}
        # Each has the entries in the order in which they have reached its state.
        self.offered = self._by_state["offered"]
        self.admitted = self._by_state["admitted"]
        """A handler could begin, so the next report confirms them."""
        self.confirming = self._by_state["confirming"]
        """The cluster may have accepted their confirmation."""
        self.held = self._by_state["held"]
        """They came ahead, and wait for a free place."""
        self.returned = self._by_state["returned"]
        """They must never begin, because the cluster may have requeued them."""
        self.running = self._by_state["running"]
        self.uploading = self._by_state["uploading"]
        """Successes whose children are being sent."""
        self.withheld = self._by_state["withheld"]
        """Failures that a signal may yet turn into interruptions."""
        self.ended = self._by_state["ended"]
        self.running_jobs: set[str] = set()
        """A job's next attempt waits for the handler of its last."""
        self.declining: dict[Key, Entry] = {}
        """Running attempts that wait for the cluster to store their declined retry."""
        self.abandoned: list[Json] = []
        """Attempts that began and will get no result. The cluster might refund one that is not listed."""
        self._taking_next: set[Key] = set()
        """The completions that have asked for the next job. Each may bring one that is confirmed already."""

    def add(self, key: Key, offer: Json) -> Entry:
        entry = self.entries[key] = self.offered[key] = Entry(key, offer)
        return entry

    def move(self, entry: Entry, state: State) -> None:
        self._leave_state(entry)
        entry.state = state
        self._by_state[state][entry.key] = entry
        if state == "running":
            self.running_jobs.add(entry.key[0])

    def remove(self, entry: Entry) -> None:
        self._leave_state(entry)
        del self.entries[entry.key]
        self._taking_next.discard(entry.key)

    def _leave_state(self, entry: Entry) -> None:
        del self._by_state[entry.state][entry.key]
        if entry.state == "running":
            self.running_jobs.remove(entry.key[0])
            self.declining.pop(entry.key, None)

    def holds(self) -> list[Json]:
        return [entry.reference for entry in self.entries.values()] + self.abandoned

    def begun(self) -> list[Json]:
        return [entry.reference for entry in self.entries.values() if entry.state not in NOT_BEGUN]

    def drop_offers(self, even_confirming: bool = False) -> None:
        confirming = self.confirming.values() if even_confirming else ()
        for entry in [*self.offered.values(), *self.admitted.values(), *confirming]:
            self.remove(entry)

    def drop_held(self) -> None:
        """The cluster requeues those that a draining worker does not list."""
        for entry in [*self.held.values(), *self.returned.values()]:
            self.remove(entry)

    def held_until(self) -> float:
        """When the oldest held job must have begun."""
        return next(iter(self.held.values())).held_until if self.held else math.inf

    def return_held(self) -> None:
        """Returns all of them, so that none overtakes an older one."""
        for entry in list(self.held.values()):
            self.move(entry, "returned")

    def next_held(self, places: int) -> Entry | None:
        """The held job that can begin next. The cluster has counted a place for each offer."""
        if len(self.running) + len(self.offered) + len(self.admitted) + len(self.confirming) < places:
            for (job, _), entry in self.held.items():
                if job not in self.running_jobs:
                    return entry
        return None

    def report_by(self) -> float:
        """Until when the results can wait. A report goes out once half of the held jobs have ended."""
        if len(self.held) <= len(self.ended) or self._has_other_reports():
            return -math.inf
        return min([entry.report_by for entry in self.ended.values()], default=-math.inf)

    def release_withheld(self, time: float) -> float:
        """Returns when the next one is due."""
        while self.withheld:
            entry = next(iter(self.withheld.values()))
            if time < entry.withheld_until:
                return entry.withheld_until
            self.move(entry, "ended")
        return math.inf

    def _room(self, width: float) -> float:
        """How many more jobs may be on their way to a handler."""
        return max(0, width - len(self.admitted) - len(self.confirming) - len(self._taking_next))

    def admissible(self, width: float) -> list[Entry]:
        """The next offers, up to `width` with the jobs that are on their way already."""
        if not self.offered:
            return []
        waiting = (entry for key, entry in self.offered.items() if key[0] not in self.running_jobs)
        return list(islice(waiting, int(min(self._room(width), len(self.offered)))))

    def admit(self, width: float) -> int:
        entries = self.admissible(width)
        for entry in entries:
            self.move(entry, "admitted")
        return len(entries)

    def has_reports(self) -> bool:
        return bool(self.ended) or self._has_other_reports()

    def _has_other_reports(self) -> bool:
        return bool(self.returned or self.declining or self._confirmable())

    def _confirmable(self) -> list[Entry]:
        entries = [*self.confirming.values(), *self.admitted.values()]
        return [entry for entry in entries if entry.key[0] not in self.running_jobs]

    def take_confirmations(self) -> list[Json]:
        entries = self._confirmable()[:CONFIRMATIONS_MAX]
        for entry in entries:
            self.move(entry, "confirming")
        return [entry.reference for entry in entries]

    def due_results(self) -> list[Entry]:
        """Skips those that do not fit in one poll."""
        fitting, room = [], RESULTS_BYTES_MAX
        for entry in islice(self.ended.values(), COMPLETIONS_MAX):
            if entry.result_bytes <= room:
                room -= entry.result_bytes
                fitting.append(entry)
        return fitting

    def take_completions(self, results: list[Entry], width: float) -> list[Json]:
        """They ask for the next job, up to `width` with the jobs that are on their way already."""
        # Offers that wait for room go first.
        room = self._room(width) - len(self.admissible(width))
        # An earlier report may have been applied, so its repeat must not ask for more.
        new = [entry.key for entry in results if entry.key not in self._taking_next]
        self._taking_next.update(new[: int(min(room, len(new)))])
        asking = self._taking_next if width else ()
        return [it.completion | {"take_next": True} if it.key in asking else it.completion for it in results]
