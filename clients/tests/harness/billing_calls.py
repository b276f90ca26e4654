"""The calls of the mixed load, as data that the Python and Node.js loads both run.

| Field | Meaning |
|---|---|
| `name` | For messages |
| `method` | The SDK's method, `langchain.invoke`, `langchain.stream`, or `interaction` for Gemini |
| `id`, `body` | Its positional and named arguments |
| `events` | Present for a stream: the number of events after which to stop, or null for all |
| `then` | Further methods, each with the field of the last result that is its argument |
| `status` | The HTTP status that the caller must see |
| `tenant` | For `fermata.context` |
"""

import base64
import io
import random
import wave
from typing import Any

from .scenario import KINDS

TENANTS = ["acme", "globex", "initech"]
STOP_AFTER_EVENTS = 40
# A stream that would go on for minutes. It is still fast when its reader stops.
ENDLESS = {"output": 4000, "slow_after": STOP_AFTER_EVENTS}

Call = dict[str, Any]


def prompt(tokens: int, **script: int) -> str:
    """About so many tokens of text, with a script for the stand-in."""
    words = "".join(f"[{name}={value}]" for name, value in script.items())
    return words + "Sum up this report. " * (tokens // 5)


def user(content: Any) -> list[Any]:
    return [{"role": "user", "content": content}]


def audio_part(seconds: int) -> Any:
    file = io.BytesIO()
    with wave.open(file, "wb") as audio:
        audio.setparams((1, 2, 16_000, 0, "NONE", ""))
        audio.writeframes(bytes(2 * 16_000 * seconds))
    data = base64.b64encode(file.getvalue()).decode()
    return {"type": "input_audio", "input_audio": {"format": "wav", "data": data}}


def call(name: str, method: str, status: int = 200, stop: bool = False, **body: Any) -> Call:
    result = {"name": name, "method": method, "status": status, "body": body}
    if body.get("stream") or method == "langchain.stream":
        result["events"] = STOP_AFTER_EVENTS if stop else None
    return result


def langchain_calls(limit: int) -> list[Call]:
    def chat(name: str, method: str, text: str, **more: Any) -> Call:
        return call(
            f"LangChain {name}", f"langchain.{method}", input=text, max_tokens=limit, **more
        )

    return [
        chat("call", "invoke", prompt(300, output=250)),
        chat("stream", "stream", prompt(200, output=50)),
    ]


def openai_calls(kind: str) -> list[Call]:
    def chat(name: str, content: Any, limit: int = 1000, **more: Any) -> Call:
        body: dict[str, Any] = {
            "model": "gpt-test",
            "messages": user(content),
            "max_completion_tokens": limit,
        }
        return call(name, "chat.completions.create", **{**body, **more})

    def respond(name: str, text: str, limit: int = 1000, **more: Any) -> Call:
        body: dict[str, Any] = {"model": "gpt-test", "input": text, "max_output_tokens": limit}
        return call(name, "responses.create", **body, **more)

    def embed(name: str, input: Any) -> Call:
        return call(name, "embeddings.create", model="embedding-test", input=input)

    with_usage: dict[str, Any] = {"stream": True, "stream_options": {"include_usage": True}}
    return [
        chat("chat", prompt(300, output=200)),
        chat("cheaper model", prompt(500, output=300), model="gpt-test-mini"),
        chat("large max_tokens", prompt(20, output=30), limit=16_384),
        chat("long prompt", prompt(1500, output=50, cache_read=1024), limit=100),
        chat("audio", [{"type": "text", "text": prompt(10)}, audio_part(30)], limit=100),
        chat("stream with usage", prompt(200, output=60), **with_usage),
        chat("stream without usage", prompt(300, output=100), stream=True),
        chat("stopped stream", prompt(300, **ENDLESS), limit=4000, stop=True, **with_usage),
        chat("bad request", prompt(300, status=400), limit=2000, status=400),
        chat("server error", prompt(300, status=500), limit=2000, status=500),
        respond("response", prompt(1200, output=150, cache_read=1024)),
        respond("response stream", prompt(200, output=60), stream=True),
        respond("stopped response", prompt(300, **ENDLESS), limit=4000, stream=True, stop=True),
        chat("reasoning stream", prompt(100, output=850, reasoning=800), stream=True),
        chat("cached stream", prompt(3000, output=20, cache_read=2900), stream=True),
        respond("huge response", prompt(50, output=900, huge=KINDS.index(kind))),
        {
            **respond("background", prompt(100, output=1800), limit=2000, background=True),
            "then": [["responses.retrieve", "id"]] * 2,
        },
        {
            **call(
                "batch",
                "batches.create",
                input_file_id=prompt(0, output=200),
                endpoint="/v1/responses",
                completion_window="24h",
            ),
            "then": [["batches.retrieve", "id"], ["files.content", "output_file_id"]],
        },
        embed("embedded text", [prompt(200), prompt(300)]),
        embed("embedded token IDs", [list(range(1000, 1400))] * 2),
        {**call("stored response", "responses.retrieve"), "id": "resp_stored"},
        {**call("finished batch", "batches.retrieve"), "id": "batch_stored"},
    ]


def anthropic_calls() -> list[Call]:
    def message(name: str, text: str, limit: int = 1000, **more: Any) -> Call:
        body: dict[str, Any] = {"model": "claude-test", "messages": user(text), "max_tokens": limit}
        return call(name, "messages.create", **body, **more)

    return [
        message("message", prompt(300, output=300)),
        message("system prompt", prompt(50, output=200), system=prompt(300)),
        message("large max_tokens", prompt(100, output=250), limit=128_000),
        message("cache write", prompt(1100, output=200, cache_write=1024)),
        message("cache read", prompt(1100, output=200, cache_read=1024)),
        message("compaction", prompt(1000, output=400, compaction=900)),
        {
            **call(
                "batch", "messages.batches.create", requests=[{"custom_id": prompt(0, output=99)}]
            ),
            "then": [["messages.batches.results", "id"]],
        },
        # The stand-in limits Gemini as it does Anthropic.
        call(
            "Gemini",
            "interaction",
            model="gemini-test",
            input=prompt(300, output=500, reasoning=450),
        ),
        message("stream", prompt(200, output=80), limit=128_000, stream=True),
        message("stopped stream", prompt(300, **ENDLESS), limit=16_000, stream=True, stop=True),
        message("bad request", prompt(300, status=400), limit=16_000, status=400),
        message("server error", prompt(300, status=500), limit=16_000, status=500),
        message("overload", prompt(300, status=529), limit=16_000, status=529),
    ]


def mixed_calls(vendor: str, kind: str) -> list[Call]:
    """Every call for one vendor and kind of client, in an order that depends only on those."""
    calls = openai_calls(kind) if vendor == "openai" else anthropic_calls()
    if kind != "typescript":
        calls += langchain_calls(1000 if vendor == "openai" else 128_000)
    rng = random.Random(f"{vendor} {kind}")
    rng.shuffle(calls)
    return [{**call, "tenant": rng.choice(TENANTS)} for call in calls]
