"""A stand-in for OpenAI, Anthropic and Gemini that keeps its own limiter and its own bill.

It follows the vendors' documentation and knows nothing of fermata's presets. The two counts differ:

- OpenAI's limiter takes the larger of `max_tokens` and the prompt, also for a request that fails.
- Anthropic's limiter takes the prompt without cache reads, and the output as it is generated.
- The bill has every token that was read or generated. Failures and reads of stored objects are
  free, a stopped stream costs what was sent, and a cache write costs the same as other input.

A prompt scripts its response with words such as `[output=40]`, which pass through any SDK:

| Word | Effect |
|---|---|
| `output` | The number of tokens to generate |
| `reasoning` | So many of those are billed, but not sent |
| `compaction` | So many of the prompt's tokens appear only in `usage.iterations` |
| `huge` | The account's first response with this number is padded to 34 MiB |
| `status` | Fail with this HTTP status |
| `cache_read`, `cache_write` | So many of the prompt's tokens are read from or written to a cache |
| `slow_after` | The stream slows down after so many tokens |
"""

import json
import math
import re
import secrets
import select
import threading
import time
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlsplit

from . import billing_formats as formats
from .billing_deferred import BATCH_CALLS, BATCHES, background
from .billing_formats import Events, Format, Reply, Usage
from .server import Exchange, Server
from .vendor import chunk
from .wait import TIMEOUT_S

# Dollars per million tokens, which equals microusd per token.
PRICES = {
    "gpt-test": {"input": 2.5, "cached_input": 0.25, "output": 10},
    "gpt-test-mini": {"input": 0.4, "cached_input": 0.1, "output": 1.6},
    "embedding-test": {"input": 0.13, "cached_input": 0.13, "output": 0},
    "claude-test": {"input": 3, "cached_input": 0.3, "output": 15},
    "gemini-test": {"input": 1.25, "cached_input": 0.125, "output": 10},
}
# The real model behind each deployment. It is billed as gpt-test, whose prices are the same.
DEPLOYMENTS = {"prod-chat": "gpt-4o"}
ROUTES = {
    r"/v1/chat/completions": formats.CHAT,
    r"/v1/responses": formats.RESPONSES,
    r"/v1/embeddings": formats.EMBEDDINGS,
    r"/v1beta/interactions": formats.INTERACTIONS,
    r"/v1/messages": formats.MESSAGES,
    r"/openai/deployments/(?P<model>[^/]+)/chat/completions": formats.CHAT,
    r"/v1(beta)?/models/(?P<model>[^/:]+):(generateContent|streamGenerateContent)": formats.GEMINI,
}
ERROR_TYPES = {
    400: "invalid_request_error",
    401: "authentication_error",
    404: "not_found_error",
    429: "rate_limit_error",
    500: "api_error",
    529: "overloaded_error",
}
# Paid for in an earlier month. Every read repeats this usage.
STORED = {
    "/v1/batches/batch_stored": formats.batch_body(
        Reply("batch_stored", "gpt-test", Usage(input=4_000_000, output=1_000_000), {})
    ),
    "/v1/responses/resp_stored": formats.response_body(
        Reply("resp_stored", "gpt-test", Usage(input=50_000, output=100), {})
    ),
}
DEFAULT_OUTPUT_TOKENS = 20
HUGE_BYTES = 34 * 2**20
BATCH_INPUT_TOKENS = 500
LATENCY_S = 0.02
TOKEN_INTERVAL_S = 0.002
# No client can count the tokens that are in flight when it stops a stream. At this pace they are
# few, even if the client's process is starved.
SLOW_TOKEN_INTERVAL_S = 0.1


class Bucket:
    def __init__(self, per_s: float, capacity: float) -> None:
        self.per_s, self.capacity = per_s, capacity
        self.counted = 0
        self._level = capacity
        self._at = time.monotonic()

    def level(self) -> float:
        now = time.monotonic()
        self._level = min(self.capacity, self._level + (now - self._at) * self.per_s)
        self._at = now
        return self._level

    def wait_s(self, tokens: int) -> float:
        return max(0, tokens - self.level()) / self.per_s

    def take(self, tokens: int) -> None:
        self._level = self.level() - tokens
        self.counted += tokens


@dataclass
class Call:
    status: int
    model: str = ""
    billed: Usage = field(default_factory=Usage)

    @property
    def microusd(self) -> float:
        if not self.billed.total:
            return 0
        usage, price = self.billed, PRICES[self.model]
        return (
            (usage.input + usage.cache_write) * price["input"]
            + usage.cache_read * price["cached_input"]
            + usage.output * price["output"]
        )


@dataclass
class Account:
    # By unit: `tokens` for OpenAI, `input_tokens` and `output_tokens` for Anthropic.
    limits: dict[str, Bucket]
    key: str = field(default_factory=lambda: f"sk-test-{secrets.token_hex(8)}")
    calls: list[Call] = field(default_factory=list)
    running: int = 0
    lock: threading.Lock = field(default_factory=threading.Lock)
    stored: dict[str, Any] = field(default_factory=STORED.copy)
    padded: set[int] = field(default_factory=set)
    # A test clears it to keep calls running.
    may_respond: threading.Event = field(default_factory=threading.Event)

    def __post_init__(self) -> None:
        self.may_respond.set()

    def bill(self) -> dict[str, float]:
        with self.lock:
            return {
                "tokens": sum(call.billed.total for call in self.calls),
                "microusd": sum(call.microusd for call in self.calls),
            }

    def admit(self, cost: dict[str, int]) -> float:
        """Takes the cost and returns 0, or returns the seconds until it fits."""
        with self.lock:
            needs = [(bucket, cost.get(unit, 0)) for unit, bucket in self.limits.items()]
            wait_s = max((bucket.wait_s(tokens) for bucket, tokens in needs), default=0)
            if not wait_s:
                for bucket, tokens in needs:
                    bucket.take(tokens)
            return wait_s

    def generate(self, call: Call, tokens: int) -> None:
        with self.lock:
            call.billed.output += tokens
            if bucket := self.limits.get("output_tokens"):
                bucket.take(tokens)


class BillingVendor:
    def __init__(self) -> None:
        self._accounts: dict[str, Account] = {}
        self._server = Server(self._serve)
        self.url = self._server.url

    def account(self, **limits: Bucket) -> Account:
        account = Account(limits)
        self._accounts[account.key] = account
        return account

    def close(self) -> None:
        self._server.close()

    def _serve(self, exchange: Exchange) -> None:
        names = ("authorization", "x-api-key", "api-key", "x-goog-api-key")
        keys = (exchange.headers.get(name, "").removeprefix("Bearer ") for name in names)
        account = next((self._accounts[key] for key in keys if key in self._accounts), None)
        if not account:
            return fail(exchange, 401)
        with account.lock:
            account.running += 1
        try:
            route(exchange, account)
        finally:
            with account.lock:
                account.running -= 1


def route(exchange: Exchange, account: Account) -> None:
    path = urlsplit(exchange.path).path
    if path in account.stored:
        account.calls.append(Call(200))
        return send_stored(exchange, account.stored[path])
    if exchange.command == "POST" and path in BATCHES:
        return run_batch(exchange, account, path)
    for pattern, format in ROUTES.items():
        if exchange.command == "POST" and (match := re.fullmatch(pattern, path)):
            request = {**json.loads(exchange.body), **match.groupdict()}
            if path.endswith(":streamGenerateContent"):
                request["stream"] = True
            return run_model(exchange, account, format, request)
    account.calls.append(Call(404))
    fail(exchange, 404)


def send_stored(exchange: Exchange, body: Any) -> None:
    if not isinstance(body, bytes):
        return exchange.respond(200, body)
    exchange.start(200, {"content-type": "application/binary", "content-length": str(len(body))})
    exchange.wfile.write(body)


def script_of(exchange: Exchange) -> dict[str, int]:
    return {k.decode(): int(n) for k, n in re.findall(rb"\[(\w+)=(\d+)\]", exchange.body)}


def run_batch(exchange: Exchange, account: Account, path: str) -> None:
    """Batches have their own limits, and no discount here."""
    model, start = BATCHES[path]
    usage = Usage(BATCH_INPUT_TOKENS, output=script_of(exchange)["output"])
    reply = Reply(f"id_{secrets.token_hex(8)}", f"{model}-2026-01-15", usage, {})
    started = start(reply, exchange.server.url)
    account.calls.extend([Call(200, model, usage)] * BATCH_CALLS)
    account.stored.update(started.stored)
    exchange.respond(200, started.response)


def run_model(exchange: Exchange, account: Account, format: Format, request: Any) -> None:
    script = script_of(exchange)
    usage, status = planned_usage(format, request, script), script.get("status", 200)
    if format.vendor == "openai":
        cost = {"tokens": max(formats.max_tokens(request), usage.prompt)}
    else:
        cost = {"input_tokens": usage.input + usage.cache_write if status == 200 else 0}
    if wait_s := account.admit(cost):
        account.calls.append(Call(429))
        return fail(exchange, 429, {"retry-after": str(math.ceil(wait_s))})
    time.sleep(LATENCY_S)
    account.may_respond.wait(TIMEOUT_S)
    if status != 200:
        account.calls.append(Call(status))
        return fail(exchange, status)

    call = Call(200, request["model"], replace(usage, output=0))
    account.calls.append(call)
    # Vendors respond with the dated snapshot that the requested name stands for.
    reply = Reply(f"id_{secrets.token_hex(8)}", f"{call.model}-2026-01-15", usage, request)
    if served := DEPLOYMENTS.get(call.model):
        call.model, reply.model = "gpt-test", served
    reply.reasoning = script.get("reasoning", 0)
    if request.get("stream") and format.events:
        account.generate(call, reply.reasoning)
        stream(exchange, account, call, format.events(reply), script.get("slow_after", math.inf))
    else:
        account.generate(call, usage.output)
        body, path = format.body(reply), urlsplit(exchange.path).path
        if request.get("background"):
            started = background(path, body)
            account.stored.update(started.stored)
            body = started.response
        elif format is formats.RESPONSES:
            account.stored[f"{path}/{reply.id}"] = body
        if "compaction" in script:
            body = formats.with_compaction(body, script["compaction"])
        if "huge" in script and script["huge"] not in account.padded:
            account.padded.add(script["huge"])
            body = {"padding": "A" * HUGE_BYTES, **body}
        exchange.respond(200, body)


def planned_usage(format: Format, request: Any, script: dict[str, int]) -> Usage:
    read, write = script.get("cache_read", 0), script.get("cache_write", 0)
    prompt = formats.count_tokens(request)
    assert read + write <= prompt, "the script caches more than the prompt"
    output = 0 if format is formats.EMBEDDINGS else script.get("output", DEFAULT_OUTPUT_TOKENS)
    output = min(output, formats.max_tokens(request) or output)
    return Usage(prompt - read - write, read, write, output)


def stream(
    exchange: Exchange, account: Account, call: Call, events: Events, slow_after: float
) -> None:
    exchange.start(200, {"content-type": "text/event-stream", "transfer-encoding": "chunked"})
    # A client sends nothing during a response, so a readable socket was closed.
    closed = select.poll()
    closed.register(exchange.connection, select.POLLIN)
    for event, tokens in events:
        is_slow = call.billed.output >= slow_after
        interval_s = SLOW_TOKEN_INTERVAL_S if is_slow else TOKEN_INTERVAL_S
        if closed.poll(1000 * interval_s * tokens):
            exchange.close_connection = True
            return
        account.generate(call, tokens)
        exchange.wfile.write(chunk(event))
    exchange.wfile.write(chunk(""))


def fail(exchange: Exchange, status: int, headers: dict[str, str] | None = None) -> None:
    type = ERROR_TYPES[status]
    code = "rate_limit_exceeded" if status == 429 else None
    error = {"type": type, "code": code, "message": type}
    exchange.respond(status, {"type": "error", "error": error}, headers)
