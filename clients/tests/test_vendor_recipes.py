"""The recipes of docs/reference/vendors.md. Each must charge the month what the vendor bills."""

import json
import re
import secrets
import subprocess
from contextlib import closing

import pytest

from harness.billing_quota import monthly_rates, monthly_use
from harness.billing_vendor import PRICES, BillingVendor
from harness.driver import client_environment
from harness.installed import CLIENTS
from harness.wait import TIMEOUT_S

PYTHON_PRELUDE = """
import asyncio, json, sys
from fermata_client import AsyncFermata, Fermata
URL, KEY, QUOTA, PRICES = json.loads(sys.argv[1])
PROMPT, TEXT = "[output=4]" + "Sum up this report. " * 100, " a quota is held"
fermata = Fermata()
"""
NODE_PRELUDE = """
import assert from "node:assert/strict";
import { Fermata } from "fermata-client";
const [URL, KEY, QUOTA, prices] = JSON.parse(process.argv[1]);
const PRICES = Object.fromEntries(
  Object.entries(prices).map(([model, { input, output }]) => [model, { input, output }]),
);
const [PROMPT, TEXT] = ["[output=4]" + "Sum up this report. ".repeat(100), " a quota is held"];
const fermata = new Fermata();
"""
# Turns off tracing, update checks, downloads and the search for a .env file.
OFFLINE_ENV = {
    "HF_HUB_OFFLINE": "1",
    "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS": "True",
    "LITELLM_LOCAL_MODEL_COST_MAP": "True",
    "LITELLM_MODE": "PRODUCTION",
    "OPENAI_AGENTS_DISABLE_TRACING": "1",
    "PYDANTIC_AI_NO_BANNER": "1",
    "PYDANTIC_AI_NO_VERSION_CHECK": "1",
}
# Exits before Python looks up or connects to anything but the vendor and the nodes. The libraries
# would swallow an exception.
OFFLINE_GUARD = """
import os
from urllib.parse import urlsplit
PEERS = {(u.hostname, u.port) for u in map(urlsplit, [URL, *os.environ["FERMATA_URL"].split(",")])}

def check_peer(event, arguments):
    if event in ("socket.connect", "socket.getaddrinfo"):
        host, port = (arguments[1] if event == "socket.connect" else arguments)[:2]
        if (host.decode() if isinstance(host, bytes) else host, port) not in PEERS:
            print(f"unexpected connection to {host}:{port}", file=sys.stderr, flush=True)
            os._exit(1)

sys.addaudithook(check_peer)
"""
LITELLM_PRELUDE = """
import httpx, litellm, os
litellm.disable_hf_tokenizer_download = True
os.environ.update(GEMINI_API_BASE=f"{URL}/v1beta", GEMINI_API_KEY=KEY)
MODELS = [
    "openai/gpt-test", "openai/responses/gpt-test", "anthropic/claude-test", "gemini/gemini-test"
]
MESSAGES = [{"role": "user", "content": PROMPT}]
"""


def documented(heading, model):
    """The code under a heading, with the test's quota, prices and model."""
    page = (CLIENTS.parent / "docs/reference/vendors.md").read_text()
    code = re.search(rf"### {heading}\n.*?```\w+\n(.*?)```", page, re.DOTALL)[1]
    code = code.replace('quota="llm"', "quota=QUOTA, prices=PRICES")
    code = code.replace('quota: "llm"', "quota: QUOTA, prices: PRICES")
    return code.replace('"big"', f'"{model}"')


class Recipe:
    def __init__(self, cluster, installed, vendor):
        self.cluster, self.installed, self.vendor = cluster, installed, vendor
        self.account, self.quota = vendor.account(), f"recipe-{secrets.token_hex(4)}"
        rates = [{"count": 1000, "per_seconds": 3600}, *monthly_rates()]
        cluster.api("PUT", f"/v1/quotas/{self.quota}", {"rates": rates})

    def python(self, *parts):
        self._run(self.installed.python, "-c", "\n".join([PYTHON_PRELUDE, *parts]))

    def framework(self, *parts):
        """Like `python`, with the packages of requirements-frameworks.txt."""
        # No estimate knows of a cache read, so only the reported usage matches the bill.
        cached = 'PROMPT = "[cache_read=200]" + PROMPT'
        source = "\n".join([PYTHON_PRELUDE, OFFLINE_GUARD, cached, *parts])
        path = str(self.installed.frameworks)
        self._run(self.installed.python, "-c", source, PYTHONPATH=path, **OFFLINE_ENV)

    def node(self, *parts):
        source = "\n".join([NODE_PRELUDE, *parts])
        self._run("node", "--input-type=module", "-e", source, cwd=self.installed.node_dir)

    def _run(self, *command, cwd=None, **variables):
        arguments = json.dumps([self.vendor.url, self.account.key, self.quota, PRICES])
        url, key = self.vendor.url, self.account.key
        sdks = ("OPENAI", "ANTHROPIC", "AZURE_OPENAI", "GOOGLE")
        env = {
            **client_environment(self.cluster.env("submitter")),
            **{f"{sdk}_API_KEY": key for sdk in sdks},
            "OPENAI_BASE_URL": f"{url}/v1",
            "ANTHROPIC_BASE_URL": url,
            "AZURE_OPENAI_ENDPOINT": url,
            "GOOGLE_GEMINI_BASE_URL": url,
            **variables,
        }
        result = subprocess.run(
            [*command, arguments],
            cwd=cwd,
            env=env,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        assert result.returncode == 0, result.stderr

    def assert_billed(self, calls):
        month, bill = monthly_use(self.cluster, self.quota), self.account.bill()
        assert [call.status for call in self.account.calls] == [200] * calls
        assert self.cluster.used(self.quota)["requests"] == calls
        assert month["tokens"] == bill["tokens"]
        # Each call is rounded to a whole microusd.
        assert month["microusd"] == pytest.approx(bill["microusd"], abs=calls)

    def tenants(self):
        return [job.get("tenant") for job in self.cluster.jobs(self.quota, "complete")]


@pytest.fixture
def recipe(cluster, installed):
    with closing(BillingVendor()) as vendor:
        yield Recipe(cluster, installed, vendor)


def test_langchain(recipe):
    imports = """
from langchain_anthropic import ChatAnthropic
from langchain_openai import ChatOpenAI, OpenAIEmbeddings
"""
    program = """
def clients(preset):
    return {
        "http_client": fermata.http_client(preset, quota=QUOTA, prices=PRICES),
        "http_async_client": AsyncFermata().http_client(preset, quota=QUOTA, prices=PRICES),
    }

models = [
    model,
    ChatOpenAI(model="gpt-test", use_responses_api=True, **clients("openai")),
    ChatAnthropic(model="claude-test", **clients("anthropic")),
]
# The length check would download a tokenizer.
embeddings = OpenAIEmbeddings(
    model="embedding-test", check_embedding_ctx_length=False, **clients("openai")
)

async def main():
    for model in models:
        assert (await model.ainvoke(PROMPT)).text == TEXT
        assert "".join([chunk.text async for chunk in model.astream(PROMPT)]) == TEXT
    assert await embeddings.aembed_query(PROMPT)

with fermata.context(tenant="acme"):
    for model in models:
        assert [reply.text for reply in model.batch([PROMPT, PROMPT])] == [TEXT, TEXT]
        assert "".join(chunk.text for chunk in model.stream(PROMPT)) == TEXT
    assert embeddings.embed_query(PROMPT)
    asyncio.run(main())
"""
    recipe.python(imports, documented("LangChain", "gpt-test"), program)
    recipe.assert_billed(calls=17)
    assert set(recipe.tenants()) == {"acme"}


def test_openai_agents_sdk(recipe):
    imports = """
import agents
from openai import AsyncOpenAI
"""
    program = """

async def main():
    assert (await agents.Runner.run(agent, PROMPT)).final_output == TEXT
    result = agents.Runner.run_streamed(agent, PROMPT)
    assert [event async for event in result.stream_events()]
    assert result.final_output == TEXT

with fermata.context(tenant="acme"):
    for api in ("responses", "chat_completions"):
        agents.set_default_openai_api(api)
        assert agents.Runner.run_sync(agent, PROMPT).final_output == TEXT
        # The client's connections belong to the loop of run_sync.
        asyncio.get_event_loop().run_until_complete(main())
"""
    recipe.framework(imports, documented("OpenAI Agents SDK", "gpt-test"), program)
    recipe.assert_billed(calls=6)
    assert set(recipe.tenants()) == {"acme"}


def test_pydantic_ai(recipe):
    imports = """
import warnings
from pydantic_ai import Agent
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.google import GoogleModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.google import GoogleProvider
from pydantic_ai.providers.openai import OpenAIProvider
warnings.filterwarnings("error", ".*default 5-second timeout")
"""
    program = """
async def main():
    assert (await agent.run(PROMPT)).output == TEXT
    async with agent.run_stream(PROMPT) as result:
        assert await result.get_output() == TEXT

with fermata.context(tenant="acme"):
    assert agent.run_sync(PROMPT).output == TEXT
    # The client's connections belong to the loop of run_sync.
    asyncio.get_event_loop().run_until_complete(main())
"""

    def variant(preset, model, model_class, provider_class):
        code = documented("pydantic-ai", model).replace('"openai"', f'"{preset}"')
        code = code.replace("OpenAIResponsesModel", model_class)
        return code.replace("OpenAIProvider", provider_class) + program

    recipe.framework(
        imports,
        documented("pydantic-ai", "gpt-test") + program,
        variant("openai", "gpt-test", "OpenAIChatModel", "OpenAIProvider"),
        variant("anthropic", "claude-test", "AnthropicModel", "AnthropicProvider"),
        variant("gemini", "gemini-test", "GoogleModel", "GoogleProvider"),
    )
    recipe.assert_billed(calls=12)
    assert set(recipe.tenants()) == {"acme"}


def test_litellm(recipe):
    program = """
STREAM = {"messages": MESSAGES, "stream": True}

def text(chunks):
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)

async def main():
    for model in MODELS:
        assert (await acompletion(model, messages=MESSAGES)).choices[0].message.content == TEXT
        assert text([chunk async for chunk in await acompletion(model, **STREAM)]) == TEXT
    request = {"model": "openai/gpt-test", "input": PROMPT, "client": async_clients["openai"]}
    assert (await litellm.aresponses(**request)).output_text == TEXT
    assert [event async for event in await litellm.aresponses(**request, stream=True)]

with fermata.context(tenant="acme"):
    for model in MODELS:
        assert completion(model, messages=MESSAGES).choices[0].message.content == TEXT
        assert text(completion(model, **STREAM)) == TEXT
    asyncio.run(main())
"""
    recipe.framework(LITELLM_PRELUDE, documented("LiteLLM", "gpt-test"), program)
    recipe.assert_billed(calls=18)
    assert set(recipe.tenants()) == {"acme"}


def test_litellm_client_session_limits_only_openai_chat(recipe):
    program = """
litellm.client_session = fermata.http_client(quota=QUOTA)
litellm.aclient_session = AsyncFermata().http_client(quota=QUOTA)

async def main():
    for model in MODELS:
        with fermata.context(tenant=model.replace("/", "-")):
            await asyncio.to_thread(litellm.completion, model, MESSAGES)
            await litellm.acompletion(model, MESSAGES)

asyncio.run(main())
"""
    recipe.framework(LITELLM_PRELUDE, program)
    recipe.cluster.wait_for_usage(recipe.quota, running=0)
    assert [call.status for call in recipe.account.calls] == [200] * 8
    assert recipe.tenants() == ["openai-gpt-test"] * 2


def test_azure_openai(recipe):
    program = """
request = {"model": "gpt-test", "messages": [{"role": "user", "content": PROMPT}]}
assert client.chat.completions.create(**request).choices[0].message.content == TEXT
list(client.chat.completions.create(**request, stream=True, stream_options={"include_usage": True}))
"""
    recipe.python("from openai import AzureOpenAI", documented("Azure OpenAI", "gpt-test"), program)
    recipe.assert_billed(calls=2)


def test_google_genai(recipe):
    program = """
request = {"model": "gemini-test", "contents": "[cache_read=200]" + PROMPT}
assert client.models.generate_content(**request).text == TEXT
assert "".join(chunk.text for chunk in client.models.generate_content_stream(**request)) == TEXT

async def main():
    assert (await client.aio.models.generate_content(**request)).text == TEXT
    stream = await client.aio.models.generate_content_stream(**request)
    assert "".join([chunk.text async for chunk in stream]) == TEXT

asyncio.run(main())
"""
    recipe.python("from google import genai", documented("Gemini", "gemini-test"), program)
    recipe.assert_billed(calls=4)


def test_gemini_interaction_fails_at_once_on_a_spent_budget(recipe):
    program = """
import pytest

fermata.quota(QUOTA).charge({"microusd": 10**10})
request = {"model": "gemini-test", "input": PROMPT}
with pytest.raises(Exception, match="fermata_quota_timeout") as refused:
    client.interactions.create(**request)
assert refused.value.status_code == 429
with pytest.raises(type(refused.value), match="fermata_quota_timeout"):
    asyncio.run(client.aio.interactions.create(**request))
"""
    recipe.python("from google import genai", documented("Gemini", "gemini-test"), program)
    assert recipe.account.calls == []


def test_requests_adapter_takes_a_permit_for_each_request(recipe):
    recipe.python("""
import requests

session = requests.Session()
session.headers["authorization"] = f"Bearer {KEY}"
session.mount("http://", fermata.quota(QUOTA).requests_adapter())
with fermata.context(tenant="acme"):
    for stream in (False, True):
        response = session.get(f"{URL}/v1/batches/batch_stored", stream=stream)
        assert response.json()["status"] == "completed"
""")
    recipe.cluster.wait_for_usage(recipe.quota, running=0)
    assert recipe.cluster.used(recipe.quota)["requests"] == len(recipe.account.calls) == 2
    assert recipe.tenants() == ["acme", "acme"]


def test_vercel_ai_sdk(recipe):
    imports = """
import { createOpenAI } from "@ai-sdk/openai";
import { embed, generateText, streamText } from "ai";
"""
    program = """
await fermata.context({ tenant: "acme" }, async () => {
  for (const model of [openai("gpt-test"), openai.chat("gpt-test")]) {
    assert.equal((await generateText({ model, prompt: PROMPT })).text, TEXT);
    assert.equal(await streamText({ model, prompt: PROMPT }).text, TEXT);
  }
  await embed({ model: openai.embedding("embedding-test"), value: PROMPT });
});
"""
    recipe.node(imports, documented("Vercel AI SDK", "gpt-test"), program)
    recipe.assert_billed(calls=5)
    assert set(recipe.tenants()) == {"acme"}
