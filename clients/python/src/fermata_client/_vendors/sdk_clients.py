"""httpx clients with the defaults that a vendor's SDK gives its own: redirects, and no 5 s timeout.

`timeout` itself keeps httpx's default, because OpenAI's and Anthropic's SDKs adopt any other value.
"""

from typing import TYPE_CHECKING, Any

import httpx2

# The clients' common base is private, so only the type checker relies on it.
if TYPE_CHECKING:
    from httpx2._client import BaseClient as _Base
else:
    _Base = object

# These identify an SDK under a preset that is not a model vendor's.
_SDK_HEADERS = ("x-stainless-lang", "x-goog-api-client")


def _is_default(options: dict[str, Any], name: str) -> bool:
    return options.get(name, httpx2.USE_CLIENT_DEFAULT) is httpx2.USE_CLIENT_DEFAULT


def _is_from_sdk(request: httpx2.Request) -> bool:
    return any(name in request.headers for name in _SDK_HEADERS)


class _SdkDefaults(_Base):
    """A mixin for both of httpx's clients."""

    def __init__(self, transport: Any) -> None:
        self._is_for_models: bool = transport.is_for_models
        options: dict[str, Any] = {"transport": transport, "follow_redirects": self._is_for_models}
        super().__init__(**options)
        self._initial_timeout = self.timeout

    def build_request(self, *args: Any, **options: Any) -> httpx2.Request:
        request = super().build_request(*args, **options)
        is_given = not _is_default(options, "timeout") or "timeout" in (options.get("extensions") or {})
        is_chosen = is_given or self.timeout is not self._initial_timeout
        if not is_chosen and (self._is_for_models or _is_from_sdk(request)):
            request.extensions["timeout"] = httpx2.Timeout(None).as_dict()
        return request

    def _send_options(self, request: httpx2.Request, options: dict[str, Any]) -> dict[str, Any]:
        if not self._is_for_models and _is_from_sdk(request) and _is_default(options, "follow_redirects"):
            return options | {"follow_redirects": True}
        return options


class Client(_SdkDefaults, httpx2.Client):
    def send(self, request: httpx2.Request, **options: Any) -> httpx2.Response:
        return super().send(request, **self._send_options(request, options))


class AsyncClient(_SdkDefaults, httpx2.AsyncClient):
    async def send(self, request: httpx2.Request, **options: Any) -> httpx2.Response:
        return await super().send(request, **self._send_options(request, options))
