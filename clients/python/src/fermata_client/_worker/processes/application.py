"""Describes an application to a new interpreter, which then imports it and finds its handlers."""

import importlib
import importlib.util
import os
import pickle
import pkgutil
import sys
from collections.abc import Callable
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any, NamedTuple, NoReturn

from ..._base.importing import GUARD
from ..._errors import FermataError
from ..._tasks import declaration
from ..._tasks.declaration import Declaration, Reference
from ..._tasks.sources import MAIN_NAMES, innermost
from ..handlers import task_handlers
from ..handlers.errors import one_line
from ..handlers.execution import Handlers
from ..options import Settings

_REMEDY = f"each process imports the application, so define it at a module's top level, outside `{GUARD}`"


class NotFound(FermataError):
    pass


class _Main(NamedTuple):
    file: str
    module: str | None
    """Its name after `python -m`."""


class Application(NamedTuple):
    main: _Main | None
    entry_module: str | None
    has_django: bool
    handlers: dict[str, bytes | str]
    """Each one's pickle, or why it has none."""
    tasks: list[Reference]
    identity: list[tuple[str, str]]
    may_lack_tasks: bool
    """The pytest fixture also has the tasks that earlier tests have declared inside their functions."""

    @classmethod
    def of(cls, settings: Settings, may_lack_tasks: bool) -> "Application":
        apps = getattr(sys.modules.get("django.apps"), "apps", None)
        return cls(
            _main_of(settings),
            settings.entry_module,
            bool(apps and apps.ready),
            {event: _pickled(handler) for event, handler in settings.handlers.items()},
            [task.reference() for task in sorted(settings.tasks, key=lambda it: it.serial)],
            identity(settings),
            may_lack_tasks,
        )

    def import_main(self) -> None:
        """Runs the script under multiprocessing's name for it, which skips its guarded code."""
        if self.main:
            module = ModuleType("__mp_main__")
            module.__file__ = self.main.file
            if name := self.main.module:
                module.__spec__, module.__package__ = importlib.util.find_spec(name), name.rpartition(".")[0]
            loader: Any = module.__spec__.loader if module.__spec__ else None
            code = loader.get_code(name) if loader else _compiled(self.main.file)
            sys.modules["__main__"] = sys.modules["__mp_main__"] = module
            exec(code, vars(module))
        if self.entry_module:
            importlib.import_module(self.entry_module)

    def find_handlers(self, built: list[Settings]) -> Handlers:
        """`built` has the workers that the import has created, whose handlers need no importable name."""
        if own := [it for it in built if identity(it) == self.identity]:
            return own[-1].handlers or task_handlers.for_main_thread(own[-1].tasks)
        # A management command, or the guarded code of a script, has done this in the worker.
        if self.has_django and not pkgutil.resolve_name("django.apps:apps").ready:
            importlib.import_module("django").setup()
        handlers = {event: _unpickled(event, pickled) for event, pickled in self.handlers.items()}
        for reference in self.tasks:
            try:
                handlers |= task_handlers.for_main_thread([_declared(reference)])
            except (NotFound, ImportError) as error:
                if not self.may_lack_tasks:
                    raise
                handlers[reference.name] = _raising(error)
        return handlers


def identity(settings: Settings) -> list[tuple[str, str]]:
    """Equal for the workers that the same code creates in two processes."""
    functions = settings.handlers or {task.name: task.function for task in settings.tasks}
    return sorted((event, getattr(innermost(it), "__qualname__", "")) for event, it in functions.items())


def _main_of(settings: Settings) -> _Main | None:
    main = sys.modules["__main__"]
    file, name = getattr(main, "__file__", None), getattr(getattr(main, "__spec__", None), "name", None)
    if not (file and (name or os.path.isfile(file))):
        return None
    if name in MAIN_NAMES:
        return _Main(file, None) if os.path.isfile(file) else None
    if name and name.endswith(".__main__"):
        # That of a tool, such as unittest, may have no guard.
        functions = [*settings.handlers.values(), *(task.function for task in settings.tasks)]
        packages = {str(getattr(innermost(it), "__module__", "")).partition(".")[0] for it in functions}
        if not packages & {name.partition(".")[0], *MAIN_NAMES}:
            return None
    return _Main(file, name)


def _compiled(file: str) -> Any:
    loader = SourceFileLoader("__mp_main__", file)
    return loader.source_to_code(loader.get_data(file), file)


def _pickled(handler: object) -> bytes | str:
    try:
        return pickle.dumps(handler)
    except Exception as error:
        return one_line(error)


def _unpickled(event: str, pickled: bytes | str) -> Any:
    try:
        if isinstance(pickled, bytes):
            return pickle.loads(pickled)
    except AttributeError as error:
        pickled = one_line(error)
    raise NotFound(f"cannot find the handler of {event!r}: {pickled!s}; {_REMEDY}")


def _declared(reference: Reference) -> Declaration:
    if reference.declared_in:
        importlib.import_module(reference.declared_in)
    if not (task := declaration.find(reference)):
        raise NotFound(f"cannot find the task {reference.name!r}; {_REMEDY}")
    task.signature.resolve()
    return task


def _raising(error: Exception) -> Callable[..., NoReturn]:
    def handler(_job: object) -> NoReturn:
        raise error

    return handler
