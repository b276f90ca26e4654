"""Arguments and values keep their types through JSON, or raise."""

from __future__ import annotations

import enum
import json
import sys
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NewType, NoReturn
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, Field, PrivateAttr, SecretStr, model_validator
from typing_extensions import NotRequired, TypedDict

from fermata_client import Fermata, FermataError
from fermata_client._tasks.signature import Signature

DAY = date(2027, 1, 8)
UserId = NewType("UserId", int)


class Colour(enum.Enum):
    RED = "red"


class Tree(TypedDict):
    name: str
    children: NotRequired[list[Tree]]


@dataclass
class Order:
    lines: list[Line]


@dataclass
class Line:
    price: Decimal
    due: date | None = None


@dataclass
class GiftLine(Line):
    note: str = ""


class User(BaseModel):
    user_id: UUID = Field(alias="userId")
    born: date
    _cache: object = PrivateAttr(default_factory=object)

    @model_validator(mode="before")
    @classmethod
    def unchanged(cls, data):
        return data


class Login(BaseModel):
    password: SecretStr


def signature_of(annotation):
    def function(x): ...

    function.__annotations__ = {"x": annotation, "return": annotation}
    return Signature("t", function)


def through_json(signature, value):
    return signature.arguments_of(json.loads(json.dumps(signature.params_of((value,), {}))))[1]["x"]


@pytest.fixture
def without_pydantic(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    monkeypatch.delitem(sys.modules, "fermata_client._tasks.pydantic_types", raising=False)


@pytest.mark.parametrize(
    ("annotation", "sent", "received"),
    [
        (int, 2**70, 2**70),
        (float, 3, 3.0),
        (float | int, 3, 3),
        (UserId, 1, 1),
        ("list[str] | None", None, None),
        (Sequence[int], (1, 2), [1, 2]),
        (dict[str, list[bool]], {"a": [True]}, {"a": [True]}),
        (Literal["a", 1], "a", "a"),
        (Annotated[int, "a comment"], 1, 1),
        (Any, {"a": [1.5, None]}, {"a": [1.5, None]}),
        (Tree, {"name": "a", "children": [{"name": "b"}]}, {"name": "a", "children": [{"name": "b"}]}),
    ],
)
def test_json_types_need_no_pydantic(without_pydantic, annotation, sent, received):
    assert repr(through_json(signature_of(annotation), sent)) == repr(received)


@pytest.mark.parametrize("annotation", [date, list[Decimal], tuple[int, int], dict[int, str], Line, Colour])
def test_other_types_name_the_extra(without_pydantic, annotation):
    def function(x): ...

    function.__annotations__ = {"x": annotation}
    client = Fermata()
    task = client.task(function)
    for use in (lambda: task.submit(None), client.worker):
        with pytest.raises(TypeError, match=r"task 'function': x: .* needs fermata-client\[pydantic\]"):
            use()


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (date, DAY),
        (datetime, datetime(2027, 1, 8, 1, 2, 3, 4, timezone.utc)),
        (Decimal, Decimal("0.10000000000000000000001")),
        (UUID, UUID(int=1)),
        (Colour, Colour.RED),
        (tuple[int, date], (1, DAY)),
        (dict[int, set[date]], {1: {DAY}}),
        ("Order | None", Order([Line(Decimal("1.50"), DAY)])),
        (list[User], [User(userId=UUID(int=1), born=DAY)]),
    ],
)
def test_arguments_and_values_keep_their_type(annotation, value):
    signature = signature_of(annotation)
    for received in (through_json(signature, value), signature.load_value(signature.dump_value(value))):
        assert type(received) is type(value)
        assert received == value or repr(received) == repr(value)


def test_ambiguous_time_keeps_its_offset():
    time = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert through_json(signature_of(datetime), time).isoformat() == "2026-10-25T02:30:00+01:00"


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (int, True, "x: expected int, got bool"),
        (int, 3.0, "x: expected int, got float"),
        (float, 2**53 + 1, "x: .* would round"),
        (float, float("nan"), "x: expected a finite number"),
        (Literal[1], True, "x: expected one of 1"),
        (list[int] | None, [1, "2"], r"x\.1: expected int, got str"),
        (Tree, {"name": "a", "children": [{}]}, r"x\.children\.0\.name: missing"),
        (Any, {"a": DAY}, r"x\.a: date is not JSON, .* fermata-client\[pydantic\]"),
        (Any, (1,), "x: tuple is not JSON"),
        (dict, {1: 2}, "x: expected keys of type str"),
        (date, "2027-01-08", "x: Input should be a valid date"),
        (date, datetime(2027, 1, 8), "x: Input should be a valid date"),
        (Decimal, 0.1, "x: Input should be an instance of Decimal"),
        (Annotated[int, Field(gt=0)], 0, "x: Input should be greater than 0"),
        (Line, Line("1"), "x: "),
        (Line, GiftLine(Decimal(1)), "x: "),
        (str | date, DAY, "x: this date would arrive changed"),
        (Login, Login(password="secret"), "x: this Login would arrive changed"),
    ],
)
def test_argument_that_would_change_raises(annotation, value, message):
    with pytest.raises(TypeError, match=f"^task 't': invalid arguments: {message}"):
        signature_of(annotation).params_of((value,), {})


@pytest.mark.parametrize(
    ("annotation", "params", "message"),
    [
        (int, [1], "expected an object, got list"),
        (int, {}, "x: missing"),
        (int, {"x": 1, "y": 2}, "y: unknown; expected x"),
        (int, {"x": "1"}, "x: expected int, got str"),
        (date, {"x": 86400}, "x: Input should be a valid date"),
        (
            Order,
            {"x": {"lines": [{"price": "free"}]}},
            r"x\.lines\.0\.price: Input should be a valid decimal",
        ),
    ],
)
def test_params_that_do_not_fit_name_their_field(annotation, params, message):
    with pytest.raises(TypeError, match=f"^task 't': invalid params: {message}$"):
        signature_of(annotation).arguments_of(params)


def test_value_of_another_type_raises():
    with pytest.raises(FermataError, match="invalid value: expected int, got None"):
        signature_of(int).load_value(None)


@pytest.mark.parametrize(
    ("annotation", "received"),
    [
        (Any, [3, "rows"]),
        (list, [3, "rows"]),
        (tuple, (3, "rows")),
        (tuple[int, str], (3, "rows")),
        (Awaitable[tuple[int | str, ...]], (3, "rows")),
    ],
)
def test_returned_tuple_is_stored_as_json_would(without_pydantic, annotation, received):
    signature = signature_of(annotation)
    assert json.dumps(signature.dump_value((3, "rows"))) == '[3, "rows"]'
    assert signature.load_value([3, "rows"]) == received


def test_unusable_return_annotation_fails_at_the_start():
    def hidden() -> Hidden: ...  # noqa: F821
    def unconvertible() -> Fermata: ...
    def endless() -> NoReturn: ...

    client = Fermata()
    for function in (hidden, unconvertible):
        with pytest.raises(TypeError, match=f"task '{function.__name__}': its value: "):
            client.worker([client.task(function)])
    client.worker([client.task(endless)])


def test_every_kind_of_argument_travels_by_name():
    def function(a: int = 1, b: int = 2, /, self: int = None, **others: date): ...  # noqa: RUF013

    signature = Signature("t", function)
    assert signature.params_of((5,), {"self": None, "c": DAY}) == {"a": 5, "self": None, "c": "2027-01-08"}
    assert signature.arguments_of({"b": 3, "c": "2027-01-08"}) == ([1, 3], {"c": DAY})


def test_annotation_may_name_a_local_class():
    @dataclass
    class Inner:
        day: date

    @dataclass
    class Outer:
        inner: Inner

    def function(x: Outer): ...

    assert through_json(Signature("t", function), Outer(Inner(DAY))) == Outer(Inner(DAY))


def test_unusable_annotation_names_its_argument():
    with pytest.raises(TypeError, match=r"task 't': x: .* run time: name 'Hidden'"):
        signature_of("Hidden").resolve()
    with pytest.raises(TypeError, match=r"task 't': x: pydantic cannot convert .*Fermata"):
        signature_of(Fermata).resolve()
