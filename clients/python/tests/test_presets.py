"""The vendor cases that both packages share."""

import json
import time
from pathlib import Path

import httpx2
import pytest
from conftest import metered

from fermata_client import presets
from fermata_client._vendors import usage_reader
from fermata_client._vendors.meters import Meter

CASES = json.loads(
    (Path(__file__).parents[2] / "tests/presets.json").read_text(encoding="utf-8"),
    object_hook=lambda it: "A" * it["$repeat"] if "$repeat" in it else it,
)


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


@cases("reactions")
def test_reaction(case, node, quota):
    responses = iter(case["responses"])

    def vendor(_):
        response = next(responses)
        return httpx2.Response(response["status"], headers=response.get("headers"), json=response.get("body"))

    client = quota.http_client(
        case["preset"], inner=httpx2.MockTransport(vendor), retries=case.get("retries")
    )
    for model in case.get("models", ["a"]):
        url = "http://vendor.invalid/v1/responses"
        response = client.request(case["method"], url, headers=case.get("headers"), json={"model": model})
    reports = [
        {key: it[key] for key in ("throttled", "refused") if key in it} for it in node.bodies("completed")
    ]
    assert (response.status_code, reports) == (case["status"], case["reports"])


@cases("readings")
def test_readings(case, node, quota, monkeypatch):
    monkeypatch.setattr(time, "time", lambda: CASES["now"])
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(200, headers=case["headers"]))
    quota.http_client(case["preset"], inner=vendor).get("http://vendor.invalid")
    assert node.bodies("completed")[0].get("vendor") == case["vendor"]


@cases("usage")
@pytest.mark.parametrize("chunk_size", [1, 7, 10**6])
def test_usage(case, chunk_size):
    data = case["sse"].encode() if "sse" in case else body(case)
    meter = Meter(case["estimate"], getattr(presets, case["preset"]).usage)
    reader = usage_reader.UsageReader(meter.read, "events" if "sse" in case else "document")
    for start in range(0, len(data), chunk_size):
        reader.feed(data[start : start + chunk_size])
    reader.end()
    assert meter.result(200, "sse" in case, True).units == case["cost"]


@cases("calls")
def test_call(case, node, quota):
    def vendor(_):
        if "sse" in case:
            return httpx2.Response(200, headers={"content-type": "text/event-stream"}, text=case["sse"])
        return httpx2.Response(case["status"], json=case["body"])

    metered(node)
    transport = quota.transport(case["preset"], inner=httpx2.MockTransport(vendor), prices=CASES["prices"])
    with httpx2.Client(transport=transport, base_url="http://vendor.invalid") as client:
        assert (
            client.request(case["method"], case["path"], json=case["request"]).status_code == case["status"]
        )
    (report,) = node.bodies("completed")
    cost, short_term = report["cost"], report["fit"].get("short_term", {})
    charged = (short_term.get("tokens", cost["tokens"]), cost["tokens"], cost["microusd"])
    assert charged == (case["short"], case["month"], case["microusd"])
    assert report.get("throttled", {}).get("retry_after_s") == case.get("backoff")


def test_oversized_event_is_skipped(monkeypatch):
    monkeypatch.setattr(usage_reader, "DOCUMENT_BYTES_MAX", 20)
    events = []
    reader = usage_reader.UsageReader(events.append, "events")
    reader.feed(b'data: "' + b"x" * 100 + b'"\n\ndata: [1,\ndata: 2]\n\n')
    assert events == [[1, 2]]


@pytest.mark.parametrize("value", ["nan", "inf", "", "Fri, 15 Jan 99999999999 08:01:30 GMT"])
def test_absurd_delay_gets_the_default(value):
    assert presets.default.refusal(presets.Response({"retry-after": value}, b"", 429)) == 1
