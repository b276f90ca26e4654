"""Limits how many of a client's waiters are in one quota's queue. The rest wait in this process.

All clients share that queue, so one must not fill it. A group is a tenant and priority. Its first waiter
has a limit of its own, so that one group's backlog cannot keep the others out of the queue.
"""

import asyncio
import itertools
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass
from typing import NamedTuple

from ._runtime import resolve


class Width(NamedTuple):
    groups: int
    further_waiters: int


GROUP_WAITERS_MAX = 256
WIDE = Width(groups=1000, further_waiters=1000)
# For a quota whose queue has turned out to be too short for that.
NARROW = Width(groups=200, further_waiters=32)


@dataclass(slots=True, eq=False)
class Ticket:
    group: Hashable
    number: int
    is_admitted: bool = False
    is_extra: bool = False
    """Whether a narrow line would not have admitted it."""
    admission: asyncio.Future[None] | None = None


class Line:
    def __init__(self) -> None:
        self._width = WIDE
        self._numbers = itertools.count()
        self._admitted: dict[Hashable, int] = {}
        self._further = 0
        self._waiting: dict[Hashable, OrderedDict[Ticket, None]] = {}
        # The groups with a ticket to admit in the order of their turns, by whether any is admitted.
        self._absent: OrderedDict[Hashable, None] = OrderedDict()
        self._present: OrderedDict[Hashable, None] = OrderedDict()

    def is_empty(self) -> bool:
        return not self._admitted

    def join(self, group: Hashable) -> Ticket:
        ticket = Ticket(group, next(self._numbers))
        # A ticket waits only while there is no room for it, so this overtakes none.
        count = self._admitted.get(group, 0)
        if count < GROUP_WAITERS_MAX and self._has_room(self._width, is_first=not count):
            self._admit(ticket)
        else:
            self._waiting.setdefault(group, OrderedDict())[ticket] = None
            self._refile(group)
        return ticket

    def leave(self, ticket: Ticket) -> None:
        if ticket.is_admitted:
            self._vacate(ticket.group)
        else:
            del self._waiting[ticket.group][ticket]
        if self._waiting:
            self._advance(ticket.group)

    def step_back(self, ticket: Ticket) -> None:
        """Narrows the line, and returns an admitted ticket to its place among the waiting ones."""
        self._width = NARROW
        waiting = self._waiting.setdefault(ticket.group, OrderedDict())
        earlier = list(itertools.takewhile(lambda other: other.number < ticket.number, waiting))
        waiting[ticket] = None
        for other in reversed([*earlier, ticket]):
            waiting.move_to_end(other, last=False)
        ticket.is_admitted = ticket.is_extra = False
        self._vacate(ticket.group)
        self._advance(ticket.group)

    def _has_room(self, width: Width, is_first: bool) -> bool:
        return len(self._admitted) < width.groups if is_first else self._further < width.further_waiters

    def _admit(self, ticket: Ticket) -> None:
        count = self._admitted.get(ticket.group, 0)
        ticket.is_admitted, ticket.is_extra = True, not self._has_room(NARROW, is_first=not count)
        self._admitted[ticket.group] = count + 1
        self._further += count > 0
        if ticket.admission:
            resolve(ticket.admission)

    def _vacate(self, group: Hashable) -> None:
        if self._admitted[group] == 1:
            del self._admitted[group]
        else:
            self._admitted[group] -= 1
            self._further -= 1

    def _advance(self, group: Hashable) -> None:
        while True:
            self._refile(group)
            if self._absent and self._has_room(self._width, is_first=True):
                group, _ = self._absent.popitem(last=False)
            elif self._present and self._has_room(self._width, is_first=False):
                group, _ = self._present.popitem(last=False)
            else:
                return
            self._admit(self._waiting[group].popitem(last=False)[0])

    def _refile(self, group: Hashable) -> None:
        is_present = group in self._admitted
        turns, other = (self._present, self._absent) if is_present else (self._absent, self._present)
        other.pop(group, None)
        if not self._waiting.get(group):
            self._waiting.pop(group, None)
        if group in self._waiting and self._admitted.get(group, 0) < GROUP_WAITERS_MAX:
            turns[group] = None
        else:
            turns.pop(group, None)
