"""Lists the fields of the records inside an annotation, which a deploy may add to."""

import dataclasses
import typing
from collections.abc import Iterable, Iterator
from typing import Any

from . import typed_dicts


def field_names(annotation: Any, namespace: dict[str, Any]) -> Iterator[str]:
    """Such as `Address.city`."""
    unvisited, seen = [annotation], set[int]()
    while unvisited:
        hint = unvisited.pop()
        unvisited += typing.get_args(hint)
        record = typing.get_origin(hint) or hint
        if id(record) in seen:
            continue
        seen.add(id(record))
        if typed_dicts.is_alias(record):
            unvisited.append(record.__value__)
        for name, inner in _fields(record, namespace):
            yield f"{record.__name__}.{name}"
            unvisited.append(inner)


def _fields(record: Any, namespace: dict[str, Any]) -> Iterable[tuple[str, Any]]:
    if not isinstance(record, type):
        return ()
    if hasattr(record, "__required_keys__"):
        return typed_dicts.keys_of(record, namespace).hints.items()
    if dataclasses.is_dataclass(record):
        return typing.get_type_hints(record, localns=namespace).items()
    return [(name, field.annotation) for name, field in getattr(record, "model_fields", {}).items()]
