"""What `@fermata.task` records about a function."""

import inspect
import itertools
import os
import pkgutil
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from .._call import Json
from .._cluster import Cluster
from .._quota import AsyncQuota, Quota
from .options import event_fields, retry_classes
from .signature import Signature

_NAME = re.compile(r"[A-Za-z0-9._:-]{1,64}")
_serials = itertools.count()


class _Source(NamedTuple):
    module: str
    qualname: str
    file: str
    line: int
    load: object
    """Differs for each import or reload of the module."""

    @classmethod
    def of(cls, function: Any) -> "_Source":
        function = inspect.unwrap(function)
        if not (code := getattr(function, "__code__", None)):
            return cls("", repr(function), "", 0, None)
        load = function.__globals__.get("__spec__")
        file = os.path.abspath(code.co_filename)
        return cls(function.__module__, function.__qualname__, file, code.co_firstlineno, load)

    def repeats(self, earlier: "_Source") -> bool:
        """A reload may move the function, a notebook gives it another file, and a script is `__main__`."""
        if self.qualname != earlier.qualname:
            return False
        if self.file != earlier.file:
            return self.module == earlier.module
        return self.line == earlier.line or self.load is not earlier.load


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
        self.retry_on = retry_classes(options.get("retry_on"))
        self.quotas = cluster.declared
        """Where the limits of its quota are, if the code declares them."""
        if isinstance(quota := options.get("quota"), Quota | AsyncQuota):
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
        self._source = _Source.of(function)

    def __reduce__(self) -> tuple[Any, ...]:
        # For a pickled job. The function's name now refers to its task.
        return pkgutil.resolve_name, (f"{self._source.module}:{self._source.qualname}._declaration",)

    def add_to(self, tasks: dict[str, "Declaration"]) -> None:
        if (earlier := tasks.get(self.name)) and not self._source.repeats(earlier._source):
            where = f"{earlier._source.file}:{earlier._source.line}"
            raise ValueError(f"task {self.name!r} is already declared at {where}; give one another name=")
        tasks[self.name] = self
