"""A pydantic model arrives equal, with the same fields set."""

import json
import time
from dataclasses import dataclass
from datetime import date
from typing import Literal
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, Field, RootModel, TypeAdapter, model_validator
from test_task_types import signature_of, through_json

from fermata_client._tasks.signature import Signature, UnknownArgument


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None


class Record(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    created: int = Field(default_factory=lambda: int(time.time()))
    tags: list[str] = []
    limit: int = Field(10, alias="Limit")
    patch: Patch = Field(default_factory=Patch)


class Loose(BaseModel):
    email: str = None
    name: str = Field("", min_length=1)


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"


class Owner(BaseModel):
    pet: Cat | Dog = Field(discriminator="kind")


class Frozen(BaseModel, frozen=True):
    a: int = 1
    b: int = 2


class Strict(BaseModel, extra="forbid"):
    day: date
    note: str | None = None
    limit: int = 10

    @model_validator(mode="before")
    @classmethod
    def unchanged(cls, data):
        return data


@dataclass
class Batch:
    records: list[Record]


def changed_in_place():
    record = Record()
    record.tags.append("a")
    return record


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Patch, Patch(name="Anna")),
        (Patch, Patch(name="Anna", email=None)),
        (Record, Record(Limit=10, patch=Patch(email="a"))),
        (Record, changed_in_place()),
        (list[Record | None], [Record(), None, Record(tags=[])]),
        (dict[int, tuple[Record, Patch]], {2: (Record(), Patch()), 1: (Record(created=1), Patch(name="a"))}),
        (RootModel[list[Record]], RootModel[list[Record]]([Record()])),
        (Batch, Batch([Record()])),
        (Loose, Loose()),
        (Owner, Owner(pet=Dog())),
        (set[Frozen], {Frozen(a=3), Frozen(b=2), Frozen(b=5)}),
        (Strict, Strict(day=date(2027, 1, 8))),
    ],
)
def test_same_fields_are_set(annotation, value, monkeypatch):
    signature, adapter = signature_of(annotation), TypeAdapter(annotation)
    params, stored = json.loads(json.dumps([signature.params_of((value,), {}), signature.dump_value(value)]))
    with monkeypatch.context() as later:
        later.setattr(time, "time", lambda: 0)
        arrived = signature.arguments_of(params)[1]["x"], signature.load_value(stored)

    def set_fields(it):
        dumped = adapter.dump_python(it, mode="json", exclude_unset=True)
        return sorted(map(str, dumped)) if isinstance(it, set) else dumped

    for received in arrived:
        assert (received, set_fields(received)) == (value, set_fields(value))


def test_argument_omits_what_is_none_and_a_value_has_every_field():
    signature, patch = signature_of(Patch), Patch(name="Anna")
    assert signature.params_of((patch,), {}) == {"x": {"name": "Anna"}}
    assert signature.dump_value(patch) == {"name": "Anna", "email": None, "__fermata_unset__": ["email"]}


def test_default_is_that_of_the_submitter():
    class Newer(BaseModel):
        a: int = 7
        b: int = 8

    params = signature_of(Frozen).params_of((Frozen(),), {})
    assert signature_of(Newer).arguments_of(params)[1]["x"].model_dump() == {"a": 1, "b": 2}


def test_field_that_a_model_forbids_may_be_that_of_newer_code():
    with pytest.raises(UnknownArgument, match=r"x\.new: Extra inputs"):
        signature_of(Strict).arguments_of({"x": {"day": 1, "new": 1}})
    assert signature_of(Patch).arguments_of({"x": {"new": 1}})[1] == {"x": Patch()}


def test_int_that_pydantic_would_round_is_refused():
    with pytest.raises(TypeError, match="would round"):
        through_json(signature_of(tuple[float, date]), (2**53 + 1, date.min))


@pytest.mark.parametrize("text", ["a\nb", "\x1b[2J", "a\u2028b", "a\u202eb", "\ud800"], ids=ascii)
def test_submitters_text_is_escaped(text):
    for annotation, params in [
        (int, {text: 1}),
        (dict[str, int], {"x": {text: "1"}}),
        (Strict, {"x": {text: 1}}),
        (Owner, {"x": {"pet": {"kind": text}}}),
    ]:
        with pytest.raises(TypeError) as caught:
            signature_of(annotation).arguments_of(params)
        assert str(caught.value).isprintable()
    with pytest.raises(TypeError) as caught:
        signature_of(int).params_of((), {text: 1})
    assert f"{text!r}: unknown" in str(caught.value)


def test_field_that_a_model_would_ignore_is_unknown_only_beside_newer_code():
    class Refund(BaseModel):
        order: int

    @dataclass
    class Batch:
        refunds: list[Refund]

    def refund(batch: Batch): ...

    signature = Signature("t", refund)
    unset = {"batch": {"refunds": [{"order": 1, "cents": 0, "__fermata_unset__": ["cents"]}]}}
    assert signature.arguments_of(unset, has_newer_code=True)[1] == {"batch": Batch([Refund(order=1)])}
    for batch, cause in [
        ({"refunds": [{"order": 1, "cents": 500}]}, "Refund has no field 'cents'"),
        ({"refunds": [], "urgent": True}, "urgent"),
    ]:
        with pytest.raises(UnknownArgument, match=cause):
            signature.arguments_of({"batch": batch}, has_newer_code=True)
    assert signature.arguments_of({"batch": {"refunds": [{"order": 1, "cents": 500}]}})
