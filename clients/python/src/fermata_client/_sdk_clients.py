"""httpx clients with the defaults that a vendor's SDK gives its own: redirects, and no 5 s timeout.

`timeout` itself keeps httpx's default, because OpenAI's and Anthropic's SDKs adopt any other value.
"""

from typing import Any

import httpx2

# These identify an SDK under a preset that is not a model vendor's.
_SDK_HEADERS = ("x-stainless-lang", "x-goog-api-client")


def _is_default(options: dict[str, Any], name: str) -> bool:
    return options.get(name, httpx2.USE_CLIENT_DEFAULT) is httpx2.USE_CLIENT_DEFAULT


def _is_from_sdk(request: httpx2.Request) -> bool:
    return any(name in request.headers for name in _SDK_HEADERS)


class _Defaults:
    def __init__(self, is_for_models: bool, timeout: httpx2.Timeout) -> None:
        self._is_for_models, self._initial_timeout = is_for_models, timeout

    def lift_timeout(self, request: httpx2.Request, current: httpx2.Timeout, options: dict[str, Any]) -> None:
        is_given = not _is_default(options, "timeout") or "timeout" in (options.get("extensions") or {})
        is_chosen = is_given or current is not self._initial_timeout
        if not is_chosen and (self._is_for_models or _is_from_sdk(request)):
            request.extensions["timeout"] = httpx2.Timeout(None).as_dict()

    def for_send(self, request: httpx2.Request, options: dict[str, Any]) -> dict[str, Any]:
        if not self._is_for_models and _is_from_sdk(request) and _is_default(options, "follow_redirects"):
            return options | {"follow_redirects": True}
        return options


class Client(httpx2.Client):
    def __init__(self, transport: Any) -> None:
        super().__init__(transport=transport, follow_redirects=transport.is_for_models)
        self._sdk_defaults = _Defaults(transport.is_for_models, self.timeout)

    def build_request(self, *args: Any, **options: Any) -> httpx2.Request:
        request = super().build_request(*args, **options)
        self._sdk_defaults.lift_timeout(request, self.timeout, options)
        return request

    def send(self, request: httpx2.Request, **options: Any) -> httpx2.Response:
        return super().send(request, **self._sdk_defaults.for_send(request, options))


class AsyncClient(httpx2.AsyncClient):
    def __init__(self, transport: Any) -> None:
        super().__init__(transport=transport, follow_redirects=transport.is_for_models)
        self._sdk_defaults = _Defaults(transport.is_for_models, self.timeout)

    def build_request(self, *args: Any, **options: Any) -> httpx2.Request:
        request = super().build_request(*args, **options)
        self._sdk_defaults.lift_timeout(request, self.timeout, options)
        return request

    async def send(self, request: httpx2.Request, **options: Any) -> httpx2.Response:
        return await super().send(request, **self._sdk_defaults.for_send(request, options))
