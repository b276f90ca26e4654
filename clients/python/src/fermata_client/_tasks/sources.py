"""Tells a function that is declared again from another function with the same name."""

import functools
import inspect
import os
import sys
from pathlib import Path
from types import CellType, CodeType, FrameType, FunctionType, MethodType
from typing import Any, NamedTuple

MAIN_NAMES = ("__main__", "__mp_main__")


class _Place(NamedTuple):
    module: str | None
    file: str
    line: int
    code: CodeType
    load: object
    """Differs for each import or reload of the module."""

    @classmethod
    def of(cls, code: CodeType, line: int, namespace: dict[str, Any]) -> "_Place":
        file = os.path.realpath(code.co_filename)
        return cls(namespace.get("__name__"), file, line, code, namespace.get("__spec__"))

    def reloads(self, earlier: "_Place") -> bool:
        """A script that is also imported counts too."""
        return self.file == earlier.file and self.load is not earlier.load

    def reruns(self, earlier: "_Place") -> bool:
        """A notebook compiles a cell for each run, and gives an edited one another file."""
        if self.file != earlier.file:
            return self.module == earlier.module
        return self.reloads(earlier) or (self.line == earlier.line and self.code is not earlier.code)


class Source:
    def __init__(self, function: Any) -> None:
        self._function = function
        inner = innermost(function)
        self.module: str = getattr(inner, "__module__", None) or ""
        self.qualname: str = getattr(inner, "__qualname__", type(inner).__qualname__)
        self._namespace: dict[str, Any] = getattr(inner, "__globals__", {})
        code = getattr(inner, "__code__", None)
        self._definition = code and _Place.of(code, code.co_firstlineno, self._namespace)
        # A factory or a decorator is often in another module than the one that is run again.
        self._statement = _top_level_statement()

    def __str__(self) -> str:
        place = self._definition or self._statement
        return f"{place.file}:{place.line}" if place else self.qualname

    def repeats(self, earlier: "Source") -> bool:
        if self.qualname != earlier.qualname:
            return False
        if self._definition and earlier._definition and self._definition.reloads(earlier._definition):
            return True
        if self._statement and earlier._statement and self._statement.reruns(earlier._statement):
            return True
        return _is_same(self._function, earlier._function, set())

    def importer(self) -> str | None:
        """The module whose top-level code has declared the task, unless that is the main script."""
        module = self._statement.module if self._statement else None
        return None if module in MAIN_NAMES else module

    def importable_module(self) -> str | None:
        """The name under which other processes import the function's module."""
        if self.module not in MAIN_NAMES:
            return self.module or None
        # A prompt may have the globals of a script, or of the module that implements it.
        if not self._definition or self._definition.code.co_filename.startswith("<"):
            return None
        if (spec := self._namespace.get("__spec__")) and spec.name not in MAIN_NAMES:
            return str(spec.name)
        file = Path(self._namespace.get("__file__") or "")
        if file.suffix != ".py":
            return None
        name, directory = file.stem, Path(os.path.abspath(file)).parent
        while directory.name.isidentifier() and (directory / "__init__.py").is_file():
            name, directory = f"{directory.name}.{name}", directory.parent
        return None if name in MAIN_NAMES else name


def innermost(function: Any) -> Any:
    function = inspect.unwrap(function)
    return innermost(function.func) if isinstance(function, functools.partial) else function


def _top_level_statement() -> _Place | None:
    frame: FrameType | None = sys._getframe()
    while frame and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    return _Place.of(frame.f_code, frame.f_lineno, frame.f_globals) if frame else None


def _is_same(one: Any, other: Any, compared: set[tuple[int, int]]) -> bool:
    """Whether they do the same. Objects that are only equal may change, so they differ."""
    if one is other:
        return True
    if type(one) is not type(other):
        return False
    if type(one) in (str, bytes, int, float):
        return bool(one == other)
    if type(one) is FunctionType:
        # A closure may refer to itself.
        if (id(one), id(other)) in compared:
            return True
        compared.add((id(one), id(other)))
    parts, other_parts = _parts(one), _parts(other)
    if parts is None or other_parts is None or len(parts) != len(other_parts):
        return False
    return all(_is_same(*pair, compared) for pair in zip(parts, other_parts, strict=True))


def _parts(value: Any) -> tuple[Any, ...] | None:
    if type(value) is tuple:
        return value
    if type(value) is FunctionType:
        defaults = value.__defaults__, tuple((value.__kwdefaults__ or {}).items())
        return value.__code__, value.__globals__, value.__closure__, defaults
    if type(value) is MethodType:
        return value.__func__, value.__self__
    if type(value) is functools.partial:
        return value.func, value.args, tuple(value.keywords.items())
    if type(value) is CellType:
        try:
            return (value.cell_contents,)
        except ValueError:
            # The variable is assigned later, perhaps to something else.
            return None
    return None
