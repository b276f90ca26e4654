"""A client's tasks, and the requests that merge them into the cluster's events."""

import contextlib
from collections.abc import MutableMapping, Sequence
from dataclasses import dataclass

from .._base import importing
from .._base.json import Json, present
from .._base.strict import strict
from .._cluster import Cluster, declared, routable_clusters
from .._errors import ApiError
from .._http.call import Call, path
from .declaration import Declaration


@strict
@dataclass(frozen=True, kw_only=True)
class DefinedTask:
    name: str
    result: str
    """`created`, `updated` or `unchanged`."""
    changes: list[str]
    """Such as `max: 5 -> 3`."""


@strict
@dataclass(frozen=True, kw_only=True)
class DefinedTasks:
    """What `define_tasks` has changed, or in a dry run would change. Its string is a readable list."""

    tasks: list[DefinedTask]
    warnings: list[str]
    dry_run: bool

    def __str__(self) -> str:
        lines = []
        for task in self.tasks:
            verb = "would be " if self.dry_run and task.result != "unchanged" else ""
            lines += [f"{task.name}: {verb}{task.result}", *(f"  {change}" for change in task.changes)]
        return "\n".join([*lines, *(f"warning: {warning}" for warning in self.warnings)]) or "no tasks"


class Registry:
    def __init__(self) -> None:
        self.by_name: MutableMapping[str, Declaration] = {}
        self._on_test_node: set[Declaration] = set()

    async def prepare_test_node(self, cluster: Cluster) -> None:
        """Creates the events of the tasks that this client has not yet declared on its test node."""
        if not (tasks := [task for task in tasks_of(cluster) if task not in self._on_test_node]):
            return
        await disable_sample_worker(cluster)
        try:
            await declare(cluster, tasks)
            self._on_test_node.update(tasks)
        except ApiError:
            # The test may yet define a missing quota. If not, the task's submission or worker has the error.
            for task in tasks:
                with contextlib.suppress(ApiError):
                    await declare(cluster, [task])
                    self._on_test_node.add(task)

    def forget_test_node(self) -> None:
        self._on_test_node.clear()


def registry_of(cluster: Cluster) -> Registry:
    """An unpickled client gets one when it first needs it."""
    if not isinstance(cluster.tasks, Registry):
        cluster.tasks = Registry()
    return cluster.tasks


def tasks_of(cluster: Cluster) -> list[Declaration]:
    """The pytest fixture stands for the application's clients, so it also has their tasks."""
    clusters = [cluster, *routable_clusters()] if cluster.is_fixture_client else [cluster]
    registries = [each.tasks for each in clusters if isinstance(each.tasks, Registry)]
    tasks = [task for registry in registries for task in list(registry.by_name.values())]
    # The last of a name wins, because each test may build the application anew.
    return list({task.name: task for task in sorted(tasks, key=lambda task: task.serial)}.values())


async def declare(cluster: Cluster, tasks: Sequence[Declaration]) -> list[str]:
    """Applies a starting worker's tasks, unless newer code runs. Returns their versions."""
    versions: list[str] = (await _send(cluster, "declare", tasks, sender="worker")).get("task_versions", [])
    return versions


async def create(cluster: Cluster, task: Declaration) -> None:
    """Creates a missing event for a submission."""
    await _send(cluster, "declare", [task], sender="submitter")


async def define(cluster: Cluster, dry_run: bool) -> DefinedTasks:
    importing.refuse_in_child("define_tasks")
    response = await _send(cluster, "define", tasks_of(cluster), dry_run=dry_run)
    tasks = [
        DefinedTask(name=task["name"], result=task["result"], changes=task.get("changes", []))
        for task in response["tasks"]
    ]
    return DefinedTasks(tasks=tasks, warnings=response.get("warnings", []), dry_run=dry_run)


async def _send(
    cluster: Cluster,
    action: str,
    tasks: Sequence[Declaration],
    sender: str | None = None,
    dry_run: bool = False,
) -> Json:
    if not dry_run:
        for task in tasks:
            await _declare_quota(cluster, task)
    # A schedule would submit jobs that the test has not asked for, and each test may have its own module.
    omitted = ("schedule", "time_zone", "module") if cluster.is_on_test_node else ()
    bodies = [{name: it for name, it in task.body().items() if name not in omitted} for task in tasks]
    body = present(tasks=bodies, sender=sender, dry_run=dry_run or None)
    response = await cluster.send(Call("POST", f"/v1/tasks/{action}", body))
    for warning in response.get("warnings", ()):
        cluster.warn_once(warning)
    return response


async def _declare_quota(cluster: Cluster, task: Declaration) -> None:
    if (name := task.fields.get("quota", "")) not in task.quotas:
        return
    if task.quotas is not cluster.declared:
        for each, quota in task.quotas.lineage(name, set()):
            cluster.declared.add(each, quota.latest)
    try:
        await declared.store(cluster, name)
    except ApiError as error:
        # A worker's key may declare no quota, even one that is stored already.
        if error.status != 403:
            raise
        cluster.warn_once(f"quota {name!r}: its declared limits are not checked: {error.detail}")


async def disable_sample_worker(cluster: Cluster) -> None:
    """It would take the jobs that a test submits before its own worker has named their events."""
    await cluster.send(Call("PUT", path("servers", "dev"), {"enabled": False}))
