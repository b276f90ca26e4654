"""The transport, with both libraries and both kinds of client."""

import asyncio
import gzip
import json
import time

import httpx
import httpx2
import pytest
from conftest import wait_for

from fermata_client import LeaseLost

URL = "http://vendor.invalid/secret"
SSE = {"content-type": "text/event-stream"}


class Caller:
    """Sends one request to a vendor that gives the listed responses, and repeats the last."""

    def __init__(self, library, is_async, quota):
        self.library, self.is_async, self.quota = library, is_async, quota
        self.calls = self.closed = 0

    def __call__(
        self, responses, preset="default", on_open=lambda: None, content=b'{"model": "m"}', **options
    ):
        caller = self

        class Body(self.library.SyncByteStream, self.library.AsyncByteStream):
            def __init__(self, chunks):
                self.chunks = chunks

            def __iter__(self):
                for chunk in self.chunks:
                    if isinstance(chunk, Exception):
                        raise chunk
                    yield chunk

            async def __aiter__(self):
                for chunk in self:
                    yield chunk

            def close(self):
                caller.closed += 1

            async def aclose(self):
                self.close()

        class Vendor(self.library.BaseTransport, self.library.AsyncBaseTransport):
            def handle_request(self, request):
                status, headers, *chunks = responses[min(caller.calls, len(responses) - 1)]
                caller.calls += 1
                if isinstance(status, Exception):
                    raise status
                return caller.library.Response(status, headers=headers, stream=Body(chunks))

            async def handle_async_request(self, request):
                return self.handle_request(request)

        async def upload():
            yield b"{}"

        async def send():
            async with (
                self.library.AsyncClient(transport=transport) as client,
                client.stream("POST", URL, content=content or upload()) as response,
            ):
                on_open()
                await response.aread()
            return response

        transport = self.quota.transport(preset, inner=Vendor(), **options)
        if self.is_async:
            return asyncio.run(send())
        with (
            self.library.Client(transport=transport) as client,
            client.stream("POST", URL, content=content or iter([b"{}"])) as response,
        ):
            on_open()
            response.read()
        return response


@pytest.fixture(params=["httpx2", "httpx2-async", "httpx", "httpx-async"])
def call(request, node):
    is_async = request.param.endswith("async")
    quota = request.getfixturevalue("async_quota" if is_async else "quota")
    yield Caller(httpx2 if "2" in request.param else httpx, is_async, quota)
    assert {job["state"] for job in node.jobs.values()} <= {"complete", "aborted"}
    assert "secret" not in repr([(request.url, request.headers, body) for request, body in node.requests])


def test_permit_is_held_until_the_body_ends_and_settled_from_it(node, call):
    body = json.dumps({"usage": {"total_tokens": 70}}).encode()
    headers = {"content-type": "application/json", "content-encoding": "gzip"}
    running = []
    response = call([(200, headers, gzip.compress(body))], "openai", lambda: running.append(node.running()))
    assert (response.content, running, call.closed) == (body, [1], 1)
    assert [(body["code"], body["cost"]["tokens"]) for body in node.bodies("completed")] == [(0, 70)]
    assert len(node.requests) == 2


def test_refused_request_keeps_its_job(node, call):
    assert call([(429, {"retry-after": "7"}, b"wait"), (200, {}, b"o", b"k")]).text == "ok"
    first, second = node.bodies("completed")
    assert (first["throttled"], second["attempt"], "throttled" in second) == ({"retry_after_s": 7}, 2, False)
    assert (len(node.jobs), call.closed) == (1, 2)


def test_retries_are_bounded(node, call):
    response = call([(403, {"retry-after": "0"}, b"slow ", b"down")], "github", retries=2)
    assert (response.status_code, response.headers["x-should-retry"]) == (429, "false")
    assert (response.text, call.calls) == ("slow down", 3)
    assert ["throttled" in body for body in node.bodies("completed")] == [True, False, False]


def test_overload_pauses_only_its_request_and_keeps_its_status(node, call):
    began = time.monotonic()
    response = call([(529, {"retry-after-ms": "50"}, b"busy")], "anthropic", retries=2)
    assert time.monotonic() - began >= 0.1
    assert (response.status_code, response.text, call.calls) == (529, "busy", 3)
    assert ["throttled" in body for body in node.bodies("completed")] == [False] * 3


def test_delay_beyond_the_timeout_is_not_awaited(call):
    response = call([(429, {"retry-after": "3600"}, b"own")], timeout=60)
    assert (response.status_code, response.headers["retry-after"], response.text) == (429, "3600", "own")
    assert call.calls == 1


def test_streamed_upload_backs_off_without_a_retry(node, call):
    assert (call([(429, {"retry-after": "1"})], "openai", content=None).status_code, call.calls) == (429, 1)
    assert "throttled" in node.bodies("completed")[0]


def test_denial_is_a_429_without_a_vendor_request(node, call):
    node.intercept = lambda *_: httpx2.Response(429, json={"code": "rate_limited", "retry_after_ms": 1500})
    response = call([], timeout=0)
    assert (response.status_code, response.headers["retry-after"]) == (429, "2")


@pytest.mark.parametrize("response", [(OSError(), {}), (200, {}, b"a", OSError()), (500, {}, OSError())])
def test_broken_connection_releases_the_permit(node, call, response):
    with pytest.raises(OSError):
        call([response])
    assert len(node.bodies("completed")) == 1


def test_open_stream_is_held_for_a_bounded_time(node, call):
    with pytest.raises(LeaseLost, match="max_hold"):
        call(
            [(200, SSE, b"data: 1\n\n")], on_open=lambda: wait_for(lambda: not node.running()), max_hold=0.02
        )
    assert call.closed == 1


def test_max_hold_does_not_count_the_wait_for_headers(node, quota):
    def vendor(_):
        time.sleep(0.2)
        return httpx2.Response(200, json=node.running())

    with httpx2.Client(
        transport=quota.transport(inner=httpx2.MockTransport(vendor), max_hold=0.01)
    ) as client:
        assert client.get(URL).json() == 1


def test_estimate_that_matches_no_unit_is_logged_once(node, call, caplog):
    node.units = {"token": "rate", "requests": "rate"}
    for _ in range(2):
        call([(200, {})], "openai")
    (message,) = caplog.messages
    assert "['token']" in message and "['input_tokens', 'output_tokens', 'tokens']" in message


@pytest.mark.parametrize(
    ("response", "descriptions"),
    [
        ((500, {}), ["HTTP 500"]),
        ((404, {}), [None]),
        ((429, {"retry-after": "0"}), [None, None]),
        ((429, {}, b"insufficient_quota"), ["HTTP 429"]),
        ((503, {"retry-after": "0"}), [None, None]),
        ((529, {"retry-after": "0"}), ["withdrawn", None]),
    ],
)
def test_failed_status_describes_only_its_attempt(node, call, response, descriptions):
    call([response, (200, {})], "openai")
    outcomes = [(body["code"], body.get("description")) for body in node.bodies("completed")]
    assert outcomes == [(1 if description else 0, description) for description in descriptions]


@pytest.mark.parametrize("response", [(OSError("secret"), {}), (200, SSE, b"a", OSError("secret"))])
def test_broken_request_or_body_sends_the_exception_type(node, call, response):
    with pytest.raises(OSError):
        call([response])
    assert [(body["code"], body["description"]) for body in node.bodies("completed")] == [(1, "OSError")]
