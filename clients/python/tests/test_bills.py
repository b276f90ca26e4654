"""What budgets reserve and are charged. The TypeScript client shares the cases in presets.json."""

import asyncio
import contextlib
import io
import json
import re
import sys
import time
import tracemalloc
from pathlib import Path

import genai_prices
import httpx2
import pytest
import requests
import urllib3
from conftest import brief, metered
from test_presets import CASES, cases

from fermata_client import Fermata
from fermata_client._vendors import exchange, skimmer, usage_reader

URL = "http://vendor.invalid"
CHAT = f"{URL}/v1/chat/completions"
RESULTS = f"{URL}/v1/messages/batches/b/results"


def result(model):
    return json.dumps(
        {"result": {"message": {"model": model, "usage": {"input_tokens": 10, "output_tokens": 5}}}}
    )


def responding(**response):
    return httpx2.MockTransport(lambda _: httpx2.Response(200, **response))


class Chunks(httpx2.SyncByteStream, httpx2.AsyncByteStream):
    """The last bytes come one by one, which splits every line and token."""

    def __init__(self, data):
        self.chunks = [data[:-1000], *(bytes([byte]) for byte in data[-1000:])]

    def __iter__(self):
        return iter(self.chunks)

    async def __aiter__(self):
        for chunk in self.chunks:
            yield chunk


class Vendor:
    def expect(self, step):
        self.step, self.stream_options = step, []
        events = "".join(f"data: {json.dumps(event)}\n\n" for event in step.get("events", []))
        if "lines" in step:
            self.type, self.text = "application/binary", "\n".join(map(json.dumps, step["lines"]))
        elif sse := step.get("sse", events):
            self.type, self.text = "text/event-stream", sse
        else:
            self.type, self.text = "application/json", json.dumps(step.get("body", {}))

    def respond(self, headers, body):
        assert int(headers.get("content-length", 0)) == len(body)
        self.stream_options.append(json.loads(body or "{}").get("stream_options"))
        if self.stream_options[-1] and self.step.get("rejects_option"):
            return 422, {}, b"{}"
        return self.step.get("status", 200), {"content-type": self.type}, self.text.encode()

    def for_httpx(self, request):
        status, headers, data = self.respond(request.headers, request.content)
        return httpx2.Response(status, headers=headers, stream=Chunks(data))

    def for_requests(self, request, **_):
        status, headers, data = self.respond(request.headers, request.body or b"")
        raw = urllib3.HTTPResponse(io.BytesIO(data), headers, status, preload_content=False)
        return requests.adapters.HTTPAdapter().build_response(request, raw)


@pytest.fixture(params=["sync", "asyncio", "requests"])
def wrap(request, quota, async_quota, monkeypatch):
    def wrapped(vendor, preset, **options):
        inner = httpx2.MockTransport(vendor.for_httpx)
        if request.param == "sync":
            return quota.http_client(preset, inner=inner, **options).request
        if request.param == "asyncio":
            client = async_quota.http_client(preset, inner=inner, **options)
            return lambda *args, **kwargs: asyncio.run(client.request(*args, **kwargs))
        monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", vendor.for_requests)
        session = requests.Session()
        session.mount("http://", quota.requests_adapter(preset, **options))
        return session.request

    return wrapped


@cases("bills")
def test_bill(case, node, wrap, monkeypatch, caplog):
    monkeypatch.setattr(time, "time", lambda: CASES["now"])
    metered(node)
    vendor = Vendor()
    prices = case.get("prices", CASES["prices"])
    send = wrap(vendor, case["preset"], prices=prices, reserve_max=case.get("reserve_max", True))
    for step in case["steps"]:
        vendor.expect(step)
        node.requests.clear()
        method = "POST" if "request" in step else "GET"
        response = send(method, URL + step["path"], json=step.get("request"), headers=step.get("headers"))
        if "refused" in step:
            assert (response.status_code, vendor.stream_options) == (400, [])
            assert step["refused"] in response.text
            continue
        assert response.content.decode() == step.get("received", vendor.text)
        (submission,), (report,), charges = map(node.bodies, ("jobs", "completed", "charge"))
        charges = list(map(brief, charges))
        assert (report.get("usage_id"), charges) == (step.get("usage_id"), step.get("charges", []))
        seen = {
            "estimate": submission["cost"],
            "cost_max": submission.get("cost_max"),
            "estimate_fit": submission["fit"],
            "cost": report["cost"],
            "fit": report["fit"],
            "stream_options": vendor.stream_options,
        }
        for key in seen.keys() & step.keys():
            assert brief(seen[key]) == step[key]
    for part, message in zip(case.get("warnings", []), caplog.messages, strict=True):
        assert part in message


def test_price_function_gets_the_usage_and_its_error_fails_no_read(node, quota, caplog):
    def dollars(usage):
        return {"big": usage.output}[usage.model] / (2 if usage.is_batch else 1)

    vendor = responding(text="\n".join(map(result, ["big", "new", "new"])))
    quota.http_client("anthropic", inner=vendor, prices=dollars).get(RESULTS)
    assert node.bodies("charge")[0]["cost"]["microusd"] == 2_500_000
    assert "no dollars for the model 'new'" in caplog.messages[0]


@pytest.mark.parametrize(("waited", "output"), [(1, 1000), (20, 2000), (600, 3000)])
def test_unreserved_call_without_a_response_is_charged_by_its_time(waited, output, node, quota, monkeypatch):
    def vendor(_):
        monkeypatch.setattr(exchange, "now", lambda: waited)
        raise httpx2.ReadTimeout("")

    metered(node)
    monkeypatch.setattr(exchange, "now", lambda: 0)
    client = quota.http_client("openai", inner=httpx2.MockTransport(vendor), reserve_max=False)
    with pytest.raises(httpx2.ReadTimeout):
        client.post(CHAT, json={"max_tokens": 3000})
    assert node.bodies("completed")[0]["cost"]["tokens"] == output


@cases("interruptions")
def test_interrupted_call(case, node, quota):
    def body():
        yield case["received"].encode()
        raise httpx2.ReadTimeout("")

    def vendor(_):
        if "received" not in case:
            raise (httpx2.ConnectError if case["end"] == "unsent" else httpx2.ReadTimeout)("")
        return httpx2.Response(200, headers={"content-type": case["type"]}, content=body())

    client = quota.http_client(case["preset"], inner=httpx2.MockTransport(vendor), prices=CASES["prices"])
    request = {"model": "big", "max_tokens": 5000, **case.get("request", {})}
    with (
        contextlib.suppress(httpx2.TransportError),
        client.stream("POST", f"{URL}/v1/responses", json=request) as response,
    ):
        for _ in response.iter_bytes():
            if case["end"] == "stop":
                break
    (report,) = node.bodies("completed")
    assert (brief(report["cost"]), brief(report["fit"])) == (case["cost"], case["fit"])


def test_caller_that_stops_at_the_finish_reason_is_charged_in_full(node, quota):
    metered(node)
    events = b'data: {"choices": [{"finish_reason": "stop"}]}\n\ndata: {"usage": {"total_tokens": 2200}}\n\n'
    vendor = responding(headers={"content-type": "text/event-stream"}, stream=Chunks(events))
    with quota.http_client("openai", inner=vendor).stream("POST", CHAT, json={"stream": True}) as response:
        assert "stop" in next(response.iter_lines())
    assert node.bodies("completed")[0]["cost"]["tokens"] == 2200


def test_worst_case_beyond_a_whole_budget_of_money_is_refused(node, quota):
    problem = {"code": "invalid_request", "field": "cost_max.microusd", "detail": "$1 a day"}
    node.intercept = lambda *_: httpx2.Response(400, json=problem)
    client = quota.http_client("openai", inner=responding(), prices={"*": {"input": 0, "output": 1000}})
    response = client.post(CHAT, json={"max_tokens": 1500})
    assert (response.status_code, response.json()["error"]["code"]) == (429, "fermata_over_budget")
    assert "worst case of $1.50 exceeds a whole budget ($1 a day); lower" in response.text


def test_worst_case_that_is_not_reserved_is_logged_once(node, quota, caplog):
    def intercept(request, body):
        if "id" in body:
            job = node.respond(request, body).json()
            return httpx2.Response(200, json=job | {"fitted": {"units": {}, "unreserved": ["tokens"]}})

    node.intercept = intercept
    for _ in range(2):
        quota.http_client("openai", inner=responding()).post(CHAT, json={"max_tokens": 1500})
    (message,) = caplog.messages
    assert "a whole budget of tokens, so only its estimate is reserved" in message


def test_deletion_is_free_without_prices_and_ends_the_reservation(node, quota):
    metered(node)
    quota.http_client("openai", inner=responding(json={})).delete(f"{URL}/v1/responses/r")
    assert brief(node.bodies("jobs")[0]["cost_max"]) == {"tokens": 0, "microusd": 0}
    assert [(it["cost"], it["if_known"]) for it in node.bodies("charge")] == [({}, True)]


def test_failed_charge_fails_no_read(node, quota, caplog):
    node.intercept = lambda request, _: request.url.path.endswith("charge") and httpx2.Response(403, json={})
    assert quota.http_client("anthropic", inner=responding(text=result("big"))).get(RESULTS).text == result(
        "big"
    )
    assert "until it is read again" in caplog.text


def test_results_behind_a_redirect_are_charged(node, quota):
    def vendor(request):
        if request.url == RESULTS:
            return httpx2.Response(302, headers={"location": "http://store.invalid/blob"})
        return httpx2.Response(200, text=result("big"))

    quota.http_client("anthropic", inner=httpx2.MockTransport(vendor)).get(RESULTS)
    assert [charge["cost"]["tokens"] for charge in node.bodies("charge")] == [15]


@pytest.mark.parametrize("status", [303, 307])
def test_redirected_call_pays_once(status, node, quota):
    def vendor(request):
        if request.url.path != "/moved":
            return httpx2.Response(status, headers={"location": "/moved"})
        return httpx2.Response(200, json={"usage": {"total_tokens": 15}})

    metered(node)
    quota.http_client("openai", inner=httpx2.MockTransport(vendor)).post(f"{URL}/v1/responses", json={})
    assert [report["cost"]["tokens"] for report in node.bodies("completed")] == [0, 15]


def test_closing_the_client_charges_a_partial_read(node):
    vendor = responding(stream=Chunks(f"{result('big')}\nrest".encode()))
    with Fermata() as fermata:
        client = fermata.quota("q").http_client("anthropic", inner=vendor)
        lines = client.send(client.build_request("GET", RESULTS), stream=True).iter_lines()
        next(lines)
    assert node.bodies("charge")[0]["cost"]["tokens"] == 15


def test_missing_price_package_says_how_to_install_it(quota, monkeypatch):
    monkeypatch.setitem(sys.modules, "genai_prices", None)
    with pytest.raises(ImportError, match="pip install genai-prices"):
        quota.http_client("openai", prices="auto")


def test_old_price_package_names_the_minimum_of_the_extra(quota, monkeypatch):
    project = (Path(__file__).parents[1] / "pyproject.toml").read_text()
    minimum = re.search(r'"genai-prices>=([\d.]+)"', project)[1]
    monkeypatch.setattr("genai_prices.__version__", minimum)
    quota.http_client("openai", prices="auto")
    monkeypatch.setattr("genai_prices.__version__", "0.1.9")
    with pytest.raises(ImportError, match=f"genai-prices {minimum} or later, found 0.1.9"):
        quota.http_client("openai", prices="auto")


def test_usage_after_a_long_list_needs_little_memory(monkeypatch):
    monkeypatch.setattr(usage_reader, "DOCUMENT_BYTES_MAX", 1000)
    monkeypatch.setattr(skimmer, "LIST_BYTES_MAX", 1000)
    documents = []
    reader = usage_reader.UsageReader(documents.append, "document", skims=True)
    tracemalloc.start()
    for chunk in [b'{"data": [', *[b'{"text": "%s"},' % (b"x" * 500)] * 2000, b'1], "usage": 7}']:
        reader.feed(chunk)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    reader.end()
    assert documents[0]["usage"] == 7
    assert peak < 200_000


@pytest.mark.parametrize(
    ("headers", "delays"), [({"X-Goog-Api-Client": "1"}, ["1000", "1"]), ({}, [None, None])]
)
def test_final_response_keeps_geminis_sdk_from_sleeping(headers, delays, node, quota):
    metered(node)
    vendor = httpx2.MockTransport(lambda _: httpx2.Response(429, headers={"retry-after": "3000"}))
    client = quota.http_client("gemini", inner=vendor, prices={"big": {"input": 1}}, timeout=60)
    refused = client.post(f"{URL}/v1beta/interactions", headers=headers, json={"model": "big"})
    denied = client.post(f"{URL}/v1beta/interactions", headers=headers, json={"model": "other"})
    assert [it.headers.get("retry-after-ms") for it in (refused, denied)] == delays
    assert refused.headers["retry-after"] == "3000"


@pytest.mark.parametrize("model", ["gemini-live-2.5-flash", "gemini-omni-flash-preview", "gemini-2.5-pro"])
def test_gemini_usage_costs_what_genai_prices_extracts(model, node, quota):
    modalities = ["TEXT", "AUDIO", "IMAGE", "DOCUMENT", "VIDEO"]
    usage = {"thoughtsTokenCount": 700, "totalTokenCount": 700 + 15 * (1000 + 200 + 30)}
    for total, details, size in [
        ("promptTokenCount", "promptTokensDetails", 1000),
        ("cachedContentTokenCount", "cacheTokensDetails", 100),
        ("candidatesTokenCount", "candidatesTokensDetails", 200),
        ("toolUsePromptTokenCount", "toolUsePromptTokensDetails", 30),
    ]:
        usage[total] = 15 * size
        usage[details] = [{"modality": it, "tokenCount": n * size} for n, it in enumerate(modalities, 1)]
    body = {"modelVersion": model, "usageMetadata": usage}
    metered(node)
    client = quota.http_client("gemini", inner=responding(json=body), prices="auto")
    client.post(f"{URL}/v1beta/models/{model}:generateContent", json={})
    dollars = genai_prices.extract_usage(body, provider_id="google").calc_price().total_price
    assert node.bodies("completed")[0]["cost"]["microusd"] == pytest.approx(float(dollars) * 10**6, abs=1)
