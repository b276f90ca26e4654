"""The synchronous and asyncio clients.

Methods import the quotas, meters and worker when they need them, so that other programs start sooner.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, overload

from ._base import routing
from ._base.json import Json, present
from ._base.options import Tenant, boolean, integer
from ._base.rates import Rates, lifted_rate, listed, parse_rates
from ._base.strict import check_names, strict
from ._cluster import Cluster, declared
from ._config import Config, FilePath
from ._context import propagation
from ._http.call import Call, path
from ._jobs import job as _job
from ._jobs.bulk import BulkSubmission, JobRequest, bodies_of
from ._jobs.job import AsyncJob, Job
from ._jobs.running_job import RunningJob, current_job
from ._jobs.submission import Submission, SubmitOptions
from ._tasks import main_module, registry
from ._tasks.declaration import Declaration
from ._tasks.options import TaskOptions
from ._tasks.registry import DefinedTasks
from ._tasks.task import AnyTask, AsyncTask, AsyncTaskDecorator, P, Task, TaskDecorator, V
from ._vendors.options import HttpOptions
from ._worker.options import WorkerOptions, checked

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    import httpx2
    from typing_extensions import Self, Unpack

    from ._quota import AsyncQuota, Quota
    from ._vendors.limiter import QuotaChoice
    from ._vendors.presets import Preset
    from ._worker.worker import AsyncHandler, AsyncWorker, Handler, Worker


class Definition(TypedDict, total=False):
    max: int | None
    """Permits and jobs that may run at once."""
    queue: int | None
    rate: Rates | None
    """One rate or a list, such as `"100/1m"`, `"500usd/month"` or `"tokens=90000/1m,burst=20000"`."""
    per_tenant: Mapping[str, Any] | None
    """`max`, `queue` and `rate` for each tenant."""
    reserve_percent: int | None
    parents: str | Sequence[str] | None
    """The names of quotas that all work of this one must also pass."""
    plans: Mapping[str, Mapping[str, Any]] | None
    """Named changes to `per_tenant`, which may also have a `weight`. `"none"` lifts a limit."""
    follow_vendor: bool | None
    """Whether reports of the vendor's limits may lower the rates for a while."""
    units: str | Sequence[str] | None
    """Units that it accepts and records although no rate limits them."""


class StoredDefinition(Definition, total=False):
    """Adds the fields of the HTTP API, so that the result of `Quota.get` can be edited and stored."""

    rates: Rates | None
    revision: int | None
    pool: str | None
    usage: Mapping[str, Any] | None


def _limits(definition: Mapping[str, Any]) -> Json:
    body = present(**definition)
    for name in body.keys() & {"max", "queue", "reserve_percent", "weight"}:
        body[name] = integer(name, body[name])
    if "rate" in body or "rates" in body:
        body["rates"] = parse_rates(body.pop("rate", [])) + parse_rates(body.get("rates", []))
    if "per_tenant" in body:
        body["per_tenant"] = _limits(_tenant_limits("per_tenant", body["per_tenant"]))
    for name, kind in (("parents", "quotas"), ("units", "units")):
        if name in body:
            body[name] = _names(name, body[name], kind)
    if "plans" in body:
        body["plans"] = _plans(body["plans"])
    boolean("follow_vendor", body.get("follow_vendor", False))
    return body


def _tenant_limits(field: str, limits: object, *other_names: str) -> Mapping[str, Any]:
    if not isinstance(limits, Mapping):
        raise TypeError(f'{field}: expected a mapping such as {{"max": 2}}, got {limits!r}')
    check_names(field, limits, ("max", "queue", "rate", "rates", *other_names))
    return limits


def _names(field: str, value: object, kind: str) -> list[str]:
    names = [value] if isinstance(value, str) else value
    if not (isinstance(names, Sequence) and all(isinstance(name, str) for name in names)):
        raise TypeError(f"{field}: expected names of {kind}, got {value!r}")
    return list(names)


def _plans(plans: object) -> Json:
    if not isinstance(plans, Mapping):
        raise TypeError(f'plans: expected a mapping such as {{"gold": {{"max": 10}}}}, got {plans!r}')
    return {name: _plan(f"plans[{name!r}]", plan) for name, plan in plans.items()}


def _plan(field: str, options: object) -> Json:
    plan = present(**_tenant_limits(field, options, "weight", "none"))
    lifted = _names(f"{field}['none']", plan.pop("none", []), "limits")
    for name in ("max", "queue"):
        if plan.get(name) == "none":
            lifted.append(name)
            del plan[name]
    if "rate" in plan:
        rates = listed(plan["rate"])
        lifted += filter(None, map(lifted_rate, rates))
        plan["rate"] = [rate for rate in rates if not lifted_rate(rate)]
    return _limits(plan) | present(none=lifted or None)


def _definition_call(name: str, body: Json) -> Call:
    # With a revision, it is a stored quota that was read and edited. That has an admin's limits too, which
    # must not count as the code's.
    if "revision" in body:
        return Call("PUT", path("quotas", name), body)
    return Call("POST", path("quotas", name, "define"), body)


@strict
class _Client:
    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        api_key: str | None = None,
        api_key_file: FilePath | None = None,
        ca_cert: FilePath | None = None,
        fail_open: bool = False,
        unavailable_timeout: float | None = None,
    ) -> None:
        """Sends no request. Absent arguments come from the CLI's `FERMATA_*` variables.

        `unavailable_timeout` is how many seconds a request looks for a leader. After that, permits,
        takes and charges raise `Unavailable`, or with `fail_open` log a warning and go on unlimited.
        """
        environment: Mapping[str, str] = os.environ
        if router := routing.router():
            if url is not None:
                environment = router.variables(url)
            elif router.is_routing():
                # The test node needs no credentials, so their files need not exist.
                api_key = api_key_file = ca_cert = None
                environment = {"FERMATA_URL": routing.NO_NODE_URL}
        config = Config(url, api_key, api_key_file, ca_cert, fail_open, unavailable_timeout, environment)
        self._cluster = Cluster(config, is_routable=url is None)
        self._cluster.tasks = registry.Registry()
        main_module.join_twin(self._cluster)

    def context(self, *, tenant: Tenant = None, priority: int | None = None) -> AbstractContextManager[None]:
        """Sets the defaults of every call in a `with` block, including those of wrapped HTTP clients."""
        return propagation.context(tenant, priority)

    def current_job(self) -> RunningJob:
        """The job that this code runs in. Outside of one, it raises `RuntimeError`."""
        return current_job("current_job()")

    def _task(
        self, kind: Callable[[Cluster, Declaration], AnyTask], function: Any, options: TaskOptions
    ) -> Any:
        if function is None:
            return functools.partial(self._task, kind, options=options)
        declaration = Declaration(self._cluster, function, dict(options))
        declaration.add_to(registry.registry_of(self._cluster).by_name)
        return kind(self._cluster, declaration)

    def _declare(self, name: str, definition: Definition) -> None:
        if definition:
            self._cluster.declared.add(name, _limits(definition))

    async def _define(self, name: str, definition: StoredDefinition) -> None:
        body = _limits(definition)
        stored = await self._cluster.send(_definition_call(name, body))
        self._cluster.declared.supersede(name, self._cluster.sender.epoch)
        declared.log_warnings(self._cluster, name, stored)
        if self._cluster.test_node and (router := routing.router()):
            router.remember(name, present(**body | {"revision": None}))


@strict
class Fermata(_Client):
    """A client for one cluster. It can be shared between threads, and survives a fork."""

    def quota(self, name: str, **definition: Unpack[Definition]) -> Quota:
        """Names a quota, without a request. With limits, its first use creates it or lowers it to them."""
        from ._quota import Quota

        self._declare(name, definition)
        return Quota(self._cluster, name)

    def transport(
        self,
        preset: str | Preset = "default",
        *,
        quota: QuotaChoice,
        inner: Any = None,
        **options: Unpack[HttpOptions],
    ) -> Any:
        """Like `Quota.transport`, with a quota that may differ by model or by request."""
        from ._vendors.limiter import Limiter
        from ._vendors.transport import Transport

        return Transport(Limiter(self._cluster, quota, preset, options), inner)

    def http_client(
        self, preset: str | Preset = "default", *, quota: QuotaChoice, **options: Unpack[HttpOptions]
    ) -> httpx2.Client:
        """Like `Quota.http_client`, with a quota that may differ by model or by request."""
        from ._vendors.sdk_clients import Client

        return Client(self.transport(preset, quota=quota, **options))

    def define_quota(self, name: str, **definition: Unpack[StoredDefinition]) -> Quota:
        """Sets these limits, and removes those that code has set and now omits. This needs an admin key."""
        self._cluster.run(self._define(name, definition))
        return self.quota(name)

    def submit(self, event: str | None = None, **options: Unpack[SubmitOptions]) -> Job:
        """Submits a job for a worker."""
        return Job(self._cluster, Submission(self._cluster, event, options).run())

    def submit_many(self, jobs: Iterable[JobRequest]) -> list[Job]:
        """Submits jobs in batches, each with `event` and the options of `submit`.

        Returns the jobs in order. If any item fails, it raises `SubmitManyError` with the outcome of each.
        """
        return self._cluster.run(BulkSubmission(self._cluster, bodies_of(self._cluster, jobs)).send(Job))

    def job(self, id: str) -> Job:
        """Reads a job."""
        return Job(self._cluster, self._cluster.run(_job.read_job(self._cluster, id)))

    @overload
    def task(
        self, function: Callable[P, Coroutine[Any, Any, V]], /, **options: Unpack[TaskOptions]
    ) -> Task[P, Coroutine[Any, Any, V], V]: ...
    @overload
    def task(self, function: Callable[P, V], /, **options: Unpack[TaskOptions]) -> Task[P, V, V]: ...
    @overload
    def task(self, /, **options: Unpack[TaskOptions]) -> TaskDecorator: ...
    def task(self, function: Any = None, /, **options: Unpack[TaskOptions]) -> Any:
        """As a decorator, declares an event and its function, without a request."""
        return self._task(Task, function, options)

    def define_tasks(self, *, dry_run: bool = False) -> DefinedTasks:
        """Makes the events what this client's tasks declare. This needs an admin key."""
        return self._cluster.run(registry.define(self._cluster, boolean("dry_run", dry_run)))

    def worker(
        self,
        handlers: Mapping[str, Handler] | Collection[AnyTask] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> Worker:
        """Creates a worker for all declared tasks, for a list of them, or with a function for each event.

        It sends no request until it is run.
        """
        from ._worker.worker import Worker

        return Worker(
            self._cluster, checked(handlers, registry.tasks_of(self._cluster), options, is_async=False)
        )

    def close(self) -> None:
        """Releases this client's permits. Its waits and later calls raise `FermataError`."""
        self._cluster.is_closed = True
        self._cluster.run(self._cluster.close(), is_close=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@strict
class AsyncFermata(_Client):
    """An asyncio client for one cluster. It can be shared between event loops, and survives a fork."""

    def quota(self, name: str, **definition: Unpack[Definition]) -> AsyncQuota:
        """Names a quota, without a request. With limits, its first use creates it or lowers it to them."""
        from ._quota import AsyncQuota

        self._declare(name, definition)
        return AsyncQuota(self._cluster, name)

    def transport(
        self,
        preset: str | Preset = "default",
        *,
        quota: QuotaChoice,
        inner: Any = None,
        **options: Unpack[HttpOptions],
    ) -> Any:
        """Like `AsyncQuota.transport`, with a quota that may differ by model or by request."""
        from ._vendors.limiter import Limiter
        from ._vendors.transport import AsyncTransport

        return AsyncTransport(Limiter(self._cluster, quota, preset, options), inner)

    def http_client(
        self, preset: str | Preset = "default", *, quota: QuotaChoice, **options: Unpack[HttpOptions]
    ) -> httpx2.AsyncClient:
        """Like `AsyncQuota.http_client`, with a quota that may differ by model or by request."""
        from ._vendors.sdk_clients import AsyncClient

        return AsyncClient(self.transport(preset, quota=quota, **options))

    async def define_quota(self, name: str, **definition: Unpack[StoredDefinition]) -> AsyncQuota:
        """Sets these limits, and removes those that code has set and now omits. This needs an admin key."""
        await self._cluster.arun(self._define(name, definition))
        return self.quota(name)

    async def submit(self, event: str | None = None, **options: Unpack[SubmitOptions]) -> AsyncJob:
        """Submits a job for a worker."""
        return AsyncJob(self._cluster, await Submission(self._cluster, event, options).arun())

    async def submit_many(self, jobs: Iterable[JobRequest]) -> list[AsyncJob]:
        """Like `Fermata.submit_many`."""
        bulk = BulkSubmission(self._cluster, bodies_of(self._cluster, jobs))
        return await self._cluster.arun(bulk.send(AsyncJob))

    async def job(self, id: str) -> AsyncJob:
        """Reads a job."""
        return AsyncJob(self._cluster, await self._cluster.arun(_job.read_job(self._cluster, id)))

    @overload
    def task(
        self, function: Callable[P, Coroutine[Any, Any, V]], /, **options: Unpack[TaskOptions]
    ) -> AsyncTask[P, Coroutine[Any, Any, V], V]: ...
    @overload
    def task(self, function: Callable[P, V], /, **options: Unpack[TaskOptions]) -> AsyncTask[P, V, V]: ...
    @overload
    def task(self, /, **options: Unpack[TaskOptions]) -> AsyncTaskDecorator: ...
    def task(self, function: Any = None, /, **options: Unpack[TaskOptions]) -> Any:
        """As a decorator, declares an event and its function, without a request."""
        return self._task(AsyncTask, function, options)

    async def define_tasks(self, *, dry_run: bool = False) -> DefinedTasks:
        """Makes the events what this client's tasks declare. This needs an admin key."""
        return await self._cluster.arun(registry.define(self._cluster, boolean("dry_run", dry_run)))

    def worker(
        self,
        handlers: Mapping[str, AsyncHandler] | Collection[AnyTask] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> AsyncWorker:
        """Like `Fermata.worker`, but a mapping has a coroutine function for each event."""
        from ._worker.worker import AsyncWorker

        settings = checked(handlers, registry.tasks_of(self._cluster), options, is_async=True)
        return AsyncWorker(self._cluster, settings)

    async def close(self) -> None:
        """Releases this client's permits. Its waits and later calls raise `FermataError`."""
        self._cluster.is_closed = True
        await self._cluster.arun(self._cluster.close(), is_close=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def node_client(url: str) -> Fermata:
    """A client of a test node, which ignores the environment."""
    client = Fermata.__new__(Fermata)
    client._cluster = Cluster(Config(url, None, None, None, False, None, {}), is_routable=False)
    client._cluster.tasks = registry.Registry()
    client._cluster.is_fixture_client = True
    return client


def declare_test_tasks(client: Fermata) -> None:
    """Creates the events of the application's tasks on a test node."""
    if registry.tasks_of(client._cluster):
        client._cluster.run(registry.registry_of(client._cluster).prepare_test_node(client._cluster))


def define_quotas(url: str, bodies: Mapping[str, Json]) -> None:
    """Repeats earlier definitions on a new test node, except those whose parent ended with its test."""
    pending = dict(bodies)
    defined: set[str] = set()
    with node_client(url) as client:
        while ready := [name for name in pending if defined.issuperset(pending[name].get("parents", []))]:
            for name in ready:
                client._cluster.run(client._cluster.send(_definition_call(name, pending.pop(name))))
            defined.update(ready)
