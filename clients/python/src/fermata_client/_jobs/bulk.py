"""Submits many jobs in batches. Their IDs make each batch safe to repeat."""

import contextlib
import copy
import itertools
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, TypeVar, cast

from .._base import importing
from .._base.json import Json
from .._base.strict import check_names
from .._cluster import Cluster, declared
from .._errors import ApiError, FermataError, Unavailable
from .._http.call import GENERATED_IDS, Call, encode, error_of, is_transient, parts
from .job import AsyncJob, Job, read_job
from .job_task import CreateEvent, JobTask
from .submission import SubmitOptions, note_submitted, submission_body
from .submit_many_error import SubmitManyError

J = TypeVar("J", Job[Any], AsyncJob[Any])
_Outcome = Json | FermataError


class JobRequest(SubmitOptions, total=False):
    event: str


def numbered(field: str, items: Iterable[Any], body_of: Callable[[Any], Json]) -> Iterator[Json]:
    """Yields the body of each item. An error names the item."""
    if isinstance(items, Mapping | str):
        raise TypeError(f"{field}: expected a list of mappings, got {type(items).__name__}")
    for index, item in enumerate(items):
        try:
            if not isinstance(item, dict | Mapping):
                raise TypeError(f"expected a mapping, got {type(item).__name__}")
            yield body_of(item)
        except (TypeError, ValueError) as error:
            kind = TypeError if isinstance(error, TypeError) else ValueError
            raise kind(f"{field}[{index}]: {error}") from None


def bodies_of(cluster: Cluster, jobs: Iterable[JobRequest]) -> Iterator[Json]:
    def body_of(job: JobRequest) -> Json:
        check_names("submit_many()", job, JobRequest.__annotations__)
        options = dict(job)
        return submission_body(cluster, cast(str, options.pop("event", None)), cast(SubmitOptions, options))

    return numbered("jobs", jobs, body_of)


class _Item(NamedTuple):
    id: str
    has_chosen_id: bool
    body: Json
    encoded: bytes


class BulkSubmission:
    def __init__(
        self,
        cluster: Cluster,
        bodies: Iterable[Json],
        task: JobTask | None = None,
        create_event: CreateEvent | None = None,
    ) -> None:
        """Encodes every job, so that a bad one raises before any is sent."""
        importing.refuse_in_child("submit_many")
        self._cluster, self._task, self._create_event = cluster, task, create_event
        self._items: list[_Item] = []
        prefix = os.urandom(12).hex()
        for index, body in enumerate(bodies):
            has_chosen_id, id = "id" in body, body.setdefault("id", f"{prefix}{index:08x}")
            try:
                self._items.append(_Item(id, has_chosen_id, body, encode(body)))
            except (TypeError, ValueError) as error:
                raise TypeError(f"item {index} is not JSON: {error}") from None

    async def send(self, kind: type[J]) -> list[J]:
        outcomes: list[_Outcome] = []
        for start, part in parts([item.encoded for item in self._items]):
            items = self._items[start : start + len(part)]
            try:
                outcomes += await self._send_declared(items)
            except Unavailable as error:
                # Each further batch would wait for as long, and fail too.
                rest = itertools.repeat(Unavailable(f"not sent: {error}"))
                errors = itertools.chain([error] * len(part), rest)
                outcomes += map(_failure, self._items[start:], errors)
                break
            except FermataError as error:
                outcomes += [_failure(item, error) for item in items]
        results = [
            it if isinstance(it, FermataError) else kind(self._cluster, it, self._task) for it in outcomes
        ]
        if failed := [(index, it) for index, it in enumerate(outcomes) if isinstance(it, FermataError)]:
            index, cause = failed[0]
            summary = f"{len(failed)} of {len(results)} submissions failed"
            first = f"the first is item {index}: {type(cause).__name__}: {cause}"
            raise SubmitManyError(f"{summary}; {first}", results) from cause
        return cast(list[J], results)

    async def _send_declared(self, items: list[_Item]) -> list[_Outcome]:
        cluster = self._cluster
        if cluster.is_on_test_node and cluster.tasks:
            await cluster.tasks.prepare_test_node(cluster)
        for quota in {item.body.get("quota", "") for item in items}:
            await declared.store(cluster, quota)
        outcomes = await self._send(items)
        missing = [index for index, outcome in enumerate(outcomes) if _is_event_missing(outcome)]
        if self._create_event and missing:
            try:
                await self._create_event()
                repeated = await self._send([items[index] for index in missing])
            except FermataError as error:
                # The event may have been created or deleted meanwhile, so other jobs may be accepted.
                repeated = [_failure(items[index], error) for index in missing]
            for index, outcome in zip(missing, repeated, strict=True):
                outcomes[index] = outcome
        return outcomes

    async def _send(self, items: list[_Item]) -> list[_Outcome]:
        body = b'{"jobs":[%b]}' % b",".join([item.encoded for item in items])
        # A chosen ID may be that of a job which has ended, and a minimal response lacks its result.
        prefer = None if any(item.has_chosen_id for item in items) else f"return=minimal, {GENERATED_IDS}"
        results = (await self._cluster.send(Call("POST", "/v1/jobs", body, prefer=prefer)))["results"]
        outcomes: list[_Outcome] = []
        for item, result in zip(items, results, strict=True):
            if (status := result["status"]) >= 300:
                error = error_of(status, result["problem"])
                is_outage = is_transient(status, result["problem"])
                outcomes.append(_failure(item, Unavailable(str(error))) if is_outage else error)
                continue
            job = result["job"]
            note_submitted(item.body.get("event"), job, item.has_chosen_id)
            if prefer and job["state"] in ("complete", "aborted"):
                # A repeat after a failover has found it ended.
                with contextlib.suppress(FermataError):
                    job |= await read_job(self._cluster, job["id"])
            outcomes.append(job)
        return outcomes


def _is_event_missing(outcome: _Outcome) -> bool:
    return isinstance(outcome, ApiError) and outcome.code == "event_missing"


def _failure(item: _Item, cause: FermataError) -> FermataError:
    error = copy.copy(cause)
    if isinstance(error, Unavailable):
        error.job_id = item.id
    return error
