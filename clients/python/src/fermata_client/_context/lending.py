"""Lets a nested permit borrow the slot of an enclosing one, which would otherwise wait for it for ever.

A permit names the innermost enclosing one, and the cluster does the rest.

The `fermata exec` permits and `fermata worker` job that the process runs under enclose all of its blocks.
"""

import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .._base.enclosing import Level
from .._config import Config, QuotaKey
from .._errors import ApiError
from . import origin
from .lender import Lender, enclosing

_REFUSED = "it has ended, or belongs to another owner or cluster"
_CONSEQUENCE = "a permit that needs its slot will wait for it"


class ProcessLender(Lender):
    """A permit or job that the whole process runs under. Only the cluster knows whether it still runs."""

    def __init__(self, key: QuotaKey, level: Level) -> None:
        job = level.lender or ""
        super().__init__(key, job, lambda: bool(job), level.tenant, True)
        self.attempt = level.attempt

    def note_refusal(self) -> str:
        self.end()
        return f"job {self.job}, which this process runs under"


class JobLender(Lender):
    """The job of a handler, which lends until the handler returns."""

    def __init__(self, config: Config, job: str, attempt: int, tenant: str | None) -> None:
        super().__init__(config.quota_key(""), job, lambda: True, tenant, True)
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
        super().__init__(source.key, source.job, is_held, source.tenant, source.may_borrow)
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

    def submission_fields(self) -> dict[str, Any]:
        return {"borrows": self.lender.job, "borrows_attempt": self.lender.attempt} if self.lender else {}

    def borrow_from_process(self) -> None:
        """For a permit outside every block."""
        if self._may_borrow:
            self.lender = next(filter(Lender.may_lend, self._outer), None)

    def choose_lender(self, key: QuotaKey) -> Lender | None:
        """Keeps its lender, or else chooses the innermost one that the cluster has not rejected."""
        if self._may_borrow and not self.lender:
            self.lender = next((it for it in _lenders(key, self._outer) if it not in self._rejected), None)
        return self.lender

    def skip_lender(self, warn_once: Callable[[str], None]) -> None:
        """Drops a lender that the cluster has rejected, so that the next one out is tried."""
        if lender := self.lender:
            self._rejected.append(lender)
            self.lender = None
            warn_once(f"cannot borrow from {lender.note_refusal()}: {_REFUSED}; {_CONSEQUENCE}")


def open_blocks() -> list[Lender]:
    """The blocks and the handler's job around the caller, innermost first, even if they cannot lend."""
    return [lender for lender in enclosing.get() + origin.current().lenders if lender.is_in_block]


def forget_blocks() -> None:
    enclosing.set(())


def _lenders(key: QuotaKey, outer: Sequence[Lender]) -> Iterator[Lender]:
    """The enclosing permits of the same cluster that may lend, innermost first."""
    for lender in (*enclosing.get(), *origin.current().lenders, *outer):
        if lender.key.urls & key.urls:
            if lender.may_lend():
                yield lender
            # `borrow=False` says that the outer slots are in use for the whole of its block.
            if not lender.may_borrow:
                return


def is_refusal(error: ApiError) -> bool:
    """Whether the cluster rejects the lender."""
    return error.field in ("borrows", "borrows_attempt")


class GeneratorScope:
    """Encloses each step of a generator, so that its consumer does not borrow the generator's slot."""

    def __init__(self) -> None:
        self._other = enclosing.get()

    def _swap(self) -> None:
        lenders, self._other = self._other, enclosing.get()
        enclosing.set(lenders)

    def __enter__(self) -> None:
        self._swap()

    def __exit__(self, *_: object) -> None:
        self._swap()
