"""A stand-in for OpenAI and Anthropic that enforces its own limits and records what it saw.

It knows nothing of fermata. Each API key is an account, and both formats share its limits.
"""

import json
import math
import secrets
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from .server import Exchange, Server

WORDS = ["Hello ", "from ", "the vendor"]
TEXT = "".join(WORDS)
# Deliberately not the presets' estimate, so that only settlement gives the right count.
INPUT_TOKENS = 30
OUTPUT_TOKENS = 45
LATENCY_S = 0.05


@dataclass
class Call:
    at: float
    headers: str
    prompt: str
    tokens: int
    # The limit that refused the call, if any.
    refused_by: str | None


@dataclass
class Account:
    """Allows `running_max` calls at once, and `tokens_max` and `requests_max` in any `window_s`."""

    running_max: float = math.inf
    tokens_max: float = math.inf
    requests_max: int | None = None
    window_s: float = 60
    key: str = field(default_factory=lambda: f"sk-test-{secrets.token_hex(8)}")
    calls: list[Call] = field(default_factory=list)
    running: int = 0
    # The next calls each get one error code and `Retry-After`. `server_error` is a 500.
    refusals: list[tuple[str, int]] = field(default_factory=list)
    # A response waits for this before its last part.
    may_finish: threading.Event = field(default_factory=threading.Event)

    def __post_init__(self) -> None:
        self.may_finish.set()

    def tokens_between(self, start: float, end: float) -> int:
        served = (call for call in self.calls if not call.refused_by)
        return sum(call.tokens for call in served if start <= call.at < end)

    def requests_left(self, now: float, limit: int) -> tuple[int, float]:
        """The requests that fit now, and the seconds until the whole limit does."""
        start = now - self.window_s
        served = [call.at for call in self.calls if call.at >= start and not call.refused_by]
        return max(0, limit - len(served)), max(served, default=start) - start

    def limit_headers(self, now: float) -> dict[str, str]:
        if not self.requests_max:
            return {}
        remaining, reset_s = self.requests_left(now, self.requests_max)
        return {
            "x-ratelimit-limit-requests": str(self.requests_max),
            "x-ratelimit-remaining-requests": str(remaining),
            "x-ratelimit-reset-requests": f"{reset_s:.3f}s",
        }

    def refusal(self, now: float, tokens: int) -> tuple[str, int] | None:
        if self.refusals:
            return self.refusals.pop(0)
        if self.requests_max and self.requests_left(now, self.requests_max)[0] == 0:
            return "requests", 1
        if self.tokens_between(now - self.window_s, math.inf) + tokens > self.tokens_max:
            return "tokens", 1
        return ("concurrency", 1) if self.running >= self.running_max else None


class Vendor:
    def __init__(self) -> None:
        self._accounts: dict[str, Account] = {}
        self._lock = threading.Lock()
        self._server = Server(self._serve)
        self.url = self._server.url

    def account(self, **limits: Any) -> Account:
        account = Account(**limits)
        self._accounts[account.key] = account
        return account

    def base_url(self, sdk: str) -> str:
        return self.url + ("/v1" if sdk == "openai" else "")

    def close(self) -> None:
        self._server.close()

    def _serve(self, exchange: Exchange) -> None:
        headers = exchange.headers
        key = headers.get("x-api-key") or headers.get("authorization", "").removeprefix("Bearer ")
        if not (account := self._accounts.get(key)):
            return exchange.respond(401, error("authentication_error", "invalid_api_key"))
        if exchange.path not in ("/v1/chat/completions", "/v1/messages"):
            return exchange.respond(404, error("not_found_error", "unknown_url"))
        is_openai, request = exchange.path == "/v1/chat/completions", json.loads(exchange.body)
        tokens = INPUT_TOKENS + OUTPUT_TOKENS
        if is_openai:
            tokens = max(tokens, request.get("max_completion_tokens", request.get("max_tokens", 0)))
        with self._lock:
            now, prompt = time.monotonic(), request["messages"][0]["content"]
            refusal = account.refusal(now, tokens)
            account.calls.append(Call(now, str(headers), prompt, tokens, refusal and refusal[0]))
            account.running += not refusal
            limits = account.limit_headers(now)
        if refusal and refusal[0] == "server_error":
            return exchange.respond(500, error("api_error", "server_error"))
        if refusal:
            delay = {"retry-after": str(refusal[1])}
            return exchange.respond(429, error("rate_limit_error", refusal[0]), delay | limits)
        try:
            last = start_response(exchange, request, is_openai, limits)
            time.sleep(LATENCY_S)
            account.may_finish.wait()
        finally:
            # Before the last part, after which the client may at once start another call.
            with self._lock:
                account.running -= 1
        exchange.wfile.write(chunk(last) + chunk(""))


def start_response(
    exchange: Exchange, request: Any, is_openai: bool, limits: dict[str, str]
) -> str:
    """Sends the headers and all of the body but its last part, which it returns."""
    if request.get("stream"):
        parts = openai_stream(request) if is_openai else anthropic_stream()
    else:
        body = json.dumps(OPENAI_COMPLETION if is_openai else ANTHROPIC_MESSAGE)
        parts = [body[:20], body[20:]]
    content_type = "text/event-stream" if request.get("stream") else "application/json"
    exchange.start(200, {"content-type": content_type, "transfer-encoding": "chunked", **limits})
    for part in parts[:-1]:
        exchange.wfile.write(chunk(part))
    return parts[-1]


def chunk(text: str) -> bytes:
    data = text.encode()
    return b"%x\r\n%s\r\n" % (len(data), data)


def error(type: str, code: str) -> Any:
    """An error body that both SDKs understand."""
    return {"type": "error", "error": {"type": type, "code": code, "message": code}}


OPENAI_USAGE = {
    "prompt_tokens": INPUT_TOKENS,
    "completion_tokens": OUTPUT_TOKENS,
    "total_tokens": INPUT_TOKENS + OUTPUT_TOKENS,
}
OPENAI_COMPLETION = {
    "id": "chatcmpl-1",
    "object": "chat.completion",
    "created": 0,
    "model": "test",
    "choices": [
        {"index": 0, "message": {"role": "assistant", "content": TEXT}, "finish_reason": "stop"}
    ],
    "usage": OPENAI_USAGE,
}
ANTHROPIC_USAGE = {
    "input_tokens": INPUT_TOKENS - 10,
    "cache_creation_input_tokens": 10,
    "cache_read_input_tokens": 500,
    "output_tokens": OUTPUT_TOKENS,
}
ANTHROPIC_MESSAGE = {
    "id": "msg_1",
    "type": "message",
    "role": "assistant",
    "model": "test",
    "content": [{"type": "text", "text": TEXT}],
    "stop_reason": "end_turn",
    "usage": ANTHROPIC_USAGE,
}


def openai_stream(request: Any) -> list[str]:
    base = {**OPENAI_COMPLETION, "object": "chat.completion.chunk", "usage": None}
    events = [{**base, "choices": [{"index": 0, "delta": {"content": word}}]} for word in WORDS]
    events.append({**base, "choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]})
    if request.get("stream_options", {}).get("include_usage"):
        events.append({**base, "choices": [], "usage": OPENAI_USAGE})
    return [f"data: {data}\n\n" for data in [*map(json.dumps, events), "[DONE]"]]


def anthropic_stream() -> list[str]:
    usage = {**ANTHROPIC_USAGE, "output_tokens": 1}
    message = {**ANTHROPIC_MESSAGE, "content": [], "stop_reason": None, "usage": usage}
    events: list[dict[str, Any]] = [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        *(
            {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": w}}
            for w in WORDS
        ),
        {"type": "content_block_stop", "index": 0},
        {
            "type": "message_delta",
            "delta": {"stop_reason": "end_turn"},
            "usage": {"output_tokens": OUTPUT_TOKENS},
        },
        {"type": "message_stop"},
    ]
    return [f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events]
