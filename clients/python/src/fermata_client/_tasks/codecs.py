"""Turns an annotation into the conversions of its values to JSON and back."""

import inspect
from typing import TYPE_CHECKING, Any, NamedTuple

from .json_types import EXTRA, Check, Checks, NotJson

if TYPE_CHECKING:
    from .pydantic_types import Adapter


class Codec(NamedTuple):
    dump: Check
    load: Check


class Unusable(Exception):
    """No value of the annotation can be converted."""


def codec_of(hint: Any, namespace: dict[str, Any], is_value: bool) -> Codec:
    """Raises `Unusable`, or `NameError` if the annotation of a field cannot be evaluated."""
    adapters: dict[int, tuple[Any, Adapter]] = {}

    def adapter(part: Any) -> "Adapter":
        if id(part) not in adapters:
            # Keeping the part keeps its ID unique.
            adapters[id(part)] = part, _adapter(part, namespace, is_value)
        return adapters[id(part)][1]

    try:
        check = Checks(namespace, is_value).of(hint)
        return Codec(check, check)
    except NotJson:
        dumpers = Checks(namespace, is_value, lambda part: adapter(part).dump)
        dump = dumpers.of(hint)
        load = Checks(namespace, is_value, lambda part: adapter(part).load).of(hint)
    if not dumpers.has_choice:
        return Codec(dump, load)
    from .pydantic_types import check_same

    def dump_parts(value: object) -> Any:
        data = dump(value)
        # Each part has checked itself, but a union around them may choose another member for the JSON.
        check_same(value, load(data), tuples_may_be_lists=True)
        return data

    return Codec(dump_parts, load)


def _adapter(hint: Any, namespace: dict[str, Any], is_value: bool) -> "Adapter":
    kind = inspect.formatannotation(hint)
    try:
        from .pydantic_types import Adapter
    except ImportError as error:
        raise Unusable(f"{kind} is not a JSON type, so it needs {EXTRA}") from error
    try:
        return Adapter(hint, namespace, is_value)
    except Exception as error:
        raise Unusable(f"pydantic cannot convert {kind} to JSON and back") from error
