"""What `@fermata.task` records about a function."""

import itertools
import pkgutil
import re
import weakref
from collections.abc import Callable, MutableMapping
from typing import Any, NamedTuple

from .._base.json import Json, present
from .._cluster import Cluster
from .options import event_fields, queue_name, retry_classes
from .signature import Signature
from .sources import MAIN_NAMES, Source

_NAME = re.compile(r"[A-Za-z0-9._:-]{1,64}")
_serials = itertools.count()


class Reference(NamedTuple):
    """Identifies a task in another process of the same application."""

    name: str
    function: str
    declared_in: str | None
    """The module whose import declares it, unless that is the main script."""


class Declaration:
    def __init__(self, cluster: Cluster, function: Callable[..., Any], options: Json) -> None:
        if not callable(function):
            raise TypeError(f'task: expected a function, got {function!r}; a name goes in name="…"')
        name = getattr(function, "__name__", None) if options.get("name") is None else options["name"]
        if not (isinstance(name, str) and _NAME.fullmatch(name)):
            raise ValueError(f"name: expected 1 to 64 characters from A-Z a-z 0-9 . _ : -, got {name!r}")
        self.name, self.function = name, function
        self.serial = next(_serials)
        self.signature = Signature(name, function)
        self.queue = queue_name(options.get("queue"))
        self.retry_on = retry_classes(options.get("retry_on"))
        self.quotas = cluster.declared
        """Where the limits of its quota are, if the code declares them."""
        if not isinstance(quota := options.get("quota"), str | None):
            # A program that has no `Quota` starts sooner without its module.
            from .._quota import AsyncQuota, Quota

            if isinstance(quota, Quota | AsyncQuota):
                self.quotas, quota = quota._cluster.declared, quota.name
        notify = options.get("notify")
        if target := getattr(notify, "_declaration", None):
            notify = target.name
            if not target.signature.accepts("notification"):
                raise TypeError(f"notify: task {notify!r} needs the argument `notification: dict`")
        self.fields = event_fields(options | {"name": name, "quota": quota, "notify": notify})
        if self.fields.get("schedule") and (required := self.signature.required):
            raise TypeError(
                f"task {name!r}: a schedule passes no arguments, so {required[0]} needs a default"
            )
        self._source = Source(function)
        self.module = self._source.importable_module() if options.get("name") is None else None
        """What tells it from another application's function of this name. An explicit name needs none."""
        _by_reference[self.reference()] = self

    def reference(self) -> Reference:
        source = self._source
        module = "__main__" if source.module in MAIN_NAMES else source.module
        return Reference(self.name, f"{module}:{source.qualname}", source.importer())

    def __reduce__(self) -> tuple[Any, ...]:
        # For a pickled job. The function's name now refers to its task.
        return _unpickle, (f"{self._source.module}:{self._source.qualname}._declaration",)

    def body(self) -> Json:
        """Its form in the HTTP API."""
        return self.fields | present(module=self.module, signature=self.signature.digest() or None)

    def add_to(self, tasks: MutableMapping[str, "Declaration"]) -> None:
        if (earlier := tasks.get(self.name)) and not self._source.repeats(earlier._source):
            raise ValueError(
                f"task {self.name!r} is already declared at {earlier._source}, with another function; "
                "give each its own name=, as those of a factory or of a decorator without wraps need"
            )
        tasks[self.name] = self


_by_reference: "weakref.WeakValueDictionary[Reference, Declaration]" = weakref.WeakValueDictionary()


def find(reference: Reference) -> Declaration | None:
    return _by_reference.get(reference)


def _unpickle(name: str) -> object:
    try:
        return pkgutil.resolve_name(name)
    except (AttributeError, ImportError, ValueError):
        # The task is local or has another name, so the job's value is plain JSON, as after `job(id)`.
        return None
