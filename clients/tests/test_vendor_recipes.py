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

    def node(self, *parts):
        source = "\n".join([NODE_PRELUDE, *parts])
        self._run("node", "--input-type=module", "-e", source, cwd=self.installed.node_dir)

    def _run(self, *command, cwd=None):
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
