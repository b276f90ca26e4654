"""Finds the arguments that a decorated function takes.

`functools.wraps` reports those of the inner function, although a decorator may supply some and consume
others. Calling the wrapper to find out could have side effects, so this reads its source.
"""

import ast
import contextlib
import functools
import inspect
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from inspect import Parameter
from types import FunctionType
from typing import Any, NamedTuple

if sys.version_info >= (3, 14):
    from annotationlib import Format

    # An annotation may name a class that is defined further down.
    signature_of = functools.partial(inspect.signature, annotation_format=Format.FORWARDREF)
else:
    signature_of = inspect.signature

SUPPLIED: Any = object()
"""The default of a parameter that a decorator supplies or consumes."""
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


class Parameters(NamedTuple):
    items: list[Parameter]
    is_certain: bool
    """If not, a decorator may accept other arguments than these."""


def parameters_of(function: Callable[..., Any]) -> Parameters:
    if inspect.ismethod(function):
        items, is_certain = parameters_of(function.__func__)
        return Parameters(items[1:] if items and items[0].kind in POSITIONAL else items, is_certain)
    wrapped = getattr(function, "__wrapped__", None)
    if wrapped is None and isinstance(function, functools.partial):
        is_certain = parameters_of(function.func) == (_reported(function.func), True)
        return Parameters(_reported(function), is_certain)
    # `wraps` also copies an inner decorator's `__signature__`.
    stated = getattr(function, "__signature__", None)
    if wrapped is None or (stated is not None and stated is not getattr(wrapped, "__signature__", None)):
        return Parameters(_reported(function), True)
    inner = parameters_of(wrapped)
    if type(function) is not FunctionType:
        return Parameters(inner.items, False)
    return _through(function, wrapped, inner)


def _reported(function: Callable[..., Any]) -> list[Parameter]:
    return list(signature_of(function).parameters.values())


def _through(wrapper: FunctionType, wrapped: object, inner: Parameters) -> Parameters:
    # A copy without the attributes of `wraps`, which has also replaced its annotations.
    bare = FunctionType(wrapper.__code__, {}, None, wrapper.__defaults__, wrapper.__closure__)
    bare.__kwdefaults__ = wrapper.__kwdefaults__
    own = _reported(bare)
    args = next((it.name for it in own if it.kind is Parameter.VAR_POSITIONAL), None)
    kwargs = next((it.name for it in own if it.kind is Parameter.VAR_KEYWORD), None)
    forwarding = _forwarding(wrapper, wrapped, args, kwargs)

    annotations = {it.name: it.annotation for it in inner.items}
    positional = [it for it in inner.items if it.kind in POSITIONAL]
    if forwarding:
        annotations |= {name: it.annotation for name, it in zip(forwarding.leading, positional, strict=False)}
    items = {
        it.name: it.replace(annotation=annotations.get(it.name, Parameter.empty))
        for it in own
        if it.name not in (args, kwargs)
    }
    if not (args or kwargs):
        return Parameters(list(items.values()), True)
    is_certain = inner.is_certain and forwarding is not None
    forwarding = forwarding or _Forwarding()
    filled = {it.name for it in positional[: len(forwarding.leading)]}
    for it in inner.items:
        if it.name not in filled and (passed := forwarding.outside(it, bool(args), bool(kwargs))):
            items.setdefault(it.name, passed)
    for name in forwarding.consumed:
        items.setdefault(name, Parameter(name, Parameter.KEYWORD_ONLY, default=SUPPLIED))
    return Parameters(list(items.values()), is_certain)


@dataclass
class _Forwarding:
    """What a wrapper does with its `*args` and `**kwargs`."""

    leading: list[str] = field(default_factory=list)
    """The source of each argument that it passes before `*args`."""
    supplied: set[str] = field(default_factory=set)
    consumed: list[str] = field(default_factory=list)
    indexes_args: bool = False

    def outside(self, inner: Parameter, has_args: bool, has_kwargs: bool) -> Parameter | None:
        """How the wrapper's caller passes a parameter of the inner function, if it can."""
        if inner.name in self.supplied:
            return inner.replace(default=SUPPLIED) if has_kwargs else None
        if inner.kind in (Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL):
            return inner if has_args else None
        if inner.kind in (Parameter.KEYWORD_ONLY, Parameter.VAR_KEYWORD):
            return inner if has_kwargs else None
        needs_position = not has_kwargs or (self.indexes_args and inner.default is Parameter.empty)
        return inner.replace(kind=Parameter.POSITIONAL_ONLY) if needs_position else inner


def _forwarding(
    wrapper: FunctionType, wrapped: object, args: str | None, kwargs: str | None
) -> _Forwarding | None:
    """Returns None unless every use of `args` and `kwargs` is understood."""
    if not (body := _body(wrapper)):
        return None
    aliases = set()
    for name, cell in zip(wrapper.__code__.co_freevars, wrapper.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # The cell is empty.
            if cell.cell_contents is wrapped:
                aliases.add(name)

    found, shapes = _Forwarding(), []
    understood: set[ast.AST] = set()
    for node in ast.walk(body):
        match node:
            # The second form is that of `retrying(function, *args)` and `asyncio.to_thread`.
            case ast.Call(ast.Name(name), given) | ast.Call(_, [ast.Name(name), *given]) if name in aliases:
                sources = [ast.unparse(it) for it in given]
                spread = [ast.unparse(it.value) for it in node.keywords if it.arg is None]
                if (args and sources[-1:] != [f"*{args}"]) or spread != ([kwargs] if kwargs else []):
                    return None
                shapes.append(sources[:-1] if args else sources)
                found.supplied.update(it.arg for it in node.keywords if it.arg)
            case ast.keyword(None, use) | ast.Compare(_, [ast.In() | ast.NotIn()], [use]):
                understood.add(use)
            case ast.Call(ast.Attribute(ast.Name(name) as use, method), [ast.Constant(str(key)), *_]) if (
                name == kwargs and method in ("get", "pop", "setdefault") and key.isidentifier()
            ):
                understood.add(use)
                if method == "pop":
                    found.consumed.append(key)
                elif method == "setdefault":
                    found.supplied.add(key)
            case ast.Subscript(ast.Name(name) as use, ast.Constant(str(key)), ast.Load() | ast.Store()) if (
                name == kwargs
            ):
                understood.add(use)
                if isinstance(node.ctx, ast.Store):
                    found.supplied.add(key)
            case ast.Subscript(ast.Name(name)) if name == args:
                found.indexes_args = True
            # `ast.walk` visits a name after the expression around it.
            case ast.Name(name) if name == kwargs and node not in understood:
                return None
            case ast.Name(name, ast.Store()) if name == args:
                return None
    if len({len(shape) for shape in shapes}) != 1 or any(it.startswith("*") for it in shapes[0]):
        return None
    found.leading = shapes[0]
    return found


def _body(function: FunctionType) -> ast.AST | None:
    try:
        source = inspect.getsource(function.__code__)
        # `textwrap.dedent` fails on a string whose lines are not indented.
        tree = ast.parse(f"if True:\n{source}" if source[:1].isspace() else source)
    except (OSError, SyntaxError):
        return None
    name = function.__code__.co_name
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == name:
            return ast.Module(node.body, [])
    lambdas = [node.body for node in ast.walk(tree) if isinstance(node, ast.Lambda)]
    return lambdas[0] if name == "<lambda>" and len(lambdas) == 1 else None
