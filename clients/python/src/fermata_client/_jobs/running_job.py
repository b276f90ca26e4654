"""The argument of a handler."""

import contextlib
import functools
import json
import math
import time
from collections.abc import Mapping
from contextvars import Token
from datetime import datetime
from types import EllipsisType
from typing import Any, SupportsFloat, TypeVar

from .._base import costs as _costs
from .._base.json import Json, present
from .._base.options import DURATION_MAX_S, Duration, boolean
from .._base.runtime import log
from .._base.strict import strict
from .._context import origin
from .._context.attempt import Attempt
from .job_task import JobTask
from .results import JobProgress
from .spawned import Spawned, encode_child
from .steps import Steps

C = TypeVar("C", bound=type)

# The largest integer that every JSON parser keeps exact.
COUNT_MAX = 2**53 - 1


def _noting_spawn_errors(cls: C) -> C:
    """Encloses the checks of `strict`, because a wrong argument must fail the attempt too."""
    spawn = vars(cls)["spawn"]

    @functools.wraps(spawn)
    def call(job: "RunningJob", /, *args: Any, **options: Any) -> None:
        with job._spawned.noting_error():
            if "dedup_key" in options:
                raise TypeError("dedup_key: a child cannot have one, because it could join another job")
            spawn(job, *args, **options)

    cls.spawn = call  # type: ignore[attr-defined]
    return cls


@_noting_spawn_errors
@strict
class RunningJob:
    """One attempt of a job. A unit test can create one, and pass it to a handler.

    In a `with` block it is the current job, for a plain call of a task.
    """

    def __init__(
        self,
        *,
        id: str = "test",
        event: str = "test",
        params: Any = None,
        tenant: str | None = None,
        attempt: int = 1,
        scheduled_at: datetime | None = None,
        first_run: str | None = None,
    ) -> None:
        self.id = id
        self.event = event
        self.params: Any = {} if params is None else params
        self.tenant = tenant
        self.attempt = attempt
        """Counts from 1. A start that was refunded has used a number too."""
        self.scheduled_at = scheduled_at
        """The due time, if a schedule submitted the job."""
        self.first_run = first_run
        """For a step, the ID of its workflow's run, or of the first run if that is a rerun."""
        self.reported: Json = {}
        """What `report` has recorded, in the form of the HTTP API."""
        self._attempt = Attempt(id)
        self._warned: set[str] = set()
        self._spawned = Spawned()
        self._task: JobTask | None = None
        self._tokens: list[Token[origin.Origin]] = []

    def __enter__(self) -> "RunningJob":
        self._tokens.append(origin.variable.set(origin.Origin(None, job=self)))
        return self

    def __exit__(self, *_: object) -> None:
        origin.variable.reset(self._tokens.pop())

    def __repr__(self) -> str:
        return f"RunningJob({self.id!r}, event={self.event!r}, attempt={self.attempt})"

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of the job's submission."""
        return self._attempt.traceparent

    @functools.cached_property
    def steps(self) -> Steps:
        """The steps that it comes after, by node. A coroutine uses `await job.steps`."""
        return Steps(self.id, None)

    @property
    def spawned(self) -> list[Json]:
        """For unit tests: what `spawn` has recorded, in the form of the HTTP API."""
        return [json.loads(child) for child in self._spawned.children]

    @property
    def logged(self) -> list[str]:
        """For unit tests: the lines in the last 256 KiB that `log` has recorded."""
        return self._attempt.output.read(0)[1].split("\n")[:-1]

    @property
    def reported_progress(self) -> JobProgress | None:
        """For unit tests: what `progress` has last recorded."""
        progress = self._attempt.output.progress()
        return JobProgress(done=progress[0], total=progress[1]) if progress else None

    def log(self, text: object) -> None:
        """Appends a line to the job's output, without a request. Once the attempt has ended, it does nothing.

        Readers can follow the output while the job runs, and the job's result stores its end.
        """
        try:
            line = str(text)
        except Exception:
            self._warn_once("log", f"its {type(text).__name__} cannot be converted to text")
        else:
            self._attempt.log(line)

    def progress(self, done: SupportsFloat, total: SupportsFloat) -> None:
        """Records how far the job is, rounded to whole numbers from 0. It is cheap, and never raises."""
        try:
            counts = _count(done), _count(total)
        except Exception:
            self._warn_once("progress", f"expected two numbers, got {_shown(done)} and {_shown(total)}")
        else:
            self._attempt.output.set_progress(*counts)

    def _warn_once(self, method: str, why: str) -> None:
        """A call that only informs must not fail the job, and may be in a tight loop."""
        if method not in self._warned:
            self._warned.add(method)
            log.warning("job %s: ignoring a call of %s(): %s", self.id, method, why)

    def spawn(
        self,
        event: str,
        *,
        params: Mapping[str, Any] | None = None,
        tenant: str | None = None,
        cost: Mapping[str, float] | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
    ) -> None:
        """Adds a child, without a request. It starts once this attempt has succeeded, and `delay` has passed.

        The job ends when all its children have. A child's default tenant and priority are its event's, or
        else this job's.
        If this raises, the attempt fails even if the handler catches the error.
        """
        self._spawned.add(encode_child(event, params, tenant, cost, priority, delay))

    def check(self) -> None:
        """Raises `JobStopped` once the job must stop. This needs no request."""
        self._attempt.check()

    def report(
        self,
        *,
        cost: Mapping[str, float] | None = None,
        throttled: float | str | EllipsisType = ...,
        window: str | None = None,
        tenant_only: bool = False,
        retry: bool | None = None,
    ) -> None:
        """Adds to the job's result. A later report replaces only the values that it sets.

        `throttled` is the vendor's delay in seconds, or its `Retry-After` header. The job's quota or
        windows then back off, or only its `window` or its tenant, and the job is requeued.

        `retry=False` says that the job must not run again, and cannot be taken back. It blocks until the
        cluster has stored that, also in a coroutine, and raises `JobStopped` if the cluster cannot.
        """
        costs = self.reported.get("cost", {}) | _costs.checked(cost)
        if len(costs) > _costs.COST_NAMES_MAX or not all(isinstance(unit, str) for unit in costs):
            raise ValueError(f"cost: expected up to {_costs.COST_NAMES_MAX} names of units, got {cost!r}")
        if not (window is None or isinstance(window, str)):
            raise TypeError(f"window: expected the ID of a window, got {window!r}")
        for field, name in [("window", window or ""), *(("cost", unit) for unit in costs)]:
            # It could not be encoded, along with the results of other jobs.
            if any("\ud800" <= char <= "\udfff" for char in name):
                raise ValueError(f"{field}: expected a name without a lone surrogate, got {name!r}")
        scope = present(window=window, tenant=boolean("tenant_only", tenant_only) or None)
        if len(scope) > 1 or (scope and throttled is ...):
            raise ValueError("window, tenant_only: expected at most one, and only with throttled")
        fields = present(
            cost=costs or None,
            throttled=None if throttled is ... else {"retry_after_s": _delay(throttled), **scope},
            retry=None if retry is None else boolean("retry", retry),
        )
        if retry and self.reported.get("retry") is False:
            log.warning("job %s has declined a retry, so retry=True has no effect", self.id)
            del fields["retry"]
        self.reported |= fields
        self._attempt.on_report()
        if retry is False:
            self._attempt.wait_for_decline()


def current_job(caller: str) -> RunningJob:
    if isinstance(job := origin.current().job, RunningJob):
        return job
    raise RuntimeError(f"{caller} works only in a running job; in a unit test, use `with RunningJob():`")


def _count(value: Any) -> int:
    """Raises for NaN, and for anything but a number."""
    if value <= 0:
        return 0
    return COUNT_MAX if value >= COUNT_MAX else round(float(value))


def _shown(value: object) -> str:
    """Another type's `repr` may raise."""
    return repr(value) if type(value) is float else type(value).__name__


def _delay(throttled: float | str) -> float:
    """Rejects None, the value of a missing header, because ignoring it would let the job succeed."""
    seconds = math.nan
    if isinstance(throttled, str):
        # It loads `email` and the vendors' rules, which a program that only submits does not need.
        from .._quotas.reset_times import http_date

        with contextlib.suppress(ValueError):
            date = http_date(throttled)
            seconds = float(throttled) if date is None else date - time.time()
    elif _costs.is_number(throttled):
        seconds = throttled
    if math.isnan(seconds):
        raise ValueError(f"throttled: expected seconds or an HTTP date, got {throttled!r}")
    return float(min(max(seconds, 0), DURATION_MAX_S))
