"""The vendor cases that both packages share."""

import json
import time
from pathlib import Path

import pytest

from fermata_client import _usage, presets

CASES = json.loads((Path(__file__).parents[2] / "tests/presets.json").read_text(encoding="utf-8"))


def cases(name):
    return pytest.mark.parametrize("case", CASES[name], ids=lambda case: f"{case['preset']}: {case['name']}")


def body(case):
    return b"" if case.get("body") is None else json.dumps(case["body"]).encode()


@cases("estimates")
def test_estimate(case):
    request = presets.Request({}, body(case), "POST", "http://vendor.invalid/")
    assert getattr(presets, case["preset"]).estimate(request) == case["cost"]


@cases("refusals")
def test_refusal(case, monkeypatch):
    monkeypatch.setattr(time, "time", lambda: CASES["now"])
    response = presets.Response(case["headers"], body(case), case["status"])
    assert getattr(presets, case["preset"]).refusal(response) == case["refusal"]


@cases("usage")
@pytest.mark.parametrize("chunk_size", [1, 7, 10**6])
def test_usage(case, chunk_size):
    data = case["sse"].encode() if "sse" in case else body(case)
    reader = _usage.UsageReader(getattr(presets, case["preset"]).usage, case["estimate"], "sse" in case)
    for start in range(0, len(data), chunk_size):
        reader.feed(data[start : start + chunk_size])
    reader.end()
    assert reader.cost == case["cost"]


def test_oversized_event_is_skipped(monkeypatch):
    monkeypatch.setattr(_usage, "DOCUMENT_BYTES_MAX", 20)
    reader = _usage.UsageReader(lambda cost, data: {"n": cost["n"] + len(data)}, {"n": 0}, is_sse=True)
    reader.feed(b'data: "' + b"x" * 100 + b'"\n\ndata: [1,\ndata: 2]\n\n')
    assert reader.cost == {"n": 2}


@pytest.mark.parametrize("value", ["nan", "inf", "", "Fri, 15 Jan 99999999999 08:01:30 GMT"])
def test_absurd_delay_gets_the_default(value):
    assert presets.default.refusal(presets.Response({"retry-after": value}, b"", 429)) == 1
