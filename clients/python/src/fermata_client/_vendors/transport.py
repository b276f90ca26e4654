"""Transports that hold a permit from before a request until its response has ended.

httpx2 and httpx have the same interface but reject each other's classes, so a transport uses the library
that each request comes from.
"""

import functools
import os
import sys
from typing import Any

import httpx2

from .._errors import FermataError
from .._quotas.outcome import describe
from .bodies import AsyncBody, AsyncStream, Body, Stream
from .exchange import Exchange, denial
from .limiter import Limiter
from .messages import Request, Response

# httpx passes a request's extensions on to the request that follows a redirect.
_FIRST_REQUEST = "fermata_first_request"


def _library(request: Any) -> Any:
    return httpx2 if isinstance(request, httpx2.Request) else sys.modules["httpx"]


@functools.cache
def _subclass(body: type, base: type) -> Any:
    return type(body.__name__, (body, base), {})


class _Transport:
    def __init__(self, limiter: Limiter, inner: Any) -> None:
        self._limiter = limiter
        self.is_for_models = limiter.is_for_models
        self._inner = inner
        self._senders: dict[tuple[int, type], Any] = {}

    def _sender(self, library: Any, kind: type) -> Any:
        """A client, because a bare transport ignores proxy variables. A forked child gets its own."""
        key = (os.getpid(), kind)
        if key not in self._senders:
            # The quota is the only limit, so that no permit waits for a connection.
            limits = library.Limits(max_connections=None, max_keepalive_connections=100)
            self._senders.setdefault(key, kind(transport=self._inner, limits=limits))
        return self._senders[key]

    def _take_senders(self) -> list[Any]:
        return [self._senders.pop(key) for key in list(self._senders) if key[0] == os.getpid()]

    def _exchange(self, library: Any, request: Any) -> Exchange:
        is_replayable = isinstance(request.stream, library.ByteStream)
        body = b"".join(request.stream) if is_replayable else b""
        # An upload names its model in a form field.
        fields = getattr(request.stream, "fields", [])
        form = {field.name: field.value for field in fields if isinstance(getattr(field, "value", None), str)}
        view = Request(request.headers, body, request.method, str(request.url))
        if self.is_for_models:
            # The target of a redirect, such as a file store, does not tell how to meter the response.
            view = request.extensions.get(_FIRST_REQUEST, view)
        return Exchange(self._limiter, view, is_replayable, form)


def _outgoing(library: Any, exchange: Exchange, request: Any) -> Any:
    exchange.note_sending()
    if request.method == "GET" or not (body := exchange.changed_body()):
        return request
    headers = request.headers.copy()
    headers["content-length"] = str(len(body))
    return library.Request(
        request.method, request.url, headers=headers, content=body, extensions=request.extensions
    )


def _note_redirect(exchange: Exchange, request: Any, response: Any) -> None:
    if response.has_redirect_location:
        request.extensions[_FIRST_REQUEST] = exchange.request


def _denied(library: Any, request: Any, error: FermataError) -> Any:
    status, headers, body = denial(error, request.headers)
    return library.Response(status, headers=headers, json=body)


def _note_failure(library: Any, exchange: Exchange, error: BaseException) -> None:
    unsent = (library.ConnectError, library.ConnectTimeout, library.PoolTimeout, library.ProxyError)
    invalid = (library.UnsupportedProtocol, library.LocalProtocolError)
    exchange.note_no_response(was_sent=not isinstance(error, unsent + invalid))


def _relayed(library: Any, exchange: Exchange, response: Any, stream: Any) -> Any:
    """The vendor's response, with a body whose end releases the permit."""
    status, headers = exchange.status_override, response.headers.copy()
    headers.update(exchange.added_headers)
    if exchange.reads(response.status_code, response.headers) and headers.pop("content-encoding", None):
        headers.pop("content-length", None)
    if exchange.hides_event():
        headers.pop("content-length", None)
    extensions = {k: v for k, v in response.extensions.items() if not (status and k == "reason_phrase")}
    return library.Response(
        status or response.status_code, headers=headers, stream=stream, extensions=extensions
    )


class Transport(_Transport, httpx2.BaseTransport):
    def handle_request(self, request: Any) -> Any:
        library = _library(request)
        sender = self._sender(library, library.Client)
        try:
            exchange = self._exchange(library, request)
        except FermataError as error:
            return _denied(library, request, error)
        response = None
        try:
            while True:
                try:
                    exchange.acquire()
                except FermataError as error:
                    return _denied(library, request, error)
                while True:
                    response = sender.send(_outgoing(library, exchange, request), stream=True)
                    body = Body(exchange, response)
                    body.peek()
                    if not exchange.should_resend(response.status_code, body.start):
                        break
                    response.close()
                _note_redirect(exchange, request, response)
                if not exchange.should_retry(Response(response.headers, body.start, response.status_code)):
                    body.begin()
                    return _relayed(
                        library, exchange, response, _subclass(Stream, library.SyncByteStream)(body)
                    )
                response.close()
        except BaseException as error:
            try:
                _note_failure(library, exchange, error)
                if response is not None:
                    response.close()
            finally:
                exchange.lease.release(describe(type(error)))
            raise

    def close(self) -> None:
        for sender in self._take_senders():
            sender.close()


class AsyncTransport(_Transport, httpx2.AsyncBaseTransport):
    async def handle_async_request(self, request: Any) -> Any:
        library = _library(request)
        sender = self._sender(library, library.AsyncClient)
        try:
            exchange = self._exchange(library, request)
        except FermataError as error:
            return _denied(library, request, error)
        response = None
        try:
            while True:
                try:
                    await exchange.aacquire()
                except FermataError as error:
                    return _denied(library, request, error)
                while True:
                    response = await sender.send(_outgoing(library, exchange, request), stream=True)
                    body = AsyncBody(exchange, response)
                    await body.peek()
                    if not exchange.should_resend(response.status_code, body.start):
                        break
                    await response.aclose()
                _note_redirect(exchange, request, response)
                if not exchange.should_retry(Response(response.headers, body.start, response.status_code)):
                    body.begin()
                    stream = _subclass(AsyncStream, library.AsyncByteStream)(body)
                    return _relayed(library, exchange, response, stream)
                await response.aclose()
        except BaseException as error:
            try:
                _note_failure(library, exchange, error)
                if response is not None:
                    await response.aclose()
            finally:
                await exchange.lease.arelease(describe(type(error)))
            raise

    async def aclose(self) -> None:
        for sender in self._take_senders():
            await sender.aclose()
