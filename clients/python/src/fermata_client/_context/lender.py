"""A block that lends its slot. `lending` has its kinds, and chooses among them."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from .._base import green
from .._config import QuotaKey

# The lenders of the enclosing blocks, innermost first.
enclosing: ContextVar[tuple["Lender", ...]] = ContextVar("fermata_lenders", default=())


class Block:
    """A `with` block, or a task of a pool."""

    is_in_block = True


class Lender(Block):
    """A permit that is held for a block, and lends its slot to the permits inside it."""

    def __init__(
        self,
        key: QuotaKey,
        job: str,
        is_held: Callable[[], bool] | None,
        tenant: str | None,
        may_borrow: bool,
    ) -> None:
        self.key = key
        self.job = job
        self.attempt: int | None = None
        """Set for a worker's job."""
        self.tenant = tenant
        self.may_borrow = may_borrow
        self._is_held = is_held

    @property
    def is_job(self) -> bool:
        return self.attempt is not None

    def enter(self) -> None:
        green.on_gevent_spawn(_inherit_lenders)
        enclosing.set((self, *(lender for lender in enclosing.get() if lender.is_in_block)))

    def leave(self) -> None:
        self.is_in_block = False
        # Not a reset, because a generator's block may end out of order, or in another context.
        enclosing.set(tuple(lender for lender in enclosing.get() if lender is not self))

    def may_lend(self) -> bool:
        is_held = self._is_held
        return is_held is not None and is_held()

    def end(self) -> None:
        """Stops lending. Copies of the context outlive the block, and must not keep its client alive."""
        self._is_held = None

    def note_refusal(self) -> str:
        """Returns its name for the warning. That has no ID, or each block would log a warning of its own."""
        return f"the enclosing permit of quota {self.key.name!r}"


def _inherit_lenders(greenlet: Any) -> None:
    """Gives a greenlet, whose context starts empty, the blocks in which it is spawned.

    Reading its spawner's context later would also lend to greenlets that started before the block.
    """
    if (lenders := enclosing.get()) and enclosing not in (context := green.context_of(greenlet)):
        context.run(enclosing.set, lenders)
