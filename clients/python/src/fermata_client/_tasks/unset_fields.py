"""Carries through JSON which fields of a pydantic model are unset, as `exclude_unset` needs.

An unset field is either omitted, or sent and listed under `MARKER` in its object. The second is usual,
because the receiver's default may differ, as a generated ID does.
"""

import dataclasses
import enum
from collections import deque
from collections.abc import Iterator, Mapping, Set
from typing import Any

from pydantic import BaseModel, RootModel

MARKER = "__fermata_unset__"


class Omit(enum.Enum):
    """Which unset fields the JSON lacks."""

    NOTHING = enum.auto()
    NONE = enum.auto()
    """Those that are None."""
    DEFAULTS = enum.auto()
    """For a default that does not validate, and for the members of a set."""


def record(value: object, data: object, omit: Omit) -> None:
    """Edits `data`, which is the JSON of `value` with all its fields."""
    for model, fields, is_in_set in list(_models(value, data)):
        unset = [it for it in type(model).model_fields if it in fields and it not in model.model_fields_set]
        for name in unset:
            if _is_omitted(model, name, omit):
                del fields[name]
            # The receiver's set has another order, so it could not tell whose marker this is.
            elif not is_in_set:
                fields.setdefault(MARKER, []).append(name)


def without_markers(data: object) -> Any:
    if isinstance(data, dict):
        return {key: without_markers(item) for key, item in data.items() if key != MARKER}
    return [without_markers(item) for item in data] if isinstance(data, list) else data


def restore(value: object, data: object) -> None:
    """Unsets the fields of `value` that `data` marks."""
    for model, fields, is_in_set in _models(value, data):
        if isinstance(names := fields.get(MARKER), list) and not is_in_set:
            model.model_fields_set.difference_update(it for it in names if isinstance(it, str))


def dropped_field(value: object, data: object) -> str | None:
    """Names a field that `data` sets, and that a model or dataclass in `value` has ignored."""
    for record, fields, _ in _records(value, data):
        if isinstance(record, BaseModel):
            known = {*type(record).model_fields, *(record.model_extra or ())}
        else:
            known = {field.name for field in dataclasses.fields(record)}
        unset = fields.get(MARKER)
        for name in fields:
            if name not in known and name != MARKER and not (isinstance(unset, list) and name in unset):
                return f"{type(record).__name__} has no field {name!r}"
    return None


def _is_omitted(model: BaseModel, name: str, omit: Omit) -> bool:
    field, value = type(model).model_fields[name], vars(model).get(name)
    if omit is Omit.NOTHING or field.default_factory is not None:
        return False
    return (omit is Omit.DEFAULTS or value is None) and bool(value == field.default)


def _models(value: object, data: object) -> Iterator[tuple[BaseModel, dict[str, Any], bool]]:
    return (it for it in _records(value, data) if isinstance(it[0], BaseModel))


def _records(value: Any, data: Any, is_in_set: bool = False) -> Iterator[tuple[Any, dict[str, Any], bool]]:
    """Pairs each model and dataclass with its JSON. The round trip checks what a serializer rearranges."""
    pairs: Any = ()
    if isinstance(value, RootModel):
        pairs = [(value.root, data)]
    elif isinstance(data, list) and isinstance(value, list | tuple | deque | Set):
        pairs, is_in_set = zip(value, data, strict=False), is_in_set or isinstance(value, Set)
    elif isinstance(data, dict) and isinstance(value, Mapping):
        # By position, because a key may not be a string.
        pairs = zip(value.values(), data.values(), strict=False)
        if all(key in data for key in value):
            pairs = [(item, data[key]) for key, item in value.items()]
    elif isinstance(data, dict) and isinstance(value, BaseModel):
        yield value, data, is_in_set
        pairs = [(item, data[name]) for name, item in vars(value).items() if name in data]
    elif isinstance(data, dict) and dataclasses.is_dataclass(value):
        yield value, data, is_in_set
        names = [field.name for field in dataclasses.fields(value) if field.name in data]
        pairs = [(getattr(value, name), data[name]) for name in names]
    for item, item_data in pairs:
        if isinstance(item_data, dict | list):
            yield from _records(item, item_data, is_in_set)
