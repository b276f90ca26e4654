"""Converts the types that JSON lacks. Only an annotation with such a type imports this, and pydantic."""

import dataclasses
import json
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic_core import PydanticSerializationError

from .._call import encode
from .json_types import Mismatch


class Adapter:
    def __init__(self, annotation: Any, namespace: dict[str, Any]) -> None:
        self._annotation = annotation
        self._adapter: TypeAdapter[Any] = TypeAdapter(annotation)
        # It does nothing unless a forward reference is still open.
        self._adapter.rebuild(_types_namespace=namespace)

    def dump(self, value: object) -> Any:
        # The commonest arguments skip the round trip, which costs as much as the rest of a bulk submission.
        if type(value) is self._annotation and _is_exact_as_text(value):
            return str(value)
        try:
            value = self._adapter.validate_python(value, strict=True, by_name=True)
            text = self._dump(value)
        except ValidationError as error:
            raise _mismatch(error) from None
        except PydanticSerializationError as error:
            raise Mismatch(" ".join(str(error).split())) from None
        # A secret is masked, a subclass loses its fields, and a union may choose another member.
        if not _is_same(value, self._load(text)):
            raise Mismatch(f"this {type(value).__name__} would arrive changed, as JSON of its annotation")
        return json.loads(text.decode())

    def load(self, value: object) -> Any:
        return self._load(encode(value))

    def _dump(self, value: object) -> bytes:
        return self._adapter.dump_json(value, by_alias=False, round_trip=True, warnings="error")

    def _load(self, text: bytes) -> Any:
        try:
            return self._adapter.validate_json(text, strict=True, by_name=True)
        except ValidationError as error:
            mismatch = _mismatch(error)
        # After a "before" validator, strict mode rejects even a date's string. Lax mode is as safe if it
        # has changed nothing.
        try:
            value = self._adapter.validate_json(text, by_name=True)
            if self._dump(value) == text:
                return value
        except (ValidationError, PydanticSerializationError):
            pass
        raise mismatch


def _is_exact_as_text(value: object) -> bool:
    return value.is_finite() if type(value) is Decimal else type(value) in (date, UUID)


def _mismatch(error: ValidationError) -> Mismatch:
    first = error.errors()[0]
    return Mismatch(" ".join(first["msg"].split()), *first["loc"])


def _is_same(sent: Any, received: Any) -> bool:
    """Unlike `==`, it ignores private attributes, and works for a dataclass with `eq=False`."""
    if sent == received:
        return True
    if type(sent) is not type(received):
        return False
    if isinstance(sent, datetime):
        # Around a change of daylight saving time, a time equals none of another zone.
        return bool(sent.isoformat() == received.isoformat())
    if isinstance(sent, list | tuple):
        return len(sent) == len(received) and all(map(_is_same, sent, received))
    if isinstance(sent, dict):
        return sent.keys() == received.keys() and all(_is_same(sent[key], received[key]) for key in sent)
    if isinstance(sent, BaseModel):
        return _is_same(dict(sent), dict(received))
    if dataclasses.is_dataclass(sent):
        names = [field.name for field in dataclasses.fields(sent) if field.compare]
        return all(_is_same(getattr(sent, name), getattr(received, name)) for name in names)
    return False
