"""Converts between a function's arguments and value, and their JSON."""

import functools
import inspect
import sys
import typing
from collections.abc import Callable, Mapping
from inspect import Parameter
from types import FrameType, SimpleNamespace
from typing import Any, NamedTuple

from .._call import Json
from .._errors import FermataError
from .json_types import EXTRA, Check, Mismatch, NotJson, check_fields, check_for

if sys.version_info >= (3, 14):
    from annotationlib import Format

    # An annotation may name a class that is defined further down.
    _signature = functools.partial(inspect.signature, annotation_format=Format.FORWARDREF)
else:
    _signature = inspect.signature


class _Codec(NamedTuple):
    dump: Check
    load: Check


class _Fields(NamedTuple):
    named: dict[str, Check]
    other: Check | None


class Signature:
    """Annotations are evaluated on first use, when the names that they refer to exist."""

    def __init__(self, task: str, function: Callable[..., Any]) -> None:
        self._task = task
        inner = inspect.unwrap(function)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"task {task!r}: expected a function that does not yield")
        signature = _signature(function)
        self._returns = signature.return_annotation
        self._named: list[Parameter] = []
        self._other: Parameter | None = None
        for parameter in signature.parameters.values():
            if parameter.kind is Parameter.VAR_POSITIONAL:
                raise TypeError(f"task {task!r}: *{parameter.name} cannot work, because params have names")
            if parameter.kind is Parameter.VAR_KEYWORD:
                self._other = parameter
            else:
                self._named.append(parameter)
        self.required = [it.name for it in self._named if it.default is Parameter.empty]
        self._positional = [it.name for it in self._named if it.kind is not Parameter.KEYWORD_ONLY]
        self._positional_only = [it for it in self._named if it.kind is Parameter.POSITIONAL_ONLY]
        self._globals: dict[str, Any] = getattr(getattr(inner, "func", inner), "__globals__", {})
        self._locals = _enclosing_locals(inner)

    def accepts(self, name: str) -> bool:
        return self._other is not None or any(it.name == name for it in self._named)

    def resolve(self) -> None:
        """Raises if the annotation of an argument cannot be used."""
        self._fields  # noqa: B018

    def params_of(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Json:
        dumpers = self._fields[0]
        try:
            if args:
                kwargs = self._by_name(args, kwargs)
            return check_fields(kwargs, dumpers.named, self.required, dumpers.other)
        except Mismatch as mismatch:
            raise TypeError(f"task {self._task!r}: invalid arguments: {mismatch}") from None

    def arguments_of(self, params: object) -> tuple[list[Any], dict[str, Any]]:
        loaders = self._fields[1]
        try:
            if not isinstance(params, dict):
                raise Mismatch(f"expected an object, got {type(params).__name__}")
            kwargs = check_fields(params, loaders.named, self.required, loaders.other)
        except Mismatch as mismatch:
            raise TypeError(f"task {self._task!r}: invalid params: {mismatch}") from None
        return [kwargs.pop(it.name, it.default) for it in self._positional_only], kwargs

    def dump_value(self, value: object) -> Any:
        return self._value.dump(value)

    def load_value(self, value: object) -> Any:
        try:
            return self._value.load(value)
        except Mismatch as mismatch:
            raise FermataError(f"task {self._task!r}: invalid value: {mismatch}") from None

    def _by_name(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        if len(args) > len(self._positional):
            raise Mismatch(f"expected at most {len(self._positional)} by position, got {len(args)}")
        named = dict(zip(self._positional, args, strict=False))
        for name in named.keys() & kwargs.keys():
            raise Mismatch("given twice", name)
        return {**named, **kwargs}

    @functools.cached_property
    def _fields(self) -> tuple[_Fields, _Fields]:
        """Those that dump, and those that load."""
        codecs = {it.name: self._codec(it.name, it.annotation, it.default is None) for it in self._named}
        other = self._codec(self._other.name, self._other.annotation) if self._other else None
        return (
            _Fields({name: codec.dump for name, codec in codecs.items()}, other.dump if other else None),
            _Fields({name: codec.load for name, codec in codecs.items()}, other.load if other else None),
        )

    @functools.cached_property
    def _value(self) -> _Codec:
        return self._codec("its value", self._returns)

    def _codec(self, name: str, annotation: Any, is_optional: bool = False) -> _Codec:
        where = f"task {self._task!r}: {name}"
        holder = SimpleNamespace(__annotations__={name: Any if annotation is Parameter.empty else annotation})
        try:
            hint = typing.get_type_hints(holder, self._globals, self._locals, include_extras=True)[name]
        except NameError as error:
            raise TypeError(f"{where}: its annotation must be available at run time: {error}") from None
        nullable = typing.Optional[hint] if is_optional else hint  # noqa: UP045
        try:
            check = check_for(nullable)
            return _Codec(check, check)
        except NotJson:
            kind = inspect.formatannotation(hint)
        try:
            from .pydantic_types import Adapter
        except ImportError as error:
            raise TypeError(f"{where}: {kind} is not a JSON type, so it needs {EXTRA}") from error
        try:
            adapter = Adapter(nullable, self._globals | self._locals)
        except Exception as error:
            raise TypeError(f"{where}: pydantic cannot convert {kind} to JSON and back") from error
        return _Codec(adapter.dump, adapter.load)


def _enclosing_locals(function: object) -> dict[str, Any]:
    """The names of the scope that is defining a nested function. A string annotation has no closure."""
    code = getattr(function, "__code__", None)
    frame: FrameType | None = sys._getframe()
    while frame and not any(constant is code for constant in frame.f_code.co_consts):
        frame = frame.f_back
    return dict(frame.f_locals) if code and frame and frame.f_locals is not frame.f_globals else {}
