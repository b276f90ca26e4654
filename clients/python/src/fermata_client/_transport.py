"""Transports that hold a permit from before a request until its response body is closed.

httpx2 and httpx have the same interface but reject each other's classes, so a transport uses the library
that each request comes from.
"""

import functools
import os
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any

import httpx2

from ._errors import QuotaTimeout, Unavailable
from ._exchange import Exchange, Limiter

# A preset sees about this much of an error's body.
PEEK_BYTES = 64 * 1024


def _library(request: Any) -> Any:
    return httpx2 if isinstance(request, httpx2.Request) else sys.modules["httpx"]


@functools.cache
def _subclass(body: type, base: type) -> Any:
    return type(body.__name__, (body, base), {})


class _Transport:
    def __init__(self, limiter: Limiter, inner: Any) -> None:
        self._limiter = limiter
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


class _Body:
    def __init__(self, exchange: Exchange, response: Any) -> None:
        self._exchange = exchange
        self._response = response
        self._chunks = response.iter_bytes() if exchange.reads(response) else iter(response.stream)
        self.start = b""

    def peek(self) -> None:
        while self._response.status_code >= 400 and len(self.start) < PEEK_BYTES:
            if (chunk := next(self._chunks, None)) is None:
                break
            self.start += chunk

    def __iter__(self) -> Iterator[bytes]:
        try:
            chunk: bytes | None = self.start
            while chunk is not None:
                self._exchange.on_chunk(chunk)
                yield chunk
                chunk = next(self._chunks, None)
        finally:
            self.close()

    def close(self) -> None:
        try:
            self._exchange.settle()
            self._response.close()
        finally:
            self._exchange.lease.release()


class Transport(_Transport, httpx2.BaseTransport):
    def handle_request(self, request: Any) -> Any:
        library = _library(request)
        sender = self._sender(library, library.Client)
        exchange = Exchange(self._limiter, library, request)
        response = None
        try:
            while True:
                try:
                    exchange.lease.acquire()
                except (QuotaTimeout, Unavailable) as error:
                    return exchange.denial(error)
                response = sender.send(request, stream=True)
                body = _subclass(_Body, library.SyncByteStream)(exchange, response)
                body.peek()
                if not exchange.should_retry(response, body.start):
                    return exchange.respond(response, body)
                response.close()
        except BaseException:
            try:
                if response is not None:
                    response.close()
            finally:
                exchange.lease.release(failed=True)
            raise

    def close(self) -> None:
        for sender in self._take_senders():
            sender.close()


class _AsyncBody:
    def __init__(self, exchange: Exchange, response: Any) -> None:
        self._exchange = exchange
        self._response = response
        self._chunks = response.aiter_bytes() if exchange.reads(response) else aiter(response.stream)
        self.start = b""

    async def peek(self) -> None:
        while self._response.status_code >= 400 and len(self.start) < PEEK_BYTES:
            if (chunk := await anext(self._chunks, None)) is None:
                break
            self.start += chunk

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            chunk: bytes | None = self.start
            while chunk is not None:
                self._exchange.on_chunk(chunk)
                yield chunk
                chunk = await anext(self._chunks, None)
        finally:
            await self.aclose()

    async def aclose(self) -> None:
        try:
            self._exchange.settle()
            await self._response.aclose()
        finally:
            await self._exchange.lease.arelease()


class AsyncTransport(_Transport, httpx2.AsyncBaseTransport):
    async def handle_async_request(self, request: Any) -> Any:
        library = _library(request)
        sender = self._sender(library, library.AsyncClient)
        exchange = Exchange(self._limiter, library, request)
        response = None
        try:
            while True:
                try:
                    await exchange.lease.aacquire()
                except (QuotaTimeout, Unavailable) as error:
                    return exchange.denial(error)
                response = await sender.send(request, stream=True)
                body = _subclass(_AsyncBody, library.AsyncByteStream)(exchange, response)
                await body.peek()
                if not exchange.should_retry(response, body.start):
                    return exchange.respond(response, body)
                await response.aclose()
        except BaseException:
            try:
                if response is not None:
                    await response.aclose()
            finally:
                await exchange.lease.arelease(failed=True)
            raise

    async def aclose(self) -> None:
        for sender in self._take_senders():
            await sender.aclose()
