"""The stand-in's batches and background calls. They end at once, but only a read tells so."""

import json
import time
from dataclasses import dataclass, replace
from typing import Any

from . import billing_formats as formats
from .billing_formats import Reply, Usage

# Every batch repeats its one call so often.
BATCH_CALLS = 3


@dataclass
class Started:
    response: Any
    # Later responses by path. Bytes are JSON Lines.
    stored: dict[str, Any]


def lines(line: Any) -> bytes:
    return f"{json.dumps(line)}\n".encode() * BATCH_CALLS


def background(path: str, body: Any) -> Started:
    if body["object"] == "response":
        body = {**body, "background": True}
    pending = {**body, "status": "in_progress", "usage": None}
    return Started(pending, {f"{path}/{body['id']}": body})


def openai_batch(reply: Reply, _origin: str) -> Started:
    total = Usage(**{kind: BATCH_CALLS * tokens for kind, tokens in vars(reply.usage).items()})
    batch = {**formats.batch_body(replace(reply, usage=total)), "created_at": int(time.time())}
    counts = {"completed": BATCH_CALLS, "failed": 0, "total": BATCH_CALLS}
    ended = {**batch, "output_file_id": f"file-{reply.id}", "request_counts": counts}
    line = {"response": {"status_code": 200, "body": formats.response_body(reply)}}
    stored = {
        f"/v1/batches/{reply.id}": ended,
        f"/v1/batches/{reply.id}/cancel": ended,
        f"/v1/files/file-{reply.id}/content": lines(line),
    }
    return Started({**batch, "status": "validating", "usage": None}, stored)


def anthropic_batch(reply: Reply, origin: str) -> Started:
    path = f"/v1/messages/batches/{reply.id}"
    batch = {"id": reply.id, "type": "message_batch", "processing_status": "in_progress"}
    ended = {**batch, "processing_status": "ended", "results_url": f"{origin}{path}/results"}
    line = {"result": {"type": "succeeded", "message": formats.message_body(reply)}}
    return Started(batch, {path: ended, f"{path}/results": lines(line)})


def gemini_batch(reply: Reply, _origin: str) -> Started:
    name, results = f"batches/{reply.id}", [{"response": formats.gemini_body(reply)}] * BATCH_CALLS
    output = {"inlinedResponses": {"inlinedResponses": results}}
    ended = {"name": name, "metadata": {"state": "BATCH_STATE_SUCCEEDED", "output": output}}
    pending = {"name": name, "metadata": {"state": "BATCH_STATE_PENDING"}}
    return Started(pending, {f"/v1beta/{name}": ended})


BATCHES = {
    "/v1/batches": ("gpt-test", openai_batch),
    "/v1/messages/batches": ("claude-test", anthropic_batch),
    "/v1beta/models/gemini-test:batchGenerateContent": ("gemini-test", gemini_batch),
}
