"""The object that takes a declared function's place."""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeVar, cast, overload

from .._base.json import Json
from .._base.strict import strict
from .._cluster import Cluster
from .._jobs.bulk import BulkSubmission, numbered
from .._jobs.job import AsyncJob, Job
from .._jobs.running_job import current_job
from .._jobs.submission import Submission, SubmitOptions, submission_body
from . import registry
from .declaration import Declaration
from .options import TaskSubmitOptions, submit_options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

P = ParamSpec("P")
R = TypeVar("R")
"""What a plain call returns."""
V = TypeVar("V")
"""A job's value, which for a coroutine function is not `R`."""

_CHILD_OPTIONS = ("tenant", "cost", "priority", "delay")
# With the last three, `inspect.iscoroutinefunction` tells frameworks whether to await a call.
_FUNCTION_ATTRIBUTES = (*functools.WRAPPER_ASSIGNMENTS, "__code__", "__defaults__", "__kwdefaults__")


@strict
class _Task(Generic[P, R]):
    __name__: str
    __qualname__: str

    def __init__(self, cluster: Cluster, declaration: Declaration) -> None:
        functools.update_wrapper(self, declaration.function, _FUNCTION_ATTRIBUTES, updated=())
        self._cluster, self._declaration = cluster, declaration
        self._given: Json = {}
        self._options: Json = {}
        """Those that were given, as `submit` takes them."""
        self._original: Self | None = None

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.name!r})"

    def __reduce__(self) -> str | tuple[Any, ...]:
        # By name, as a function is.
        return (_with_options, (self._original, self._given)) if self._original else self.__qualname__

    @property
    def name(self) -> str:
        """The ID of its event."""
        return self._declaration.name

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs the function here, without a job."""
        return cast(R, self._declaration.function(*args, **kwargs))

    def options(self, **options: Unpack[TaskSubmitOptions]) -> Self:
        """Returns a copy whose submissions and children have these options."""
        task = object.__new__(type(self))
        vars(task).update(vars(self))
        task._original, task._given = self._original or self, self._given | dict(options)
        task._options = submit_options(task._given, self._declaration.fields.get("key", f"task:{self.name}"))
        return task

    def spawn(self, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Adds a child to the running job, as `RunningJob.spawn` does."""
        job = current_job(f"{self.name}.spawn()")
        with job._spawned.noting_error():
            for name, value in self._given.items():
                if value is not None and name not in _CHILD_OPTIONS:
                    raise TypeError(f"{name}: a child cannot have it; expected {', '.join(_CHILD_OPTIONS)}")
            params = self._declaration.signature.params_of(args, kwargs)
        job.spawn(self.name, params=params, **self._options)

    def _submission(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Submission:
        options = self._options | {"params": self._declaration.signature.params_of(args, kwargs)}
        return Submission(self._cluster, self.name, cast(SubmitOptions, options), self._create_event)

    def _bulk(self, arguments: Iterable[Mapping[str, Any]]) -> BulkSubmission:
        for name in self._options.keys() & {"id", "dedup_key"}:
            raise TypeError(f"{name}: each job needs its own; use submit, or the client's submit_many")
        shared = submission_body(self._cluster, self.name, cast(SubmitOptions, self._options))
        params_of = self._declaration.signature.params_by_name
        bodies = numbered("arguments", arguments, lambda item: shared | {"params": params_of(item)})
        return BulkSubmission(self._cluster, bodies, self._declaration, self._create_event)

    async def _create_event(self) -> None:
        await registry.create(self._cluster, self._declaration)


def _with_options(task: _Task[..., Any], options: Json) -> object:
    return task.options(**options)


@strict
class Task(_Task[P, R], Generic[P, R, V]):
    """A function that `Fermata.task` has declared."""

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[V]:
        """Submits a job that calls the function with these arguments."""
        return Job(self._cluster, self._submission(args, kwargs).run(), self._declaration)

    def submit_many(self, arguments: Iterable[Mapping[str, Any]]) -> list[Job[V]]:
        """Submits a job for each mapping of keyword arguments. Raises `SubmitManyError` if any fails."""
        return self._cluster.run(self._bulk(arguments).send(Job))


@strict
class AsyncTask(_Task[P, R], Generic[P, R, V]):
    """A function that `AsyncFermata.task` has declared."""

    async def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncJob[V]:
        """Submits a job that calls the function with these arguments."""
        return AsyncJob(self._cluster, await self._submission(args, kwargs).arun(), self._declaration)

    async def submit_many(self, arguments: Iterable[Mapping[str, Any]]) -> list[AsyncJob[V]]:
        """Submits a job for each mapping of keyword arguments. Raises `SubmitManyError` if any fails."""
        return await self._cluster.arun(self._bulk(arguments).send(AsyncJob))


AnyTask = Task[..., Any, Any] | AsyncTask[..., Any, Any]


class TaskDecorator(Protocol):
    @overload
    def __call__(
        self, function: Callable[P, Coroutine[Any, Any, V]], /
    ) -> Task[P, Coroutine[Any, Any, V], V]: ...
    @overload
    def __call__(self, function: Callable[P, V], /) -> Task[P, V, V]: ...


class AsyncTaskDecorator(Protocol):
    @overload
    def __call__(
        self, function: Callable[P, Coroutine[Any, Any, V]], /
    ) -> AsyncTask[P, Coroutine[Any, Any, V], V]: ...
    @overload
    def __call__(self, function: Callable[P, V], /) -> AsyncTask[P, V, V]: ...
