"""Lets a nested permit borrow the slot of an enclosing one, which would otherwise wait for it for ever.

From format 5, a permit names the innermost enclosing one, and the cluster does the rest. An older cluster
does not count borrowers, so there this module allows one at a time. Callers' threads keep track of the
enclosing blocks. Slots are lent and returned only on the background loop.

The `fermata exec` permits and `fermata worker` job that the process runs under enclose all of its blocks.
"""

import asyncio
import functools
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextvars import ContextVar
from typing import Any

from . import _green, _origin
from ._config import Config, QuotaKey
from ._enclosing import Level
from ._errors import ApiError
from ._runtime import spawn

# The first format that lends each slot to one borrower at a time.
COUNTED_FORMAT = 5

_UNSUPPORTED_CODES = ("unknown_field", "membership_conflict")
_TOO_OLD = "the cluster is too old"
_REFUSED = "it has ended, or belongs to another owner or cluster"
_CONSEQUENCE = "a permit that needs its slot will wait for it"

# The lenders of the enclosing blocks, innermost first.
_enclosing: ContextVar[tuple["Lender", ...]] = ContextVar("fermata_lenders", default=())


class Lender:
    """A permit that is held for a block, and lends its slot to the permits inside it."""

    def __init__(
        self,
        key: QuotaKey,
        job: str,
        is_held: Callable[[], bool] | None,
        tenant: str | None,
        may_borrow: bool,
        source: "Lender | None",
        cluster_format: int,
    ) -> None:
        self.key = key
        self.job = job
        self.attempt: int | None = None
        """Set for a worker's job."""
        self.tenant = tenant
        self.may_borrow = may_borrow
        self.is_in_block = True
        self.is_exclusive = cluster_format < COUNTED_FORMAT
        """Whether this process must keep a second borrower out. If not, `is_lent` stays false."""
        self.is_lent = False
        self.waiters: OrderedDict[Borrower, None] = OrderedDict()
        self._source = source if self.is_exclusive else None
        self._is_held = is_held
        self._release: Callable[[], object] | None = None

    @property
    def is_job(self) -> bool:
        return self.attempt is not None

    def holder_for(self, key: QuotaKey) -> "Lender":
        """The permit that a borrower names. Format 4 checks only that one against the borrower's limits."""
        holder = self
        while holder._source and not holder.key.matches(key):
            holder = holder._source
        return holder

    def enter(self) -> None:
        _green.on_gevent_spawn(_inherit_lenders)
        _enclosing.set((self, *(lender for lender in _enclosing.get() if lender.is_in_block)))

    def leave(self) -> None:
        self.is_in_block = False
        # Not a reset, because a generator's block may end out of order, or in another context.
        _enclosing.set(tuple(lender for lender in _enclosing.get() if lender is not self))

    def may_lend(self) -> bool:
        is_held = self._is_held
        return is_held is not None and is_held()

    def is_free(self) -> bool:
        return self.may_lend() and not self.is_lent

    def end(self, release: Callable[[], object]) -> None:
        """Stops lending, and calls `release` once the slot has no borrower."""
        # Copies of the context outlive the block, and must not keep its client alive.
        self._is_held, self._release = None, release
        self.pass_on()

    def pass_on(self) -> None:
        while self.waiters and self.is_free():
            self.waiters.popitem(last=False)[0].offer(self)
        if self._release and not self.is_lent:
            release, self._release = self._release, None
            release()

    def note_refusal(self) -> str:
        """Returns its name for the warning. That has no ID, or each block would log a warning of its own."""
        return f"the enclosing permit of quota {self.key.name!r}"


class ProcessLender(Lender):
    """A permit or job that the whole process runs under. Only the cluster knows whether it still runs."""

    def __init__(self, key: QuotaKey, level: Level) -> None:
        job = level.lender or ""
        super().__init__(key, job, lambda: bool(job), level.tenant, True, None, COUNTED_FORMAT)
        self.attempt = level.attempt

    def note_refusal(self) -> str:
        self._is_held = None
        return f"job {self.job}, which this process runs under"


class JobLender(Lender):
    """The job of a handler, which lends until the handler returns."""

    def __init__(self, config: Config, job: str, attempt: int, tenant: str | None) -> None:
        super().__init__(config.quota_key(""), job, lambda: True, tenant, True, None, COUNTED_FORMAT)
        self.attempt = attempt

    def note_refusal(self) -> str:
        return "the handler's job"


class Inherited(Lender):
    """A handler's job or block, as the threads and tasks that began inside it see it.

    It keeps its tenant after its end, because a task may run later. Only a job lends: a block's own thread
    may be using the vendor meanwhile, which would exceed `max`.
    """

    def __init__(self, source: Lender) -> None:
        is_held = source.may_lend if source.is_job else None
        super().__init__(
            source.key, source.job, is_held, source.tenant, source.may_borrow, None, COUNTED_FORMAT
        )
        self.attempt = source.attempt

    def __getstate__(self) -> dict[str, Any]:
        # In another process, only the cluster knows whether the job still runs.
        return vars(self) | {"_is_held": functools.partial(bool, self.may_lend())}

    def note_refusal(self) -> str:
        return "the handler's job"


def process_lenders(config: Config) -> list[Lender]:
    """Each client has its own, because the cluster may refuse one client and lend to another."""
    return [ProcessLender(config.quota_key(level.quota), level) for level in config.enclosing]


class Borrower:
    """A permit that may use the slot of an enclosing one."""

    def __init__(self, may_borrow: bool, outer: Sequence[Lender]) -> None:
        self.lender: Lender | None = None
        self._outer = outer
        self._may_borrow = may_borrow
        self._rejected: list[Lender] = []
        self._own_wait: asyncio.Task[None] | None = None

    def launch_fields(self, key: QuotaKey) -> dict[str, Any]:
        holder = self.lender.holder_for(key) if self.lender else None
        return {"borrows": holder.job, "borrows_attempt": holder.attempt} if holder else {}

    def borrow_from_process(self) -> None:
        """For a permit outside every block. This changes no lender, so any thread may call it."""
        if self._may_borrow:
            self.lender = next(filter(Lender.may_lend, self._outer), None)

    async def borrow_or(self, key: QuotaKey, wait: Callable[[], Coroutine[Any, Any, None]]) -> bool:
        """Borrows a slot and returns true, unless `wait` first gets the permit one of its own."""
        if self.lender:
            return True
        enclosing = _lenders(key, self._outer) if self._may_borrow else ()
        lenders = [it for it in enclosing if it not in self._rejected]
        if not lenders:
            await wait()
        elif free := next(filter(Lender.is_free, lenders), None):
            self._take(free)
        else:
            return await self._race(lenders, spawn(wait()))
        return self.lender is not None

    async def _race(self, lenders: list[Lender], own_wait: asyncio.Task[None]) -> bool:
        self._own_wait = own_wait
        for lender in lenders:
            lender.waiters[self] = None
        try:
            await own_wait
        except asyncio.CancelledError:
            if not self.lender:
                raise
            return True
        finally:
            self._own_wait = None
            for lender in lenders:
                lender.waiters.pop(self, None)
        return False

    def offer(self, lender: Lender) -> None:
        """Takes the slot, unless the wait has already ended."""
        own_wait, self._own_wait = self._own_wait, None
        if own_wait and own_wait.cancel():
            self._take(lender)

    def _take(self, lender: Lender) -> None:
        self.lender, lender.is_lent = lender, lender.is_exclusive

    def skip_lender(self, error: ApiError, warn_once: Callable[[str], None]) -> None:
        """Returns the slot of a lender that the cluster has rejected, so that the next one out is tried."""
        if self.lender:
            self._rejected.append(self.lender)
            cause = _TOO_OLD if error.code in _UNSUPPORTED_CODES else _REFUSED
            warn_once(f"cannot borrow from {self.lender.note_refusal()}: {cause}; {_CONSEQUENCE}")
        self._give_back()

    def end(self) -> None:
        """Returns the slot, if any, and borrows no other."""
        self._may_borrow, self._own_wait = False, None
        self._give_back()

    def _give_back(self) -> None:
        lender, self.lender = self.lender, None
        if lender:
            lender.is_lent = False
            lender.pass_on()


def _inherit_lenders(greenlet: Any) -> None:
    """Gives a greenlet, whose context starts empty, the blocks in which it is spawned.

    Reading its spawner's context later would also lend to greenlets that started before the block.
    """
    if (lenders := _enclosing.get()) and _enclosing not in (context := _green.context_of(greenlet)):
        context.run(_enclosing.set, lenders)


def open_blocks() -> list[Lender]:
    """The blocks and the handler's job around the caller, innermost first, even if they cannot lend."""
    return [lender for lender in _enclosing.get() + _origin.current().lenders if lender.is_in_block]


def forget_blocks() -> None:
    _enclosing.set(())


def _lenders(key: QuotaKey, outer: Sequence[Lender]) -> Iterator[Lender]:
    """The enclosing permits of the same cluster that may lend, innermost first."""
    for lender in (*_enclosing.get(), *_origin.current().lenders, *outer):
        if lender.key.urls & key.urls:
            if lender.may_lend():
                yield lender
            # `borrow=False` says that the outer slots are in use for the whole of its block.
            if not lender.may_borrow:
                return


def is_refusal(error: ApiError) -> bool:
    """Whether the cluster rejects the lender, or is too old to lend."""
    return error.field in ("borrows", "borrows_attempt") or error.code in _UNSUPPORTED_CODES


class GeneratorScope:
    """Encloses each step of a generator, so that its consumer does not borrow the generator's slot."""

    def __init__(self) -> None:
        self._other = _enclosing.get()

    def _swap(self) -> None:
        lenders, self._other = self._other, _enclosing.get()
        _enclosing.set(lenders)

    def __enter__(self) -> None:
        self._swap()

    def __exit__(self, *_: object) -> None:
        self._swap()
