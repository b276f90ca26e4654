"""Limits how many of a client's waiters are in one quota's queue. The rest wait in this process.

Each waiter in the queue needs a connection and renewals. A group is a tenant and priority. Its first
waiter has a limit of its own, so that one group's backlog cannot keep the others out of the queue.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Hashable

GROUPS_MAX = 200
FURTHER_WAITERS_MAX = 32

Ticket = asyncio.Future[None]


class Line:
    def __init__(self) -> None:
        self._admitted: dict[Hashable, int] = {}
        self._further = 0
        self._waiting: dict[Hashable, OrderedDict[Ticket, None]] = {}
        # The groups with waiting tickets in the order of their turns, by whether any is admitted.
        self._absent: OrderedDict[Hashable, None] = OrderedDict()
        self._present: OrderedDict[Hashable, None] = OrderedDict()

    def is_empty(self) -> bool:
        return not self._admitted

    def join(self, group: Hashable, ticket: Ticket) -> None:
        """Completes the ticket when it is admitted."""
        self._waiting.setdefault(group, OrderedDict())[ticket] = None
        self._admit(group)

    def leave(self, group: Hashable, ticket: Ticket) -> None:
        if not ticket.done():
            del self._waiting[group][ticket]
        elif self._admitted[group] == 1:
            del self._admitted[group]
        else:
            self._admitted[group] -= 1
            self._further -= 1
        self._admit(group)

    def _admit(self, group: Hashable) -> None:
        while True:
            self._refile(group)
            if self._absent and len(self._admitted) < GROUPS_MAX:
                group, _ = self._absent.popitem(last=False)
            elif self._present and self._further < FURTHER_WAITERS_MAX:
                group, _ = self._present.popitem(last=False)
                self._further += 1
            else:
                return
            self._admitted[group] = self._admitted.get(group, 0) + 1
            ticket, _ = self._waiting[group].popitem(last=False)
            ticket.set_result(None)

    def _refile(self, group: Hashable) -> None:
        is_present = group in self._admitted
        turns, other = (self._present, self._absent) if is_present else (self._absent, self._present)
        other.pop(group, None)
        if self._waiting.get(group):
            turns[group] = None
        else:
            turns.pop(group, None)
            self._waiting.pop(group, None)
