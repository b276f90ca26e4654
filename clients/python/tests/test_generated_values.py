"""Law 15: through every way to submit, an argument or value arrives equal or is refused before it is sent."""

import collections
import enum
import json
import math
import random
import types
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import httpx2
import pytest
from pydantic import BaseModel
from typing_extensions import NotRequired, TypedDict

from fermata_client import Fermata, RunningJob
from fermata_client._worker.handlers.values import value_fields

CASES = 150


class Level(enum.IntEnum):
    HIGH = 3


class Mode(str, enum.Enum):
    FAST = "fast"


class Text(str):
    def __str__(self):
        return "other"


class Model(BaseModel):
    data: Any = None
    ratio: float = 0.5


@dataclass
class Point:
    x: Any


class Row(TypedDict):
    data: Any
    day: NotRequired[date]


Pair = collections.namedtuple("Pair", "a b")
CIRCULAR = []
CIRCULAR.append(CIRCULAR)

INTS = [0, -1, 2**53 + 1, -(2**63) - 1, 10**400, 10**5000, True, Level.HIGH]
FLOATS = [0.1, -0.0, 1.5e18, 5e-324, 1.7e308, 3, 2**53 + 1, math.nan, math.inf]
TEXTS = [
    "",
    "1",
    "é\0\n😀",
    "\ud800",
    "\ud83d\ude00",
    "2027-01-08",
    "__fermata_unset__",
    Mode.FAST,
    Text("a"),
]
LEAVES = {
    int: INTS,
    float: FLOATS,
    str: TEXTS,
    bytes: [b"a", b"\xff", bytearray(b"a")],
    date: [date.min, date(2027, 1, 8), datetime(2027, 1, 8)],
    datetime: [
        datetime(2027, 1, 8, microsecond=1),
        datetime(2027, 1, 8, tzinfo=timezone(timedelta(seconds=1))),
    ],
    timedelta: [timedelta(microseconds=-1), timedelta.max],
    Decimal: [Decimal("1.10"), Decimal("1E+400"), Decimal("NaN")],
    UUID: [UUID(int=1)],
    Mode: [Mode.FAST, "fast"],
}
KEYS = ["a", "b", "c", "1", 1, 1.5, True, None, (1,), *TEXTS]


def untyped(rng, depth=0):
    if depth > 2 or rng.random() < 0.4:
        odd = [None, object(), CIRCULAR, json.loads("[" * 70 + "]" * 70), 1j]
        return rng.choice(rng.choice([INTS, FLOATS, TEXTS, odd, rng.choice(list(LEAVES.values()))]))
    items = [untyped(rng, depth + 1) for _ in range(rng.randrange(3))]
    mapping = {rng.choice(KEYS): item for item in items}
    rare = [
        tuple(items),
        Pair(items, 1),
        {1},
        collections.OrderedDict(mapping),
        types.MappingProxyType(mapping),
    ]
    return rng.choice([items, mapping, rng.choice(rare)])


def typed(rng, depth=0):
    """Returns an annotation, and a value that is of that type or close to it."""
    if depth > 1 or rng.random() < 0.3:
        kind = rng.choice(list(LEAVES))
        return kind, rng.choice(LEAVES[kind])
    (kind, value), (other, second), data = typed(rng, depth + 1), typed(rng, 2), untyped(rng, 1)
    choices = [
        (list[kind], [value]),
        (tuple[kind, other], (value, second)),
        (dict[str, kind], {rng.choice(KEYS): value}),
        (other | kind, value),
        (Model, Model(data=data)),
        (Model, Model(ratio=rng.choice(FLOATS))),
        (Point, Point(data)),
        (Row, {"data": data, "day": date.max}),
    ]
    if not isinstance(second, bytearray):
        choices += [(dict[other, kind], {second: value}), (set[other], {second})]
    return rng.choice(choices)


def with_lists(value):
    """A value's tuples may be stored as lists."""
    if isinstance(value, list | tuple):
        return list(map(with_lists, value))
    if isinstance(value, Model | Point):
        return type(value), with_lists(vars(value))
    return {key: with_lists(it) for key, it in value.items()} if hasattr(value, "items") else value


def depth_of(data):
    items = data.values() if isinstance(data, dict) else data
    return 1 + max(map(depth_of, items), default=0) if isinstance(data, dict | list) else 0


def accept_all(request, body):
    results = [{"status": 201, "job": {"id": it["id"], "state": "queued"}} for it in body.get("jobs", ())]
    return httpx2.Response(200, json={"results": results}) if results else None


WAYS = {
    "task.submit": lambda client, task, job, x: task.submit(x),
    "task.options.submit": lambda client, task, job, x: task.options(priority=1).submit(x=x),
    "task.submit_many": lambda client, task, job, x: task.submit_many([{"x": x}]),
    "task.spawn": lambda client, task, job, x: task.spawn(x),
    "submit": lambda client, task, job, x: client.submit("a", params={"x": x}),
    "submit_many": lambda client, task, job, x: client.submit_many([{"event": "a", "params": {"x": x}}]),
    "spawn": lambda client, task, job, x: job.spawn("a", params={"x": x}),
}


def cases(client, seed):
    rng = random.Random(seed)
    for index in range(CASES):
        annotation, value = typed(rng) if index % 2 else (Any, untyped(rng))

        def function(x): ...

        function.__annotations__ = {"x": annotation, "return": annotation}
        yield client.task(function, name=f"case-{index}"), value


@pytest.mark.parametrize("way", WAYS)
def test_argument_arrives_equal_or_is_refused(node, way):
    node.intercept, accepted = accept_all, 0
    with Fermata() as client:
        for task, value in cases(client, seed=way):
            node.requests.clear()
            try:
                with RunningJob() as job:
                    WAYS[way](client, task, job, value)
            except (TypeError, ValueError):
                assert node.requests == job.spawned == [], task
                continue
            (body,) = job.spawned or node.bodies("/v1/jobs")
            params = body.get("jobs", [body])[0]["params"]
            assert depth_of(params) <= 64, task
            if way.startswith("task"):
                params = task._declaration.signature.arguments_of(params)[1]
            assert params == {"x": value}, task
            accepted += 1
    assert 0.1 < accepted / CASES < 0.9


@pytest.mark.parametrize("is_task", [False, True])
def test_value_arrives_equal_or_has_an_error(is_task):
    stored = 0
    for task, value in cases(Fermata(), seed=is_task):
        if encoded := value_fields(value, task._declaration if is_task else None).get("value"):
            received = json.loads(encoded)
            if is_task:
                received = task._declaration.signature.load_value(received)
            assert with_lists(received) == with_lists(value), task
            stored += 1
    assert 0.1 < stored / CASES < 0.9
