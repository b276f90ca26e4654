"""Response bodies that release their permit when the vendor has finished, or when they are dropped.

The caller reads from the connection itself. Only a body that it leaves alone is read ahead.
"""

import asyncio
import contextlib
import threading
import weakref
from collections import deque
from collections.abc import AsyncIterator, Iterator
from typing import Any

from .._base import green
from .._base.runtime import loop
from .exchange import PEEK_BYTES, Exchange

IDLE_S = 0.5
READ_AHEAD_BYTES = 16 * 1024 * 1024


class _Buffer:
    def __init__(self, exchange: Exchange, response: Any) -> None:
        self._exchange = exchange
        self._response = response
        self._peeks = exchange.peeks(response.status_code, response.headers)
        self._is_decoded = exchange.reads(response.status_code, response.headers)
        self._chunks: deque[bytes] = deque()
        self._received = self._delivered = 0
        self._error: Exception | None = None
        self._has_ended = False
        self._is_idle = False
        self.start = b""

    def begin(self) -> None:
        """The response goes to the caller."""
        self._exchange.begin_body(self._response.status_code, self._response.headers)
        if self.start:
            self._add(self.start)

    def _add(self, chunk: bytes) -> None:
        self._queue(self._exchange.on_chunk(chunk))

    def _queue(self, chunk: bytes) -> None:
        if chunk:
            self._received += len(chunk)
            self._chunks.append(chunk)

    def _fail(self, error: Exception) -> None:
        self._error = error
        # Closing a body can break a read that is in progress.
        if not self._has_ended:
            self._exchange.on_body_error(error)

    def _pop(self) -> bytes | None:
        if self._chunks:
            self._delivered += len(self._chunks[0])
            return self._chunks.popleft()
        if self._error:
            raise self._error
        return None

    def _should_read_ahead(self) -> bool:
        return self._is_idle and not self._has_ended and self._received - self._delivered < READ_AHEAD_BYTES


class Body(_Buffer):
    def __init__(self, exchange: Exchange, response: Any) -> None:
        super().__init__(exchange, response)
        self._source = response.iter_bytes() if self._is_decoded else iter(response.stream)
        self._reading = threading.Lock()
        self._is_ahead = False
        self._hub = green.current_hub()

    def peek(self) -> None:
        while self._peeks and len(self.start) < PEEK_BYTES:
            if (chunk := next(self._source, None)) is None:
                break
            self.start += chunk

    def begin(self) -> None:
        super().begin()
        loop().post(loop().call_later, IDLE_S, _call_if_alive, weakref.WeakMethod(self._check_idle))

    def read(self) -> bytes | None:
        self._is_idle = False
        while not self._chunks:
            self._receive(is_for_caller=True)
            if self._has_ended:
                break
        return self._pop()

    def _receive(self, is_for_caller: bool) -> None:
        with self._reading:
            if self._has_ended or (is_for_caller and self._chunks):
                return
            try:
                if (chunk := next(self._source, None)) is None:
                    self._queue(self._exchange.held_back())
                    self._end(is_complete=True)
                elif not self._has_ended:
                    self._add(chunk)
            except Exception as error:
                self._fail(error)
                self._end(is_complete=False)
        if self._has_ended:
            self.close()

    def _check_idle(self) -> None:
        if self._has_ended:
            return
        if self._should_read_ahead() and not (self._is_ahead or self._reading.locked()):
            self._is_ahead = True
            self._start(self._read_ahead, "fermata-read-ahead")
        self._is_idle = True
        loop().call_later(IDLE_S, _call_if_alive, weakref.WeakMethod(self._check_idle))

    def _read_ahead(self) -> None:
        while self._should_read_ahead():
            self._receive(is_for_caller=False)
        self._is_ahead = False

    def _end(self, is_complete: bool) -> None:
        self._has_ended = True
        self._exchange.settle(is_complete)

    def close(self) -> None:
        try:
            self._end(is_complete=False)
            # A thread that is reading closes the response when it returns.
            if self._reading.acquire(blocking=False):
                try:
                    self._response.close()
                finally:
                    self._reading.release()
        finally:
            self._exchange.lease.release()

    def drop(self) -> None:
        """A finalizer may run on any thread and hold any lock, so it must not close the connection itself."""
        if not self._has_ended and not self._exchange.lease.is_inherited():
            loop().post(self._start, self.close, "fermata-close")

    def _start(self, function: green.Function, name: str) -> None:
        # A monkey-patched socket can be used only in the thread that opened it.
        if self._hub:
            self._hub.spawn(function)
        else:
            green.start_thread(function, name)


def _call_if_alive(method: weakref.WeakMethod[Any]) -> None:
    if function := method():
        function()


class AsyncBody(_Buffer):
    def __init__(self, exchange: Exchange, response: Any) -> None:
        super().__init__(exchange, response)
        self._source = response.aiter_bytes() if self._is_decoded else aiter(response.stream)
        self._reading = asyncio.Lock()
        self._loop = asyncio.get_running_loop()
        self._task: asyncio.Task[None] | None = None

    async def peek(self) -> None:
        while self._peeks and len(self.start) < PEEK_BYTES:
            if (chunk := await anext(self._source, None)) is None:
                break
            self.start += chunk

    def begin(self) -> None:
        super().begin()
        self._task = self._loop.create_task(self._read_ahead())

    async def read(self) -> bytes | None:
        self._is_idle = False
        while not self._chunks:
            await self._receive(is_for_caller=True)
            if self._has_ended:
                break
        return self._pop()

    async def _receive(self, is_for_caller: bool) -> None:
        async with self._reading:
            if self._has_ended or (is_for_caller and self._chunks):
                return
            try:
                if (chunk := await anext(self._source, None)) is not None:
                    return self._add(chunk)
                self._queue(self._exchange.held_back())
                self._exchange.settle(is_complete=True)
            except Exception as error:
                self._fail(error)
            await self.close()

    async def _read_ahead(self) -> None:
        try:
            while not self._has_ended:
                await asyncio.sleep(IDLE_S)
                while self._should_read_ahead():
                    await self._receive(is_for_caller=False)
                self._is_idle = True
        finally:
            # The caller's event loop is ending, and its connections with it.
            if not self._has_ended:
                self._exchange.settle(is_complete=False)
                self._exchange.lease.start_release()

    async def close(self) -> None:
        self._has_ended = True
        try:
            self._exchange.settle(is_complete=False)
            if self._task and self._task is not asyncio.current_task():
                self._task.cancel()
            await self._response.aclose()
        finally:
            await self._exchange.lease.arelease()

    def drop(self) -> None:
        if not self._has_ended and not self._exchange.lease.is_inherited():
            # If the loop is closed, it has cancelled the reading ahead, which released the permit.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._close_soon)

    def _close_soon(self) -> None:
        task = self._loop.create_task(self.close())
        _closing.add(task)
        task.add_done_callback(_closing.discard)


_closing: set[asyncio.Task[None]] = set()


class Stream:
    """The caller's handle. Nothing else refers to it, so that dropping it can be noticed."""

    def __init__(self, body: Body) -> None:
        self._body = body
        weakref.finalize(self, body.drop).atexit = False

    def __iter__(self) -> Iterator[bytes]:
        try:
            while (chunk := self._body.read()) is not None:
                yield chunk
        finally:
            self.close()

    def close(self) -> None:
        self._body.close()


class AsyncStream:
    def __init__(self, body: AsyncBody) -> None:
        self._body = body
        weakref.finalize(self, body.drop).atexit = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            while (chunk := await self._body.read()) is not None:
                yield chunk
        finally:
            await self.aclose()

    async def aclose(self) -> None:
        await self._body.close()
