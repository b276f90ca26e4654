"""A wrapped SDK sends what the plain one sends, with the same timeouts and redirects."""

import asyncio
import inspect

import anthropic
import httpx
import httpx2
import openai
import pytest
from google import genai

URL = "http://vendor.invalid"


@pytest.fixture
def sent(monkeypatch):
    """Replaces the network with a vendor that redirects each request once."""
    sent = []

    def handle(_, request):
        sent.append((request.method, str(request.url), request.read(), request.extensions["timeout"]))
        library = httpx2 if isinstance(request, httpx2.Request) else httpx
        if request.url.path != "/moved":
            return library.Response(307, headers={"location": "/moved"}, stream=library.ByteStream(b""))
        return library.Response(200, json={"id": "1", "status": "completed"})

    async def handle_async(_, request):
        return handle(_, request)

    for library in (httpx, httpx2):
        monkeypatch.setattr(library.HTTPTransport, "handle_request", handle)
        monkeypatch.setattr(library.AsyncHTTPTransport, "handle_async_request", handle_async)
    return sent


@pytest.mark.parametrize("options", [{}, {"timeout": 5}])
@pytest.mark.parametrize(
    ("sdk", "preset"),
    [
        (openai.OpenAI, "openai"),
        (openai.OpenAI, "default"),
        (openai.AsyncOpenAI, "openai"),
        (openai.AsyncOpenAI, "default"),
        (anthropic.Anthropic, "anthropic"),
        (anthropic.AsyncAnthropic, "anthropic"),
    ],
)
def test_openai_and_anthropic(sdk, preset, options, sent, quota, async_quota):
    for http in (None, (async_quota if "Async" in sdk.__name__ else quota).http_client(preset)):
        client = sdk(base_url=URL, api_key="key", http_client=http, **options)
        resource = client.messages if preset == "anthropic" else client.chat.completions
        if inspect.iscoroutine(call := resource.create(model="big", messages=[], max_tokens=10)):
            asyncio.run(call)
    assert len(sent) == 4
    assert sent[2:] == sent[:2]


@pytest.mark.parametrize("timeout_ms", [None, 5000])
def test_gemini(timeout_ms, sent, quota):
    for http in (None, quota.http_client("gemini")):
        options = genai.types.HttpOptions(base_url=URL, httpx_client=http, timeout=timeout_ms)
        client = genai.Client(vertexai=False, api_key="key", http_options=options)
        client.interactions.create(model="big", input="Hello")
        client.models.generate_content(model="big", contents="Hello")
    assert len(sent) == 8
    assert sent[4:] == sent[:4]


def test_other_clients_keep_the_defaults_of_httpx(sent, quota):
    assert quota.http_client().get(URL).status_code == 307
    assert sent[0][-1]["read"] == 5
