"""Reads a `TypedDict`. It goes by attributes and names, because typing_extensions has classes of its own."""

import sys
import typing
from typing import Any, NamedTuple


class Keys(NamedTuple):
    hints: dict[str, Any]
    required: list[str]
    other: Any
    """The annotation of `extra_items`, or None."""


def is_plain(cls: object) -> bool:
    """Whether it is a `TypedDict` that does not configure pydantic."""
    is_typed_dict = isinstance(cls, type) and hasattr(cls, "__required_keys__")
    return is_typed_dict and not hasattr(cls, "__pydantic_config__")


def is_alias(annotation: object) -> bool:
    return type(annotation).__name__ == "TypeAliasType"


def is_in(annotation: Any, aliases: tuple[Any, ...] = ()) -> bool:
    if is_alias(annotation):
        return annotation not in aliases and is_in(annotation.__value__, (*aliases, annotation))
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    return is_plain(origin) or any(is_in(it, aliases) for it in arguments)


def form_of(annotation: object) -> str | None:
    """Such as `Required` for `Required[int]`."""
    return getattr(typing.get_origin(annotation), "_name", None)


def keys_of(annotation: Any, namespace: dict[str, Any]) -> Keys:
    """`namespace` has the names of the task's scope. Raises `NameError` if an annotation needs others."""
    cls = typing.get_origin(annotation) or annotation
    variables = dict(zip(getattr(cls, "__parameters__", ()), typing.get_args(annotation), strict=False))
    module = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    names = namespace | module | {cls.__name__: cls}
    if "<locals>" in cls.__qualname__:
        names |= namespace | {cls.__name__: cls}
    hints, required = {}, []
    for name, hint in typing.get_type_hints(cls, localns=names, include_extras=True).items():
        hint, qualifiers = _unqualified(hint)
        hints[name] = _substituted(hint, variables)
        # `__required_keys__` overlooks a qualifier in an annotation that is a string.
        if "Required" in qualifiers or (name in cls.__required_keys__ and "NotRequired" not in qualifiers):
            required.append(name)
    other = getattr(cls, "__extra_items__", None)
    if other is None or "NoExtraItems" in repr(other):
        return Keys(hints, required, None)
    return Keys(hints, required, _substituted(_unqualified(other)[0], variables))


def _unqualified(hint: Any) -> tuple[Any, set[str]]:
    """Qualifiers and `Annotated` may enclose each other in any order."""
    if (form := form_of(hint)) in ("Required", "NotRequired", "ReadOnly"):
        inner, qualifiers = _unqualified(typing.get_args(hint)[0])
        return inner, qualifiers | {form}
    if typing.get_origin(hint) is typing.Annotated:
        inner, qualifiers = _unqualified(hint.__origin__)
        return typing.Annotated[(inner, *hint.__metadata__)], qualifiers
    return hint, set()


def _substituted(hint: Any, variables: dict[Any, Any]) -> Any:
    if isinstance(hint, typing.TypeVar):
        return variables.get(hint, hint)
    if variables and typing.get_origin(hint) and (parameters := getattr(hint, "__parameters__", ())):
        return hint[tuple(variables.get(it, it) for it in parameters)]
    return hint
