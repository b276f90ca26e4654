"""Converts between a function's arguments and value, and their JSON.

A param has its parameter's name, and that of `*ids` is the list `ids`. Two params cover the calls that names
cannot express: see `UNNAMED` and `SHADOWED`.
"""

import contextlib
import functools
import hashlib
import inspect
import sys
import typing
from collections import abc
from collections.abc import Callable, Iterator, Mapping
from inspect import Parameter
from types import FrameType, SimpleNamespace
from typing import Any, NamedTuple, NoReturn

from .._base.json import Json
from .._base.params import Mismatch, check_json
from .._errors import FermataError
from . import typed_dicts
from .codecs import Codec, Unusable, codec_of
from .field_names import field_names
from .json_types import Check, check_fields
from .sources import innermost
from .wrappers import POSITIONAL, SUPPLIED, parameters_of, signature_of

UNNAMED = "*"
"""The positional arguments of a decorator whose parameters are unknown."""
SHADOWED = "**"
"""The keywords for `**kwargs` that have the name of `*args` or of a positional-only parameter."""


class UnknownArgument(TypeError):
    """The params have a name that this code does not know, so newer code may have submitted them."""


class _Fields(NamedTuple):
    """The arguments of `check_fields`."""

    named: dict[str, Check]
    required: list[str]
    other: Check | None


class Signature:
    """Annotations are evaluated on first use, when the names that they refer to exist."""

    def __init__(self, task: str, function: Callable[..., Any]) -> None:
        self._task = task
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"task {task!r}: expected a function that does not yield")
        self._returns = signature_of(function).return_annotation
        parameters, self._is_certain = parameters_of(function)
        self._rest = next((it for it in parameters if it.kind is Parameter.VAR_POSITIONAL), None)
        self._other = next((it for it in parameters if it.kind is Parameter.VAR_KEYWORD), None)
        self._named = [it for it in parameters if it is not self._rest and it is not self._other]
        self._without_default = [it.name for it in self._named if it.default is Parameter.empty]
        self.required = self._without_default if self._is_certain else []
        self._positional = [it for it in self._named if it.kind in POSITIONAL]
        self._positional_names = [it.name for it in self._positional]
        self._positional_only = [it for it in self._named if it.kind is Parameter.POSITIONAL_ONLY]
        inner = innermost(function)
        self._globals: dict[str, Any] = getattr(inner, "__globals__", {})
        self._locals = _enclosing_locals(inner)

    @property
    def names(self) -> list[str]:
        """The sorted names that this code knows, also inside its params, with `**` if it takes any."""
        names = {it.name for it in (*self._named, self._rest) if it}
        if self._other or not self._is_certain:
            names.add("**")
        for parameter in (*self._named, self._rest, self._other):
            # The task's submissions and workers report an annotation that cannot be used.
            with contextlib.suppress(NameError, TypeError):
                names.update(
                    field_names(self._hint(parameter.annotation), self._namespace()) if parameter else ()
                )
        return sorted(names)

    def digest(self) -> str:
        """Differs between two versions of the code if one may raise `UnknownArgument` for the other's job."""
        names = self.names
        return hashlib.sha256(repr(names).encode()).hexdigest()[:16] if names else ""

    def accepts(self, name: str) -> bool:
        return self._other is not None or not self._is_certain or any(it.name == name for it in self._named)

    def resolve(self) -> None:
        """Raises if an annotation cannot be used."""
        self._fields, self._value  # noqa: B018

    def params_of(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Json:
        """Takes the arguments of a call."""
        try:
            if args and not self._is_certain:
                return self._guess_params(args, kwargs)
            if args or self._other:
                kwargs = self._by_name(args, kwargs)
            return _converted(kwargs, self._fields[0])
        except Mismatch as mismatch:
            raise self._invalid_arguments(mismatch) from None

    def params_by_name(self, arguments: Mapping[str, Any]) -> Json:
        """Takes every argument under the name of its parameter."""
        try:
            params = _converted(arguments, self._fields[0])
            check_json(params, list)
        except Mismatch as mismatch:
            raise self._invalid_arguments(mismatch) from None
        return params

    def arguments_of(self, params: object, has_newer_code: bool = False) -> tuple[list[Any], dict[str, Any]]:
        """A model may ignore unknown fields by design, but not while newer code may have added them."""
        try:
            if not isinstance(params, dict):
                raise Mismatch(f"expected an object, got {type(params).__name__}")
            kwargs = _converted(params, self._fields[1])
        except Mismatch as mismatch:
            kind = UnknownArgument if mismatch.is_unknown else TypeError
            raise kind(f"task {self._task!r}: invalid params: {mismatch}") from None
        if has_newer_code and "pydantic" in sys.modules:
            from .unset_fields import dropped_field

            if dropped := dropped_field(kwargs, params):
                raise UnknownArgument(f"task {self._task!r}: invalid params: {dropped}")
        if not self._is_certain and UNNAMED in kwargs:
            return kwargs.pop(UNNAMED), kwargs
        rest = kwargs.pop(self._rest.name, []) if self._rest else []
        by_position = self._positional if rest else self._positional_only
        args = [kwargs.pop(it.name, it.default) for it in by_position]
        if self._other:
            kwargs |= kwargs.pop(SHADOWED, {})
        # A decorator fills these.
        return [it for it in args if it is not Parameter.empty and it is not SUPPLIED] + rest, kwargs

    def dump_value(self, value: object) -> Any:
        return self._value.dump(value)

    def load_value(self, value: object) -> Any:
        try:
            return self._value.load(value)
        except Mismatch as mismatch:
            raise FermataError(f"task {self._task!r}: invalid value: {mismatch}") from None

    def _invalid_arguments(self, mismatch: Mismatch) -> TypeError:
        return TypeError(f"task {self._task!r}: invalid arguments: {mismatch}")

    def _by_name(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        named = dict(zip(self._positional_names, args, strict=False))
        if len(args) > len(named):
            if not self._rest:
                raise Mismatch(f"expected at most {len(named)} by position, got {len(args)}")
            named[self._rest.name] = list(args[len(named) :])
        if self._other:
            taken = {
                it.name for it in self._positional_only if it.name in named or it.name not in self.required
            }
            taken |= {SHADOWED, self._rest.name} if self._rest else {SHADOWED}
            if shadowed := {name: value for name, value in kwargs.items() if name in taken}:
                named[SHADOWED] = shadowed
                kwargs = {name: value for name, value in kwargs.items() if name not in taken}
        for name in named.keys() & kwargs.keys():
            raise Mismatch("given twice", name)
        return {**named, **kwargs}

    def _guess_params(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Json:
        """Most decorators pass a call on as it is, so one that fits the inner function gets its names."""
        fields = self._fields[0]
        try:
            return _converted(self._by_name(args, kwargs), fields._replace(required=self._without_default))
        except Mismatch as mismatch:
            with contextlib.suppress(Mismatch):
                return _converted({UNNAMED: list(args), **kwargs}, fields)
            raise mismatch

    @functools.cached_property
    def _fields(self) -> tuple[_Fields, _Fields]:
        """Those that dump, and those that load."""
        codecs = {it.name: self._argument_codec(it) for it in self._named}
        required, other = list(self.required), None
        if not self._is_certain:
            codecs[UNNAMED], other = self._codec(list), self._codec(Any)
        if self._rest:
            with self._describing(f"*{self._rest.name}"):
                item = self._hint(self._rest.annotation)
                # The items of `*args: *Ts` have no type in common.
                is_unpacked = typed_dicts.form_of(item) == "Unpack" or getattr(item, "__unpacked__", False)
                codecs[self._rest.name] = self._codec(list if is_unpacked else list[item])  # type: ignore[valid-type]
        if self._other:
            with self._describing(f"**{self._other.name}"):
                item = self._hint(self._other.annotation)
                if typed_dicts.form_of(item) == "Unpack":
                    keys = typed_dicts.keys_of(typing.get_args(item)[0], self._namespace())
                    codecs |= {name: self._codec(hint) for name, hint in keys.hints.items()}
                    required += keys.required if self._is_certain else []
                    item = keys.other
                if item is not None:
                    other = self._codec(item)
                    codecs[SHADOWED] = self._codec(dict[str, item])  # type: ignore[valid-type]
        return (
            _Fields({name: codec.dump for name, codec in codecs.items()}, required, other and other.dump),
            _Fields({name: codec.load for name, codec in codecs.items()}, required, other and other.load),
        )

    def _argument_codec(self, parameter: Parameter) -> Codec:
        with self._describing(parameter.name):
            try:
                hint = self._hint(parameter.annotation)
                return self._codec(typing.Optional[hint] if parameter.default is None else hint)  # noqa: UP045
            except (Unusable, NameError) as error:
                if self._is_certain and parameter.default is not SUPPLIED:
                    raise
                # A session that a decorator supplies needs no conversion, unless a caller passes one.
                refuse = functools.partial(_refuse, _why(error))
                return Codec(refuse, refuse)

    @functools.cached_property
    def _value(self) -> Codec:
        with self._describing("its value"):
            hint = self._hint(self._returns)
            # The worker awaits what a plain function returns.
            if typing.get_origin(hint) in (abc.Awaitable, abc.Coroutine):
                hint = (Any, *typing.get_args(hint))[-1]
            never_returns = getattr(hint, "_name", None) in ("NoReturn", "Never")
            return codec_of(Any if never_returns else hint, self._namespace(), is_value=True)

    def _namespace(self) -> dict[str, Any]:
        return self._globals | self._locals

    def _hint(self, annotation: Any) -> Any:
        holder = SimpleNamespace(__annotations__={"": Any if annotation is Parameter.empty else annotation})
        return typing.get_type_hints(holder, self._globals, self._locals, include_extras=True)[""]

    def _codec(self, hint: Any) -> Codec:
        return codec_of(hint, self._namespace(), is_value=False)

    @contextlib.contextmanager
    def _describing(self, name: str) -> Iterator[None]:
        try:
            yield
        except (Unusable, NameError) as error:
            raise TypeError(f"task {self._task!r}: {name}: {_why(error)}") from error.__cause__


def _converted(given: Mapping[str, Any], fields: _Fields) -> dict[str, Any]:
    try:
        return check_fields(given, *fields)
    except RecursionError:
        raise Mismatch("nested too deeply, or circular") from None


def _why(error: Exception) -> str:
    prefix = "its annotation must be available at run time: " if isinstance(error, NameError) else ""
    return f"{prefix}{error}"


def _refuse(why: str, _value: object) -> NoReturn:
    raise Mismatch(why)


def _enclosing_locals(function: object) -> dict[str, Any]:
    """The names of the scope that is defining a nested function. A string annotation has no closure."""
    code = getattr(function, "__code__", None)
    frame: FrameType | None = sys._getframe()
    while frame and not any(constant is code for constant in frame.f_code.co_consts):
        frame = frame.f_back
    return dict(frame.f_locals) if code and frame and frame.f_locals is not frame.f_globals else {}
