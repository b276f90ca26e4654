"""Checks values against the annotations that describe plain JSON, which need no pydantic."""

import math
import types
import typing
from collections import abc
from collections.abc import Callable, Iterable
from typing import Any

from .._base.params import Mismatch, quoted
from . import typed_dicts

EXTRA = "fermata-client[pydantic]"

Check = Callable[[Any], Any]
"""Returns the value as the annotation's type, or raises `Mismatch`."""


class NotJson(Exception):
    """The annotation describes more than JSON has."""


class Checks:
    """Builds the check of an annotation.

    `convert` supplies those of the types that JSON lacks. It gets no `TypedDict` that this can take apart,
    because pydantic drops unknown keys in silence, and before Python 3.12 refuses `typing.TypedDict`.
    """

    def __init__(
        self, namespace: dict[str, Any], is_value: bool, convert: Callable[[Any], Check] | None = None
    ) -> None:
        self._namespace, self._is_value, self._convert = namespace, is_value, convert
        self._enclosing: list[tuple[Any, Check]] = []
        """The named types around the current one, to which it may refer."""
        self.has_choice = False
        """Whether it has taken apart a union of several types other than None."""

    def of(self, annotation: Any) -> Check:
        for named, check in self._enclosing:
            if named == annotation:
                return check
        if self._convert is None:
            return self._of_json(annotation)
        builder = self if typed_dicts.is_in(annotation) else Checks(self._namespace, self._is_value)
        try:
            return builder._of_json(annotation)
        except NotJson:
            return self._convert(annotation)

    def _of_json(self, annotation: Any) -> Check:
        origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
        if annotation in (Any, object) or isinstance(annotation, _PLACEHOLDERS):
            return _any_value if self._is_value else _any_argument
        if annotation in (None, types.NoneType, bool, int, str):
            return _scalar(annotation or types.NoneType)
        if annotation is float:
            return _float
        if origin in (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable):
            takes_tuple = self._is_value or origin not in (list, abc.MutableSequence)
            return _array((list, tuple) if takes_tuple else list, self.of(arguments[0] if arguments else Any))
        if origin is tuple and self._is_value:
            if not arguments or arguments[-1] is ...:
                array = _array((list, tuple), self.of(arguments[0] if arguments else Any))
                return lambda value: tuple(array(value))
            return _tuple([self.of(it) for it in arguments])
        if origin in (dict, abc.Mapping, abc.MutableMapping) and arguments[:1] in ((), (str,), (Any,)):
            return _object(self.of(arguments[1] if arguments else Any))
        if origin in (typing.Union, types.UnionType):
            self.has_choice |= len([it for it in arguments if it is not types.NoneType]) > 1
            # An integer stays one if the union allows that.
            return _union([self.of(it) for it in sorted(arguments, key=lambda member: member is float)])
        if origin is typing.Literal and all(type(it) in (types.NoneType, bool, int, str) for it in arguments):
            return _literal(arguments)
        # Other metadata may be a constraint, which only pydantic enforces.
        if origin is typing.Annotated and all(isinstance(it, str) for it in arguments[1:]):
            return self.of(arguments[0])
        if isinstance(annotation, typing.NewType):
            return self.of(annotation.__supertype__)
        if typed_dicts.is_plain(origin) or typed_dicts.is_alias(annotation):
            return self._of_named(annotation)
        raise NotJson

    def _of_named(self, annotation: Any) -> Check:
        self._enclosing.append((annotation, lambda value: check(value)))
        try:
            is_alias = typed_dicts.is_alias(annotation)
            check: Check = self.of(annotation.__value__) if is_alias else self._of_typed_dict(annotation)
        finally:
            self._enclosing.pop()
        return check

    def _of_typed_dict(self, annotation: Any) -> Check:
        keys = typed_dicts.keys_of(annotation, self._namespace)
        fields = {name: self.of(hint) for name, hint in keys.hints.items()}
        other = None if keys.other is None else self.of(keys.other)

        def check(value: object) -> dict[str, Any]:
            return check_fields(_mapping(value), fields, keys.required, other)

        return check


_PLACEHOLDERS = (typing.TypeVar, typing.ParamSpecArgs, typing.ParamSpecKwargs)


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


def _tuple(items: list[Check]) -> Check:
    def check(value: object) -> tuple[Any, ...]:
        if not isinstance(value, list | tuple):
            raise _expected("tuple", value)
        if len(value) != len(items):
            raise Mismatch(f"expected {len(items)} items, got {len(value)}")
        return tuple(_at(index, items[index], each) for index, each in enumerate(value))

    return check


def _mapping(value: object) -> abc.Mapping[str, Any]:
    if not isinstance(value, abc.Mapping):
        raise _expected("dict", value)
    for key in value:
        if not isinstance(key, str):
            raise _expected("keys of type str", key)
    return value


def _object(item: Check) -> Check:
    return lambda value: {key: _at(key, item, each) for key, each in _mapping(value).items()}


def _union(members: list[Check]) -> Check:
    def check(value: object) -> Any:
        mismatches = []
        for member in members:
            try:
                return member(value)
            except Mismatch as mismatch:
                mismatches.append(mismatch)
        # The member that matched furthest is probably the intended one, as is one that knows all the keys.
        raise max(mismatches, key=lambda mismatch: (len(mismatch.path), not mismatch.is_unknown))

    return check


def _literal(choices: tuple[object, ...]) -> Check:
    def check(value: object) -> object:
        for choice in choices:
            # True equals 1.
            if value == choice and isinstance(value, bool) == isinstance(choice, bool):
                return choice
        raise Mismatch(f"expected one of {', '.join(map(repr, choices))}")

    return check


def check_fields(
    given: abc.Mapping[str, Any], fields: dict[str, Check], required: Iterable[str], other: Check | None
) -> dict[str, Any]:
    """`other` accepts the fields that are not listed. An unknown name is reported before any other fault."""
    checked, first = {}, None
    for name, value in given.items():
        if not (check := fields.get(name, other)):
            known = ", ".join(quoted(it) for it in fields if it not in ("*", "**")) or "none"
            raise Mismatch(f"unknown; expected {known}", name, is_unknown=True)
        try:
            checked[name] = check(value)
        except Mismatch as mismatch:
            if mismatch.is_unknown:
                raise mismatch.within(name) from None
            first = first or mismatch.within(name)
    if first:
        raise first
    for name in required:
        if name not in checked:
            raise Mismatch("missing", name)
    return checked


def _any(arrays: type | tuple[type, ...]) -> Check:
    def check(value: object) -> object:
        if value is None or isinstance(value, str | int):
            return value
        if isinstance(value, float):
            return _float(value)
        if isinstance(value, arrays):
            return check_array(value)
        if isinstance(value, dict):
            return check_object(value)
        raise Mismatch(f"{type(value).__name__} is not JSON, so it needs its own annotation and {EXTRA}")

    check_array, check_object = _array(arrays, check), _object(check)
    return check


# `return 3, "rows"` is how Python returns two things, so a value's tuple is stored as a list.
_any_argument, _any_value = _any(list), _any((list, tuple))
