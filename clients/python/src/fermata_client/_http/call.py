"""One operation on the cluster, and the ways in which it can fail. All operations are idempotent."""

import asyncio
import json
import math
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import quote

from .._base.json import Json
from .._base.runtime import loop
from .._errors import ApiError, FermataError, QueueFull, QuotaTimeout
from .direct import Exchange

# A final status and its body.
Response = tuple[int, Json]

RESPONSE_TIMEOUT_S = 3.0
REPLACED = "the cluster was replaced by another at the same address"
# The cluster holds the IDs and keys of a request for 20 hours, unless it has this preference.
GENERATED_IDS = "generated-ids"
# The cluster's own reasons for a 429.
LIMIT_CODES = ("rate_limited", "concurrency_limited", "queue_full")
PART_ITEMS_MAX = 1000
# Proxies commonly limit a body to 1 MiB.
PART_BYTES_MAX = 512 * 1024

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def encode(body: object) -> bytes:
    return _encode(body).encode()


def encode_with(body: Json, name: str, encoded: bytes | None) -> bytes:
    """Encodes an object that has other fields, and sets this one to JSON that is encoded already."""
    others = encode({key: value for key, value in body.items() if key != name})
    return others if encoded is None else b'%b,"%b":%b}' % (others[:-1], name.encode(), encoded)


def parts(jobs: list[bytes]) -> Iterator[tuple[int, list[bytes]]]:
    """Splits a list of jobs into requests, each with the number of jobs before it."""
    start = size = 0
    for index, job in enumerate(jobs):
        is_full = index - start == PART_ITEMS_MAX or size + len(job) > PART_BYTES_MAX
        if is_full and index > start:
            yield start, jobs[start:index]
            start, size = index, 0
        size += len(job)
    if jobs:
        yield start, jobs[start:]


def segment(name: str) -> str:
    if not isinstance(name, str) or not name:
        raise ValueError(f"expected a name or ID, got {name!r}")
    if not (name.isascii() and name.isalnum()):
        # An unescaped "." or ".." would be resolved as a path segment.
        name = quote(name, safe="").replace(".", "%2E")
    return name


def path(collection: str, name: str, action: str = "") -> str:
    name = segment(name)
    return f"/v1/{collection}/{name}/{action}" if action else f"/v1/{collection}/{name}"


@dataclass(slots=True)
class Call:
    method: str
    path: str
    body: Json | bytes | None = None
    idempotency_key: str | None = None
    is_batched: bool = False
    """Whether it goes in a batch, whose responses have only a summary of each job."""
    has_chosen_id: bool = False
    """Whether the application chose its job's ID. Every other ID or key of a batched call is generated."""
    has_empty_response: bool = False
    """Whether its success is a 204, as that of any DELETE may be."""
    is_renewal: bool = False
    fail_open_quota: str | None = None
    """With `fail_open`, it raises `Unavailable` at once during an outage, and this quota is probed."""
    deadline: float = math.inf
    """When the caller stops waiting, which shortens the search for a leader."""
    hold: float = 0
    """How long the node may delay its response on purpose."""
    response_timeout: float = RESPONSE_TIMEOUT_S
    """When another node is tried."""
    unavailable_timeout: float | None = None
    prefer: str | None = None
    traceparent: str | None = None
    weight: int = 1
    """How many items of a batch it counts as: one for each take of a list."""

    # The last attempt's start, and the task of its batch, which goes on if the call is cancelled.
    sent_at: float = -math.inf
    batch: asyncio.Task[None] | None = None
    exchange: Exchange | None = None
    """The request that the caller's thread has sent, until the loop takes it over as the first attempt."""
    may_be_applied: bool = False
    epoch: int = 0
    """The value of `Nodes.epoch` in which it may have been applied."""
    status: int | None = None
    """Set by a batch, even after a cancellation."""
    rate: Json | None = None
    """The tightest rate after a take, which only a batch reports."""

    def following(self, earlier: "Call") -> "Call":
        """Binds this call to the cluster that got an earlier one."""
        self.epoch, self.may_be_applied = earlier.epoch, True
        return self

    def preferences(self) -> str | None:
        """The header `Prefer`, if the call is sent on its own route."""
        return GENERATED_IDS if self.is_batched and not self.has_chosen_id else self.prefer

    def content(self) -> bytes:
        if isinstance(self.body, dict):
            return encode(self.body) if self.body else b"{}"
        return self.body or b""

    def batch_item(self) -> bytes:
        # Paths and keys need no escapes.
        key = f',"idempotency_key":"{self.idempotency_key}"' if self.idempotency_key else ""
        if self.traceparent:
            key += f',"traceparent":{_encode(self.traceparent)}'
        return b'{"path":"%b"%b,"body":%b}' % (self.path.encode(), key.encode(), self.content() or b"{}")


def batch_call(items: bytes, timeout: float = RESPONSE_TIMEOUT_S, has_chosen_id: bool = False) -> Call:
    prefer = batch_preferences(has_chosen_id)
    return Call("POST", "/v1/batch", batch_body(items), response_timeout=timeout, prefer=prefer)


def batch_preferences(has_chosen_id: bool) -> str:
    return "return=minimal" if has_chosen_id else f"return=minimal, {GENERATED_IDS}"


def batch_body(items: bytes) -> bytes:
    return b'{"requests":[%b]}' % items


def keyed_call(quota: str, url: str, body: Json) -> Call:
    """A take or charge, with a new idempotency key so that its retries are charged once."""
    return Call("POST", url, body, loop().new_id(), is_batched=True, fail_open_quota=quota)


class Failure(Exception):
    """An attempt that may succeed later, or on another node."""

    def __init__(
        self, url: str, cause: str, *, is_silent: bool = False, error: FermataError | None = None
    ) -> None:
        super().__init__(cause)
        self.url = url
        self.is_silent = is_silent
        # Set for a misconfiguration, which must not pass for an outage and fail open.
        self.error = error
        # How much of the attempt's time counts toward the unavailable timeout.
        self.waited = 0.0

    def as_outage(self) -> str:
        return f"cannot reach the cluster; {self.url}: {self}"


class CallerTimeout(Failure):
    """The call's own timeout ended its first attempt, so the cluster may only be slow."""

    def as_outage(self) -> str:
        return f"the call's timeout ended before {self.url} responded; slow disks need a longer one"


def is_transient(status: int, body: Json) -> bool:
    return status >= 500 and body.get("code") not in ("no_server", "cluster_full")


def retry_after(body: Json) -> float | None:
    delay_ms = body.get("retry_after_ms")
    return delay_ms / 1000 if delay_ms else None


def parse_time(timestamp: str) -> datetime:
    """Parses an RFC 3339 time. Python 3.10 does not accept the Z."""
    return datetime.fromisoformat(timestamp.replace("Z", "+00:00"))


def unix_time(timestamp: str) -> float:
    return parse_time(timestamp).timestamp()


def error_of(status: int, problem: Json) -> FermataError:
    if status != 429:
        return ApiError(status, problem)
    if (problem.get("job") or {}).get("deadlock"):
        # Not a timeout, which callers would retry while they hold the slots that caused it.
        return ApiError(409, problem | {"code": "deadlock"})
    detail = problem.get("detail", "")
    if problem.get("code") != "queue_full":
        return QuotaTimeout(detail, retry_after(problem))
    error = QueueFull(detail, retry_after(problem))
    error.is_tenant_limit = problem.get("field") == "tenant"
    return error
