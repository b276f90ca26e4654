"""A job calls its function as a plain call would, through `*args` and decorators."""

import asyncio
import contextlib
import functools
import json
import socket
from datetime import date

import pydantic
import pytest
from typing_extensions import NotRequired, TypedDict, Unpack

from fermata_client._tasks.signature import Signature, UnknownArgument

DAY = date(2027, 1, 8)


def supplies_first(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function("session", *args, **kwargs)

    return wrapper


def supplies_keyword(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, session="session", **kwargs)

    return wrapper


def supplies_default(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        if "session" not in kwargs:
            kwargs["session"] = "session"
        return function(*args, **kwargs)

    return wrapper


def supplies_last(function):
    return functools.wraps(function)(lambda *args: function(*args, "session"))


def consumes_first(function):
    @functools.wraps(function)
    def wrapper(tenant, *args, dry_run=False, **kwargs):
        return tenant, dry_run, function(*args, **kwargs)

    return wrapper


def consumes_keyword(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return kwargs.pop("dry_run", None), function(*args, **kwargs)

    return wrapper


def consumes_by_unpacking(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        tenant, *args = args
        return tenant, function(*args, **kwargs)

    return wrapper


def reads_first(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return args[0], function(*args, **kwargs)

    return wrapper


def replaces_signature(function):
    @functools.wraps(function)
    def wrapper(user_id):
        return function(f"user {user_id}", DAY)

    return wrapper


def passes_on(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return asyncio.run(asyncio.to_thread(function, *args, **kwargs))

    return wrapper


class SuppliesFirst:
    def __init__(self, function):
        functools.update_wrapper(self, function)

    def __call__(self, *args, **kwargs):
        return self.__wrapped__("session", *args, **kwargs)


@contextlib.contextmanager
def transaction():
    yield


def plain(to: str, day: date | None = None):
    return to, day


def session_first(session: socket.socket, to: str, day: date | None = None):
    return session, to, day


def session_last(to: str, session: "Hidden"):  # noqa: F821
    return to, session


def deliver(url: str = "a", *days: date, urgent: bool = False):
    return url, days, urgent


def anything(first=0, /, *args, **kwargs):
    return first, args, kwargs


class Options(TypedDict):
    day: date
    note: NotRequired[str]


def unpacked(**options: Unpack[Options]):
    return options


class Mailer:
    @passes_on
    def send(self, day: date):
        return day


@pytest.mark.parametrize(
    ("function", "args", "kwargs"),
    [
        (deliver, (), {}),
        (deliver, ("b", DAY, DAY), {"urgent": True}),
        (anything, (1, 2, 3), {"args": 4, "first": 5, "**": 6, "*": 7, "kwargs": 8}),
        (anything, (), {"first": 5}),
        (unpacked, (), {"day": DAY}),
        (supplies_first(session_first), ("a", DAY), {}),
        (supplies_first(session_first), (), {"to": "a"}),
        (supplies_first(deliver), (DAY, DAY), {}),
        (supplies_keyword(session_last), ("a",), {}),
        (supplies_keyword(session_first), (), {"to": "a", "day": DAY}),
        (supplies_default(session_last), ("a",), {}),
        (supplies_last(session_last), ("a",), {}),
        (consumes_first(plain), ("acme", "a", DAY), {"dry_run": True}),
        (consumes_keyword(plain), ("a",), {"dry_run": True}),
        (consumes_by_unpacking(plain), ("acme", "a"), {"day": DAY}),
        (consumes_by_unpacking(plain), ("acme", "a", None), {}),
        (reads_first(plain), ("a", DAY), {}),
        (replaces_signature(plain), (7,), {}),
        (passes_on(consumes_first(supplies_first(session_first))), ("acme", "a", DAY), {}),
        (SuppliesFirst(session_first), ("a",), {"day": DAY}),
        (functools.cache(plain), ("a", DAY), {}),
        (functools.partial(supplies_first(session_first), "a"), (), {"day": DAY}),
        (Mailer().send, (DAY,), {}),
    ],
)
def test_job_does_what_a_plain_call_does(function, args, kwargs):
    signature = Signature("t", function)
    signature.resolve()
    params = json.loads(json.dumps(signature.params_of(args, kwargs)))
    received_args, received_kwargs = signature.arguments_of(params)
    assert function(*received_args, **received_kwargs) == function(*args, **kwargs)


def test_variadic_arguments_are_a_list_under_their_name():
    signature, params = Signature("t", deliver), {"url": "b", "days": ["2027-01-08"]}
    assert signature.params_of(("b", DAY), {}) == params
    assert signature.params_by_name({"url": "b", "days": [DAY]}) == params
    assert signature.arguments_of({"days": ["2027-01-08"]}) == (["a", DAY], {})
    with pytest.raises(TypeError, match=r"days\.0: Input should be a valid date"):
        signature.params_of(("b", 1), {})


@pytest.mark.parametrize("function", [passes_on(plain), transaction()(plain), supplies_first(session_first)])
def test_decorator_keeps_the_names_and_checks(function):
    signature = Signature("t", function)
    assert signature.params_of(("a", DAY), {}) == {"to": "a", "day": "2027-01-08"}
    for args, kwargs, message in [
        ((), {}, "missing"),
        ((1,), {}, "expected str"),
        ((), {"too": 1}, "unknown"),
    ]:
        with pytest.raises(TypeError, match=message):
            signature.params_of(args, kwargs)


@pytest.mark.parametrize(
    ("function", "names"),
    [
        (plain, ["day", "to"]),
        (deliver, ["days", "urgent", "url"]),
        (anything, ["**", "args", "first"]),
        (unpacked, ["**", "Options.day", "Options.note"]),
        (consumes_keyword(supplies_first(session_first)), ["day", "dry_run", "to"]),
    ],
)
def test_names_are_those_of_the_params(function, names):
    assert Signature("t", function).names == names


def test_new_field_of_a_nested_record_changes_the_digest():
    def digest(**fields):
        address = TypedDict("Address", fields)
        order = pydantic.create_model("Order", to=(list[address], ...))

        def ship(order: order | None): ...

        return Signature("t", ship).digest()

    assert digest(city=str) == digest(city=str) != digest(city=str, floor=int)


@pytest.mark.parametrize(
    ("params", "is_unknown"),
    [({"new": 1}, True), ({"to": 1, "new": 1}, True), ({"to": 1}, False), ({}, False), ([], False)],
)
def test_unknown_name_is_reported_before_other_faults(params, is_unknown):
    with pytest.raises(TypeError) as caught:
        Signature("t", plain).arguments_of(params)
    assert isinstance(caught.value, UnknownArgument) == is_unknown
