"""Rejects unknown options with an error that lists the known ones."""

import functools
import inspect
import re
from collections.abc import Callable, Collection, Iterable
from typing import Any, TypeVar

C = TypeVar("C", bound=type)


def check_names(where: str, given: Iterable[str], allowed: Collection[str]) -> None:
    for name in given:
        if name not in allowed:
            expected = ", ".join(allowed) or "no options"
            raise TypeError(f"{where} got an unexpected keyword argument {name!r}; expected {expected}")


def strict(cls: C) -> C:
    """Checks the keywords of a class's constructor and public methods against their signatures."""
    for name, method in list(vars(cls).items()):
        is_public = name in ("__init__", "__call__") or not name.startswith("_")
        if is_public and inspect.isfunction(method) and (allowed := _keywords(method)) is not None:
            setattr(cls, name, _checked(method, allowed))
    return cls


def _keywords(method: Any) -> list[str] | None:
    """Includes the keys of `**options: Unpack[…]`. Returns None if the method takes any keyword."""
    names = []
    for parameter in list(inspect.signature(method).parameters.values())[1:]:
        if parameter.kind is not parameter.VAR_KEYWORD:
            names.append(parameter.name)
        # The annotation cannot be evaluated, because Python 3.10 has no `Unpack`.
        elif unpacked := re.fullmatch(r"Unpack\[(\w+)\]", str(parameter.annotation)):
            names.extend(method.__globals__[unpacked[1]].__annotations__)
        else:
            return None
    return names


def _checked(method: Callable[..., Any], allowed: list[str]) -> Callable[..., Any]:
    suffix = "()" if method.__name__.startswith("_") else f".{method.__name__}()"

    def call(self: object, /, *args: Any, **options: Any) -> Any:
        if options:
            check_names(type(self).__name__ + suffix, options, allowed)
        return method(self, *args, **options)

    async def acall(self: object, /, *args: Any, **options: Any) -> Any:
        return await call(self, *args, **options)

    return functools.wraps(method)(acall if inspect.iscoroutinefunction(method) else call)
