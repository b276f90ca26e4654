"""Any valid `TypedDict` is an argument's type, from typing or typing_extensions."""

import typing
from datetime import date
from typing import Annotated, Generic, Literal, TypeVar

import pytest
import typing_extensions
from pydantic import AfterValidator, Field
from test_task_types import signature_of, through_json, without_pydantic  # noqa: F401
from typing_extensions import NotRequired, ReadOnly, Required

from fermata_client._tasks.signature import Signature, UnknownArgument

DAY = date(2027, 1, 8)
T = TypeVar("T")


@pytest.fixture(params=[typing.TypedDict, typing_extensions.TypedDict], ids=["typing", "extensions"])
def base(request):
    return request.param


@pytest.fixture(params=["a", DAY], ids=["without pydantic", "with pydantic"])
def leaf(request):
    if request.param == "a":
        request.getfixturevalue("without_pydantic")
    return request.param


def test_qualifiers_inheritance_and_functional_syntax(base, leaf):
    kind = type(leaf)

    class Parent(base, total=False):
        id: ReadOnly[Required[kind]]
        note: str

    class Child(Parent):
        a: ReadOnly[NotRequired[kind]]
        b: Annotated[NotRequired[kind], "a comment"]
        c: "NotRequired[ReadOnly[int]]"
        headers: base("Headers", {"content-type": kind, "from": NotRequired[str]})

    signature, least = signature_of(list[Child] | None), {"id": leaf, "headers": {"content-type": leaf}}
    for value in (least, least | {"a": leaf, "b": leaf, "c": 1, "note": ""}):
        assert through_json(signature, [value]) == [value]
        assert signature.load_value(signature.dump_value([value])) == [value]
    with pytest.raises(TypeError, match=r"x\.0\.id: missing"):
        through_json(signature, [{"headers": least["headers"]}])
    with pytest.raises(TypeError, match=r"x\.0\.typo: unknown"):
        through_json(signature, [least | {"typo": 1}])


def test_local_types_may_refer_to_each_other(base, leaf):
    class Tree(base):
        value: type(leaf)
        branches: "list[Branch]"

    class Branch(base):
        tree: "Tree | None"

    def function(x: Tree): ...

    value = {"value": leaf, "branches": [{"tree": {"value": leaf, "branches": [{"tree": None}]}}]}
    assert through_json(Signature("t", function), value) == value


def test_generic_and_extra_items(leaf):
    class Page(typing_extensions.TypedDict, Generic[T], extra_items=int):
        items: list[T]
        next: NotRequired["Page[T]"]

    value = {"items": [leaf], "next": {"items": [leaf]}, "total": 2}
    assert through_json(signature_of(Page[type(leaf)]), value) == value


def test_constraints_and_validators_of_keys_apply(base):
    class Order(base):
        count: Annotated[NotRequired[int], Field(gt=0)]
        code: Annotated[str, AfterValidator(lambda text: text.upper())]

    assert through_json(signature_of(Order), {"code": "a"}) == {"code": "A"}
    with pytest.raises(TypeError, match=r"x\.count: Input should be greater than 0"):
        through_json(signature_of(Order), {"count": 0})


def test_union_that_would_choose_another_member_is_refused(base):
    signature = signature_of(base("Text", {"at": str}) | base("Day", {"at": date}))
    with pytest.raises(TypeError, match="would arrive changed"):
        through_json(signature, {"at": DAY})


@pytest.mark.parametrize(
    ("value", "is_unknown"),
    [({"kind": "cat", "lives": 9, "new": 1}, True), ({"kind": "cat", "lives": "9"}, False), (1, False)],
)
def test_unknown_key_may_be_that_of_newer_code(base, value, is_unknown):
    dog, cat = base("Dog", {"kind": Literal["dog"]}), base("Cat", {"kind": Literal["cat"], "lives": int})
    with pytest.raises(TypeError) as caught:
        signature_of(dog | cat | None).arguments_of({"x": value})
    assert isinstance(caught.value, UnknownArgument) == is_unknown
