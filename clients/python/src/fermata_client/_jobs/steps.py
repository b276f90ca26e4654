"""The earlier steps of a workflow, as a later step's handler reads them."""

from collections.abc import AsyncIterator, Generator, Iterator, Mapping
from typing import Any

from .._base.json import Json
from .._base.strict import strict
from .._cluster import Cluster
from .._http.call import Call, path
from .job import AsyncJob, Children, Job
from .results import ChildCounts, child_counts_of, value_of


class StepChildren:
    """Reads a step's children page by page, with `for` or with `async for`."""

    def __init__(self, children: Children) -> None:
        self._children = children

    def __iter__(self) -> Iterator[Job]:
        return self._children.read()

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return self._children.aread()


@strict
class Step:
    """What an earlier step has produced, also if a rerun has reused it."""

    def __init__(self, cluster: Cluster, reader: str, node: str, data: Json) -> None:
        self._cluster, self._reader = cluster, reader
        self.node = node
        self.data = data

    def __repr__(self) -> str:
        return f"Step({self.node!r}, result={self.result!r})"

    @property
    def result(self) -> str:
        """`succeeded`, `failed`, `cancelled` or `skipped`."""
        return str(self.data["result"])

    @property
    def succeeded(self) -> bool:
        return self.result == "succeeded"

    @property
    def error(self) -> str | None:
        """Why it failed."""
        return self.data.get("error")

    @property
    def value(self) -> Any:
        """What its handler returned. Raises `FermataError` unless it has succeeded and that was stored."""
        return value_of(self.data, f"step {self.node!r}")

    @property
    def child_counts(self) -> ChildCounts | None:
        return child_counts_of(self.data)

    def children(self) -> StepChildren:
        """The jobs that it spawned, in that order, with their values."""
        return StepChildren(Children(self._cluster, self._reader, self.node))


class Steps(Mapping[str, Step]):
    """The steps that a job comes after, directly or not, by node.

    The first use reads them. A coroutine awaits this mapping first, so as not to block its event loop.
    """

    def __init__(self, job: str, cluster: Cluster | None) -> None:
        """Without `cluster`, the job has no earlier steps."""
        self._job, self._cluster = job, cluster
        self._steps: dict[str, Step] | None = None

    def __repr__(self) -> str:
        return f"Steps({self._job!r})"

    def __getitem__(self, node: str) -> Step:
        steps = self._read()
        if node not in steps:
            known = f"expected {', '.join(map(repr, steps))}" if steps else "it has none"
            raise KeyError(f"job {self._job} has no earlier step {node!r}; {known}")
        return steps[node]

    def __iter__(self) -> Iterator[str]:
        return iter(self._read())

    def __len__(self) -> int:
        return len(self._read())

    def __await__(self) -> Generator[Any, None, "Steps"]:
        if self._cluster and self._steps is None:
            yield from self._cluster.arun(self._load(self._cluster)).__await__()
        return self

    def _read(self) -> dict[str, Step]:
        if self._cluster and self._steps is None:
            self._cluster.wait(self._load(self._cluster))
        return self._steps or {}

    async def _load(self, cluster: Cluster) -> None:
        steps = (await cluster.send_for_attempt(Call("GET", path("jobs", self._job, "steps"))))["steps"]
        self._steps = {node: Step(cluster, self._job, node, data) for node, data in steps.items()}
