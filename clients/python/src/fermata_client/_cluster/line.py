"""Limits how many of a client's waiters are in one quota's queue. The rest wait in this process.

All clients share that queue, so one must not fill it. A group is a tenant and priority. Its first waiter
has a limit of its own, so that one group's backlog cannot keep the others out of the queue. Like a
congestion window, the number admitted (the width) halves when the queue is full and grows with each grant.
"""

import asyncio
import itertools
import math
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass

from .._base.runtime import loop, resolve

# Half of the default queue.
GROUPS_MAX = 5000
FURTHER_WAITERS_MAX = 256
# What a grant adds to the width. It is small, so that the queue has room most of the time.
WIDENING = 1 / 8
# How often one group that a full queue keeps out tries again. The admitted ones may be blocked for hours.
RETRY_S = 1.0


@dataclass(slots=True, eq=False)
class Ticket:
    group: Hashable
    number: int
    is_admitted: bool = False
    has_trial: bool = False
    """Whether it may make one attempt that does not queue, although it is not admitted."""
    is_new: bool = True
    """Whether it has had neither an admission nor a trial."""
    wakeup: asyncio.Future[None] | None = None

    def wake(self) -> None:
        self.is_new = False
        if self.wakeup:
            resolve(self.wakeup)


class Line:
    def __init__(self) -> None:
        self._numbers = itertools.count()
        self._admitted: dict[Hashable, int] = {}
        self._total = 0
        self._waiting: dict[Hashable, OrderedDict[Ticket, None]] = {}
        # How many may be admitted since the quota's queue, or a tenant's, was full.
        self._width = math.inf
        self._group_widths: dict[Hashable, float] = {}
        # Round-robin queues of the waiting groups without, and with, a waiter in the cluster's queue.
        self._absent: OrderedDict[Hashable, None] = OrderedDict()
        self._present: OrderedDict[Hashable, None] = OrderedDict()
        # The groups with none admitted whose tenant's queue is full.
        self._paused: OrderedDict[Hashable, None] = OrderedDict()
        self._timer: asyncio.TimerHandle | None = None

    def is_empty(self) -> bool:
        return not (self._admitted or self._waiting)

    def join(self, group: Hashable) -> Ticket:
        ticket = Ticket(group, next(self._numbers))
        if group not in self._waiting and self._has_room(group not in self._admitted) and self._fits(group):
            self._admit(ticket)
        else:
            self._waiting.setdefault(group, OrderedDict())[ticket] = None
            self._advance(group)
        return ticket

    def leave(self, ticket: Ticket, is_granted: bool) -> None:
        group = ticket.group
        if is_granted:
            self._width += WIDENING
            if group in self._group_widths:
                self._group_widths[group] += WIDENING
        if ticket.is_admitted:
            self._vacate(group)
        else:
            del self._waiting[group][ticket]
        if self._waiting or self._group_widths:
            self._advance(group)
        if self._timer and self.is_empty():
            self._timer.cancel()

    def step_back(self, ticket: Ticket, is_tenant_full: bool) -> bool:
        """Returns a ticket that found the queue full to its place, unless no other is admitted."""
        if not ticket.is_admitted or self._total == 1:
            return False
        group = ticket.group
        waiting = self._waiting.setdefault(group, OrderedDict())
        earlier = list(itertools.takewhile(lambda other: other.number < ticket.number, waiting))
        waiting[ticket] = None
        for other in reversed([*earlier, ticket]):
            waiting.move_to_end(other, last=False)
        ticket.is_admitted = False
        self._vacate(group)
        # The last of several refusals leaves half of what the queue has accepted.
        if is_tenant_full:
            self._group_widths[group] = max(1, self._admitted.get(group, 0) // 2)
            if group not in self._admitted:
                self._paused[group] = None
        else:
            self._width = max(1, self._total // 2)
        self._timer = self._timer or loop().call_later(RETRY_S, self._retry)
        self._advance(group)
        return True

    def _retry(self) -> None:
        self._timer = loop().call_later(RETRY_S, self._retry)
        if self._paused:
            self._advance(self._paused.popitem(last=False)[0])
        if self._absent and len(self._admitted) < GROUPS_MAX:
            self._advance(self._admit_next(self._absent))

    def _has_room(self, is_first: bool) -> bool:
        if self._total + 1 > self._width:
            return False
        groups = len(self._admitted)
        return groups < GROUPS_MAX if is_first else self._total - groups < FURTHER_WAITERS_MAX

    def _fits(self, group: Hashable) -> bool:
        return self._admitted.get(group, 0) + 1 <= self._group_widths.get(group, math.inf)

    def _admit(self, ticket: Ticket) -> None:
        self._admitted[ticket.group] = self._admitted.get(ticket.group, 0) + 1
        self._total += 1
        ticket.is_admitted = True
        ticket.wake()

    def _admit_next(self, turns: OrderedDict[Hashable, None]) -> Hashable:
        group, _ = turns.popitem(last=False)
        self._admit(self._waiting[group].popitem(last=False)[0])
        return group

    def _vacate(self, group: Hashable) -> None:
        self._total -= 1
        self._admitted[group] -= 1
        if not self._admitted[group]:
            del self._admitted[group]

    def _advance(self, changed: Hashable) -> None:
        group = changed
        while True:
            self._refile(group)
            if self._absent and self._has_room(is_first=True):
                group = self._admit_next(self._absent)
            elif self._present and self._has_room(is_first=False):
                group = self._admit_next(self._present)
            elif self._paused and not self._admitted:
                group, _ = self._paused.popitem(last=False)
            else:
                break
        # The admitted ones may be blocked by limits that do not apply to this group.
        if changed in self._absent and (first := next(iter(self._waiting[changed]))).is_new:
            first.has_trial = True
            first.wake()

    def _refile(self, group: Hashable) -> None:
        is_present = group in self._admitted
        turns, other = (self._present, self._absent) if is_present else (self._absent, self._present)
        other.pop(group, None)
        if not self._waiting.get(group):
            self._waiting.pop(group, None)
            self._paused.pop(group, None)
            if not is_present:
                self._group_widths.pop(group, None)
        if group in self._waiting and group not in self._paused and self._fits(group):
            turns[group] = None
        else:
            turns.pop(group, None)
