"""Checks values against the annotations that describe plain JSON, which need no pydantic."""

import math
import types
import typing
from collections import abc
from collections.abc import Callable
from typing import Any

EXTRA = "fermata-client[pydantic]"

Check = Callable[[Any], Any]
"""Returns the value as the annotation's type, or raises `Mismatch`."""


class Mismatch(Exception):
    """Its message omits the value, which may be secret."""

    def __init__(self, problem: str, *path: object) -> None:
        super().__init__(problem)
        self.problem, self.path = problem, path

    def within(self, key: object) -> "Mismatch":
        return Mismatch(self.problem, key, *self.path)

    def __str__(self) -> str:
        return f"{'.'.join(map(str, self.path))}: {self.problem}" if self.path else self.problem


class NotJson(Exception):
    """The annotation describes more than JSON has."""


def check_for(annotation: Any, enclosing: dict[int, Check] | None = None) -> Check:
    """`enclosing` has the checks of the named types around this one, to which it may refer."""
    enclosing = enclosing or {}
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if id(annotation) in enclosing:
        return enclosing[id(annotation)]
    if annotation in (Any, object) or isinstance(annotation, typing.TypeVar):
        return _any
    if annotation in (None, types.NoneType, bool, int, str):
        return _scalar(annotation or types.NoneType)
    if annotation is float:
        return _float
    if origin in (list, abc.Sequence, abc.Collection, abc.Iterable):
        item = check_for(arguments[0] if arguments else Any, enclosing)
        return _array(list if origin is list else (list, tuple), item)
    if origin in (dict, abc.Mapping) and (not arguments or arguments[0] in (str, Any)):
        return _object(check_for(arguments[1] if arguments else Any, enclosing))
    if origin in (typing.Union, types.UnionType):
        # An integer stays one if the union allows that.
        members = sorted(arguments, key=lambda member: member is float)
        return _union([check_for(member, enclosing) for member in members])
    if origin is typing.Literal and all(type(it) in (types.NoneType, bool, int, str) for it in arguments):
        return _literal(arguments)
    # Other metadata may be a constraint, which only pydantic enforces.
    is_commented = origin is typing.Annotated and all(isinstance(it, str) for it in arguments[1:])
    if is_commented or _qualifier(annotation):
        return check_for(arguments[0], enclosing)
    if isinstance(annotation, typing.NewType):
        return check_for(annotation.__supertype__, enclosing)
    # By attribute and name, because typing_extensions has classes of its own for both.
    is_typed_dict = isinstance(annotation, type) and hasattr(annotation, "__required_keys__")
    if is_typed_dict or type(annotation).__name__ == "TypeAliasType":
        inner = enclosing | {id(annotation): lambda value: check(value)}
        check: Check = (
            _typed_dict(annotation, inner) if is_typed_dict else check_for(annotation.__value__, inner)
        )
        return check
    raise NotJson


def _qualifier(annotation: Any) -> str | None:
    name = getattr(typing.get_origin(annotation), "_name", None)
    return name if name in ("Required", "NotRequired", "ReadOnly") else None


def _expected(kind: str, value: object) -> Mismatch:
    return Mismatch(f"expected {kind}, got {'None' if value is None else type(value).__name__}")


def _at(key: object, check: Check, value: object) -> Any:
    try:
        return check(value)
    except Mismatch as mismatch:
        raise mismatch.within(key) from None


def _scalar(kind: type) -> Check:
    def check(value: object) -> object:
        if type(value) is kind or (isinstance(value, kind) and not isinstance(value, bool)):
            return value
        raise _expected("None" if kind is types.NoneType else kind.__name__, value)

    return check


def _float(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise _expected("float", value)
    if not (math.isfinite(value) if isinstance(value, float) else abs(value) < 2**1023):
        raise Mismatch("expected a finite number")
    if float(value) != value:
        raise Mismatch("expected float, got an int that it would round")
    return float(value)


def _array(kinds: type | tuple[type, ...], item: Check) -> Check:
    def check(value: Any) -> list[Any]:
        if not isinstance(value, kinds):
            raise _expected("list", value)
        return [_at(index, item, each) for index, each in enumerate(typing.cast(list[Any], value))]

    return check


def _object(item: Check) -> Check:
    def check(value: object) -> dict[str, Any]:
        if not isinstance(value, abc.Mapping):
            raise _expected("dict", value)
        for key in value:
            if not isinstance(key, str):
                raise _expected("keys of type str", key)
        return {key: _at(key, item, each) for key, each in value.items()}

    return check


def _union(members: list[Check]) -> Check:
    def check(value: object) -> Any:
        mismatches = []
        for member in members:
            try:
                return member(value)
            except Mismatch as mismatch:
                mismatches.append(mismatch)
        # The member that matched furthest is probably the intended one.
        raise max(mismatches, key=lambda mismatch: len(mismatch.path))

    return check


def _literal(choices: tuple[object, ...]) -> Check:
    def check(value: object) -> object:
        for choice in choices:
            # True equals 1.
            if value == choice and isinstance(value, bool) == isinstance(choice, bool):
                return choice
        raise Mismatch(f"expected one of {', '.join(map(repr, choices))}")

    return check


def _typed_dict(cls: Any, enclosing: dict[int, Check]) -> Check:
    try:
        hints = typing.get_type_hints(cls, include_extras=True)
    except NameError:
        # pydantic also looks in the scope that declared the task.
        raise NotJson from None
    fields = {name: check_for(hint, enclosing) for name, hint in hints.items()}
    # `__required_keys__` overlooks a qualifier in an annotation that is a string.
    required = [
        name
        for name, hint in hints.items()
        if _qualifier(hint) == "Required"
        or (name in cls.__required_keys__ and _qualifier(hint) != "NotRequired")
    ]

    def check(value: object) -> dict[str, Any]:
        if not isinstance(value, dict):
            raise _expected("dict", value)
        return check_fields(value, fields, required)

    return check


def check_fields(
    given: abc.Mapping[str, Any], fields: dict[str, Check], required: list[str], other: Check | None = None
) -> dict[str, Any]:
    """`other` accepts the fields that are not listed."""
    checked = {}
    for name, value in given.items():
        if not (check := fields.get(name, other)):
            raise Mismatch(f"unknown; expected {', '.join(fields) or 'none'}", name)
        try:
            checked[name] = check(value)
        except Mismatch as mismatch:
            raise mismatch.within(name) from None
    for name in required:
        if name not in checked:
            raise Mismatch("missing", name)
    return checked


def _any(value: object) -> object:
    if value is None or isinstance(value, str | int):
        return value
    if isinstance(value, float):
        return _float(value)
    if isinstance(value, list):
        return _any_array(value)
    if isinstance(value, dict):
        return _any_object(value)
    raise Mismatch(f"{type(value).__name__} is not JSON, so it needs its own annotation and {EXTRA}")


_any_array, _any_object = _array(list, _any), _object(_any)
