"""The decisions about one limited HTTP request, for both libraries and both kinds of client.

Only the cost, and the delay of a refusal, reach the cluster.
"""

import dataclasses
import math
from typing import Any

from . import _costs, presets
from ._cluster import Cluster
from ._errors import LeaseLost, QuotaTimeout, Unavailable
from ._lease import Lease
from ._options import DURATION_MAX_S, HttpOptions, Options, seconds
from ._runtime import log, now
from ._usage import UsageReader
from .presets import Preset

TIMEOUT_S = 600
RETRIES = 3
MAX_HOLD_S = 600

_PRESETS = {name: getattr(presets, name) for name in ("default", "openai", "anthropic", "github")}
# The official SDKs retry exceptions, 429s and 503s unless they get this header.
_NO_RETRY = {"x-should-retry": "false"}


class Limiter:
    """The checked settings of a transport."""

    def __init__(self, cluster: Cluster, quota: str, preset: str | Preset, options: HttpOptions) -> None:
        if not isinstance(preset, Preset) and preset not in _PRESETS:
            raise ValueError(f"preset: expected a Preset or one of {', '.join(_PRESETS)}, got {preset!r}")
        self.cluster = cluster
        self.preset: Preset = preset if isinstance(preset, Preset) else _PRESETS[preset]
        rest: dict[str, Any] = {"timeout": TIMEOUT_S, **options}
        self.retries: int = rest.pop("retries", RETRIES)
        self.max_hold: float = rest.pop("max_hold", MAX_HOLD_S)
        self.options = Options(quota, **rest)
        if not self.retries >= 0:
            raise ValueError(f"retries: expected at least 0, got {self.retries!r}")
        if not 0 < seconds("max_hold", self.max_hold) <= DURATION_MAX_S:
            raise ValueError(f"max_hold: expected more than 0 seconds, up to 366 days, got {self.max_hold!r}")


class Exchange:
    def __init__(self, limiter: Limiter, library: Any, request: Any) -> None:
        self._library = library
        self._preset = limiter.preset
        self._retries = limiter.retries
        self._max_hold = limiter.max_hold
        self._is_replayable = isinstance(request.stream, library.ByteStream)
        self._estimate = dict(limiter.options.cost or {})
        if self._preset.estimate:
            body = b"".join(request.stream) if self._is_replayable else b""
            view = presets.Request(request.headers, body, request.method, str(request.url))
            self._estimate.update(self._preset.estimate(view))
        options = dataclasses.replace(limiter.options, cost=self._estimate)
        self.lease = Lease(limiter.cluster, options, is_estimate=True)
        self._reader: UsageReader | None = None
        self._is_sse = False
        self._override: tuple[int | None, dict[str, str]] = (None, {})

    def denial(self, error: QuotaTimeout | Unavailable) -> Any:
        """The response to a request that got no permit."""
        headers = dict(_NO_RETRY)
        status, code = (503, "fermata_unavailable")
        message = f"fermata quota {self.lease.options.quota!r}: {error}"
        if isinstance(error, QuotaTimeout):
            status, code = (429, "fermata_quota_timeout")
            message = f"fermata {error}"
            if error.retry_after is not None:
                headers["retry-after"] = str(math.ceil(error.retry_after))
        body = {"type": "error", "error": {"type": code, "code": code, "message": message}}
        return self._library.Response(status, headers=headers, json=body)

    def reads(self, response: Any) -> bool:
        """Whether the preset reads this body, which is then decompressed here."""
        kind = _media_type(response)
        has_usage = self._preset.usage is not None and (kind.endswith("json") or kind == "text/event-stream")
        return has_usage or response.status_code >= 400

    def should_retry(self, response: Any, start: bytes) -> bool:
        """Records a refusal, and returns whether the request should wait for another turn."""
        refusal = self._preset.refusal(presets.Response(response.headers, start, response.status_code))
        if refusal is None:
            return False
        if refusal == presets.PERMANENT:
            self._override = (None, _NO_RETRY)
            return False
        delay = self.lease.retry_after = float(min(max(0, refusal), DURATION_MAX_S))
        if not self._is_replayable:
            return False
        self._retries -= 1
        if self._retries >= 0 and now() + delay < self.lease.deadline:
            return True
        self._override = (429, {**_NO_RETRY, "retry-after": str(math.ceil(delay))})
        return False

    def respond(self, response: Any, stream: Any) -> Any:
        """The vendor's response, with a body whose closing releases the permit."""
        self.lease.limit_hold(self._max_hold)
        status, added = self._override
        headers = response.headers.copy()
        headers.update(added)
        self._is_sse = _media_type(response) == "text/event-stream"
        if self.reads(response):
            if headers.pop("content-encoding", None):
                headers.pop("content-length", None)
            if self._preset.usage:
                self._reader = UsageReader(self._preset.usage, dict(self._estimate), self._is_sse)
        extensions = {k: v for k, v in response.extensions.items() if not (status and k == "reason_phrase")}
        status = status or response.status_code
        return self._library.Response(status, headers=headers, stream=stream, extensions=extensions)

    def on_chunk(self, chunk: bytes) -> None:
        # An ordinary body is the result of finished work, but an event stream keeps the vendor busy.
        if self._is_sse and (reason := self.lease.loss()):
            raise LeaseLost(f"permit {self.lease.id} is not held: {reason}")
        if self._reader:
            self._reader.feed(chunk)

    def settle(self) -> None:
        reader, self._reader = self._reader, None
        if reader:
            reader.end()
            try:
                self.lease.settled = _costs.checked(reader.cost)
            except (TypeError, ValueError) as error:
                log.warning("the preset returned an invalid usage: %s", error)


def _media_type(response: Any) -> str:
    return str(response.headers.get("content-type", "")).partition(";")[0].strip().lower()
