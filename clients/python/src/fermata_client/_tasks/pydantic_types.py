"""Converts the types that JSON lacks. Only an annotation with such a type imports this, and pydantic."""

import contextlib
import dataclasses
import json
from collections import deque
from collections.abc import Iterable, Mapping, Set
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic_core import PydanticSerializationError

from .._base.params import Mismatch
from .._http.call import encode
from . import unset_fields
from .unset_fields import Omit


class Adapter:
    def __init__(self, annotation: Any, namespace: dict[str, Any], is_value: bool) -> None:
        self._annotation, self._is_value = annotation, is_value
        self._adapter: TypeAdapter[Any] = TypeAdapter(annotation)
        # It does nothing unless a forward reference is still open.
        self._adapter.rebuild(_types_namespace=namespace)

    def dump(self, value: object) -> Any:
        # The commonest arguments skip the round trip, which costs as much as the rest of a bulk submission.
        if type(value) is self._annotation and _is_exact_as_text(value):
            return str(value)
        try:
            given, value = value, self._adapter.validate_python(value, strict=True, by_name=True)
        except ValidationError as error:
            raise _mismatch(error) from None
        _check_nothing_lost(given, value)
        # A value keeps every field if it can, because other programs read it as plain JSON.
        for omit in (Omit.NOTHING, Omit.NONE) if self._is_value else (Omit.NONE, Omit.NOTHING):
            with contextlib.suppress(Mismatch):
                return self._dump_exactly(value, omit)
        return self._dump_exactly(value, Omit.DEFAULTS)

    def load(self, data: object) -> Any:
        try:
            text = encode(data)
        except ValueError:
            raise Mismatch("expected finite numbers, and text without a lone surrogate") from None
        if unset_fields.MARKER.encode() not in text:
            return self._validate(data, text)
        plain = unset_fields.without_markers(data)
        value = self._validate(plain, encode(plain))
        unset_fields.restore(value, data)
        return value

    def _dump_exactly(self, value: object, omit: Omit) -> Any:
        try:
            data = self._as_json(value)
        except PydanticSerializationError as error:
            raise Mismatch(" ".join(str(error).split())) from None
        unset_fields.record(value, data, omit)
        # A secret is masked, a subclass loses its fields, and a union may choose another member.
        check_same(value, self.load(data), self._is_value)
        return data

    def _as_json(self, value: object) -> Any:
        # Its warnings repeat the value, and the round trip finds the same faults.
        return json.loads(self._adapter.dump_json(value, by_alias=False, round_trip=True, warnings=False))

    def _validate(self, data: object, text: bytes) -> Any:
        try:
            return self._adapter.validate_json(text, strict=True, by_name=True)
        except ValidationError as error:
            mismatch = _mismatch(error)
        # After a "before" validator, strict mode rejects even a date's string. Lax mode is as safe if it
        # has changed nothing.
        try:
            value = self._adapter.validate_json(text, by_name=True)
            if _is_part_of(data, self._as_json(value)):
                return value
        except (ValidationError, PydanticSerializationError):
            pass
        raise mismatch


def check_same(sent: object, received: object, tuples_may_be_lists: bool) -> None:
    if not _is_same(sent, received, tuples_may_be_lists):
        raise Mismatch(
            f"this {type(sent).__name__} would arrive changed, as JSON of its annotation; look for a secret "
            "or excluded field, a subclass, or a validator that changes its own result"
        )


def _is_exact_as_text(value: object) -> bool:
    return value.is_finite() if type(value) is Decimal else type(value) in (date, UUID)


def _mismatch(error: ValidationError) -> Mismatch:
    errors = error.errors()
    unknown = [it for it in errors if it["type"] in ("extra_forbidden", "unexpected_keyword_argument")]
    first = (unknown or errors)[0]
    return Mismatch(" ".join(first["msg"].split()), *first["loc"], is_unknown=bool(unknown))


def _check_nothing_lost(given: Any, validated: Any) -> None:
    """A validator may change a value on purpose, but even strict mode drops keys and rounds integers."""
    if given is validated:
        return
    if isinstance(given, int) and type(validated) is float and given != validated == float(given):
        raise Mismatch("expected float, got an int that it would round")
    pairs: Iterable[tuple[Any, Any]] = ()
    if isinstance(given, Mapping) and isinstance(validated, Mapping):
        if validated.keys() < given.keys():
            raise Mismatch("unknown", next(key for key in given if key not in validated))
        pairs = [(given[key], validated[key]) for key in given if key in validated]
        pairs += [(given.keys(), validated.keys())]
    elif isinstance(given, Set) and isinstance(validated, Set):
        rounded = [(it, float(it)) for it in given - validated if isinstance(it, int) and abs(it) < 2**1023]
        pairs = [pair for pair in rounded if pair[1] in validated]
    elif isinstance(given, list | tuple | deque) and isinstance(validated, list | tuple | deque):
        pairs = zip(given, validated, strict=False)
    for pair in pairs:
        _check_nothing_lost(*pair)


def _is_part_of(part: Any, whole: Any) -> bool:
    """Whether two pieces of JSON are the same, apart from the fields that the first omits."""
    if type(part) is not type(whole):
        return False
    if isinstance(part, dict):
        return all(key in whole and _is_part_of(item, whole[key]) for key, item in part.items())
    if isinstance(part, list):
        return len(part) == len(whole) and all(map(_is_part_of, part, whole))
    return bool(part == whole)


def _is_same(sent: Any, received: Any, tuples_may_be_lists: bool) -> bool:
    """Unlike `==`, it compares which fields are set, ignores private attributes, and needs no `eq=True`."""

    def are_same(pairs: Iterable[tuple[Any, Any]]) -> bool:
        return all(_is_same(*pair, tuples_may_be_lists) for pair in pairs)

    if isinstance(sent, list | tuple | deque) and isinstance(received, list | tuple | deque):
        is_alike = tuples_may_be_lists or isinstance(sent, tuple) == isinstance(received, tuple)
        return is_alike and len(sent) == len(received) and are_same(zip(sent, received, strict=True))
    if isinstance(sent, Mapping) and isinstance(received, Mapping):
        return sent.keys() == received.keys() and are_same((sent[key], received[key]) for key in sent)
    if isinstance(sent, Set) and sent == received:
        equals = {item: item for item in received}
        return are_same((item, equals[item]) for item in sent)
    if type(sent) is type(received):
        if isinstance(sent, BaseModel):
            is_set_alike = sent.model_fields_set == received.model_fields_set
            return is_set_alike and are_same([(_fields(sent), _fields(received))])
        if dataclasses.is_dataclass(sent):
            names = [field.name for field in dataclasses.fields(sent) if field.compare]
            return are_same((getattr(sent, name), getattr(received, name)) for name in names)
        # Around a change of daylight saving time, a time equals none of another zone.
        if isinstance(sent, datetime) and sent.isoformat() == received.isoformat():
            return True
    return bool(sent == received)


def _fields(model: BaseModel) -> dict[str, Any]:
    """Not `dict(model)`, which has cached properties, and fails if a field is called `keys`."""
    own = {name: vars(model).get(name) for name in type(model).model_fields}
    return own | (model.model_extra or {})
