"""The wire formats of the billing stand-in, from the types of the vendors' SDKs."""

import base64
import io
import itertools
import json
import math
import time
import wave
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

BYTES_PER_TOKEN = 4
TOKENS_PER_MESSAGE = 3
AUDIO_TOKENS_PER_S = 10
# One token each. They average four bytes.
WORDS = [" a", " quota", " is", " held", " by", " each", " one", " call"]


@dataclass
class Usage:
    # Excludes cache reads and writes.
    input: int = 0
    cache_read: int = 0
    cache_write: int = 0
    output: int = 0

    @property
    def prompt(self) -> int:
        return self.input + self.cache_read + self.cache_write

    @property
    def total(self) -> int:
        return self.prompt + self.output


@dataclass
class Reply:
    id: str
    model: str
    usage: Usage
    request: Any
    # The part of the output that is never sent.
    reasoning: int = 0

    def words(self) -> Iterator[str]:
        return itertools.islice(itertools.cycle(WORDS), self.usage.output - self.reasoning)

    @property
    def text(self) -> str:
        return "".join(self.words())


# Server-sent events, each with the number of output tokens that it carries.
Events = Iterator[tuple[str, int]]


@dataclass
class Format:
    vendor: str
    body: Callable[[Reply], Any]
    events: Callable[[Reply], Events] | None = None


def count_tokens(value: Any) -> int:
    """The tokens of a prompt: text, token IDs, messages or their parts."""
    if isinstance(value, str):
        return math.ceil(len(value.encode()) / BYTES_PER_TOKEN)
    if isinstance(value, int):
        return 1
    if isinstance(value, list):
        return sum(map(count_tokens, value))
    if not isinstance(value, dict):
        return 0
    if "input_audio" in value:
        with wave.open(io.BytesIO(base64.b64decode(value["input_audio"]["data"]))) as audio:
            seconds: float = audio.getnframes() / audio.getframerate()
        return math.ceil(AUDIO_TOKENS_PER_S * seconds)
    fields = ("system", "instructions", "messages", "input", "contents", "content", "parts", "text")
    overhead = TOKENS_PER_MESSAGE if "role" in value else 0
    return overhead + sum(count_tokens(value.get(field)) for field in fields)


def max_tokens(request: Any) -> int:
    """The request's limit on output, or 0."""
    fields = ("max_completion_tokens", "max_output_tokens", "max_tokens")
    return next((int(request[field]) for field in fields if request.get(field)), 0)


def data_event(value: Any) -> str:
    return f"data: {json.dumps(value)}\n\n"


def named_event(type: str, **fields: Any) -> str:
    return f"event: {type}\n" + data_event({"type": type, **fields})


def chat_body(reply: Reply) -> Any:
    usage, message = reply.usage, {"role": "assistant", "content": reply.text}
    return {
        "id": reply.id,
        "object": "chat.completion",
        "created": 1,
        "model": reply.model,
        "choices": [{"index": 0, "message": message, "finish_reason": "stop"}],
        "usage": {
            "prompt_tokens": usage.prompt,
            "prompt_tokens_details": {"cached_tokens": usage.cache_read},
            "completion_tokens": usage.output,
            "total_tokens": usage.total,
        },
    }


def chat_events(reply: Reply) -> Events:
    base = {**chat_body(reply), "object": "chat.completion.chunk"}
    usage = base.pop("usage")
    include_usage = (reply.request.get("stream_options") or {}).get("include_usage")
    if include_usage:
        base["usage"] = None

    def event(delta: Any, finish_reason: str | None = None) -> str:
        choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
        return data_event({**base, "choices": [choice]})

    yield event({"role": "assistant", "content": ""}), 0
    for word in reply.words():
        yield event({"content": word}), 1
    yield event({}, "stop"), 0
    if include_usage:
        yield data_event({**base, "choices": [], "usage": usage}), 0
    yield "data: [DONE]\n\n", 0


def response_usage(usage: Usage) -> Any:
    return {
        "input_tokens": usage.prompt,
        "input_tokens_details": {"cached_tokens": usage.cache_read, "cache_write_tokens": 0},
        "output_tokens": usage.output,
        "output_tokens_details": {"reasoning_tokens": 0},
        "total_tokens": usage.total,
    }


def response_body(reply: Reply) -> Any:
    part = {"type": "output_text", "text": reply.text, "annotations": []}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "status": "completed"}
    return {
        "id": reply.id,
        "object": "response",
        "background": False,
        "created_at": int(time.time()),
        "model": reply.model,
        "status": "completed",
        "output": [{**message, "content": [part]}],
        "parallel_tool_calls": True,
        "tool_choice": "auto",
        "tools": [],
        "usage": response_usage(reply.usage),
    }


def response_events(reply: Reply) -> Events:
    response, numbers = response_body(reply), itertools.count()
    (item,) = response["output"]
    (part,) = item["content"]
    at = {"item_id": item["id"], "output_index": 0, "content_index": 0}

    def event(name: str, **fields: Any) -> str:
        return named_event(f"response.{name}", sequence_number=next(numbers), **fields)

    started: dict[str, Any] = {**response, "status": "in_progress", "output": [], "usage": None}
    yield event("created", response=started), 0
    empty_item = {**item, "status": "in_progress", "content": []}
    yield event("output_item.added", output_index=0, item=empty_item), 0
    yield event("content_part.added", **at, part={**part, "text": ""}), 0
    for word in reply.words():
        yield event("output_text.delta", **at, delta=word, logprobs=[]), 1
    yield event("output_text.done", **at, text=reply.text, logprobs=[]), 0
    yield event("content_part.done", **at, part=part), 0
    yield event("output_item.done", output_index=0, item=item), 0
    yield event("completed", response=response), 0


def embeddings_body(reply: Reply) -> Any:
    is_base64 = reply.request.get("encoding_format") == "base64"
    vector = base64.b64encode(bytes(16)).decode() if is_base64 else [0.0] * 4
    inputs = reply.request["input"]
    is_single = isinstance(inputs, str) or isinstance(inputs[0], int)
    indexes = range(1 if is_single else len(inputs))
    return {
        "object": "list",
        "model": reply.model,
        "data": [{"object": "embedding", "index": i, "embedding": vector} for i in indexes],
        "usage": {"prompt_tokens": reply.usage.prompt, "total_tokens": reply.usage.prompt},
    }


def batch_body(reply: Reply) -> Any:
    return {
        "id": reply.id,
        "object": "batch",
        "created_at": 1,
        "model": reply.model,
        "status": "completed",
        "endpoint": "/v1/responses",
        "completion_window": "24h",
        "input_file_id": "file-1",
        "usage": response_usage(reply.usage),
    }


def message_body(reply: Reply) -> Any:
    usage = reply.usage
    return {
        "id": reply.id,
        "type": "message",
        "role": "assistant",
        "model": reply.model,
        "content": [{"type": "text", "text": reply.text}],
        "stop_reason": "end_turn",
        "stop_sequence": None,
        "usage": {
            "input_tokens": usage.input,
            "cache_creation_input_tokens": usage.cache_write,
            "cache_read_input_tokens": usage.cache_read,
            "output_tokens": usage.output,
        },
    }


def message_events(reply: Reply) -> Events:
    message = message_body(reply)
    usage = message["usage"]
    started: dict[str, Any] = {
        "content": [],
        "stop_reason": None,
        "usage": {**usage, "output_tokens": 1},
    }
    block = {"type": "text", "text": ""}
    yield named_event("message_start", message={**message, **started}), 0
    yield named_event("content_block_start", index=0, content_block=block), 0
    yield named_event("ping"), 0
    for word in reply.words():
        delta = {"type": "text_delta", "text": word}
        yield named_event("content_block_delta", index=0, delta=delta), 1
    yield named_event("content_block_stop", index=0), 0
    end = {"stop_reason": "end_turn", "stop_sequence": None}
    yield named_event("message_delta", delta=end, usage=usage), 0
    yield named_event("message_stop"), 0


def gemini_chunk(reply: Reply, text: str, output: int) -> Any:
    candidate: dict[str, Any] = {"content": {"role": "model", "parts": [{"text": text}]}}
    if output == reply.usage.output:
        candidate["finishReason"] = "STOP"
    return {
        "candidates": [candidate],
        "modelVersion": reply.model,
        "responseId": reply.id,
        "usageMetadata": {
            "promptTokenCount": reply.usage.prompt,
            "cachedContentTokenCount": reply.usage.cache_read,
            "candidatesTokenCount": output,
            "totalTokenCount": reply.usage.prompt + output,
        },
    }


def gemini_body(reply: Reply) -> Any:
    return gemini_chunk(reply, reply.text, reply.usage.output)


def gemini_events(reply: Reply) -> Events:
    for output, word in enumerate(reply.words(), 1):
        yield data_event(gemini_chunk(reply, word, output)), 1


def with_compaction(message: Any, tokens: int) -> Any:
    """Moves input to an iteration that the top level leaves out."""
    usage = {**message["usage"], "input_tokens": message["usage"]["input_tokens"] - tokens}
    compaction = {"type": "compaction", "input_tokens": tokens, "output_tokens": 0}
    return {**message, "usage": {**usage, "iterations": [compaction, {**usage, "type": "message"}]}}


def interaction_body(reply: Reply) -> Any:
    return {
        "id": reply.id,
        "object": "interaction",
        "model": reply.model,
        "status": "completed",
        "usage": {
            "total_input_tokens": reply.usage.prompt,
            "total_cached_tokens": reply.usage.cache_read,
            "total_output_tokens": reply.usage.output - reply.reasoning,
            "total_thought_tokens": reply.reasoning,
            "total_tokens": reply.usage.total,
        },
    }


CHAT = Format("openai", chat_body, chat_events)
RESPONSES = Format("openai", response_body, response_events)
EMBEDDINGS = Format("openai", embeddings_body)
MESSAGES = Format("anthropic", message_body, message_events)
GEMINI = Format("gemini", gemini_body, gemini_events)
INTERACTIONS = Format("gemini", interaction_body)
