"""An adapter for `requests` that holds a permit from before a request until its response has ended."""

import io
import json
import ssl
import weakref
from collections.abc import Iterator
from typing import Any

import requests
import urllib3
from requests.adapters import HTTPAdapter

from .._errors import FermataError
from .._quotas.outcome import describe
from .exchange import Exchange, denial
from .limiter import Limiter
from .messages import Request, Response


class Adapter(HTTPAdapter):
    def __init__(self, limiter: Limiter) -> None:
        super().__init__()
        self._limiter = limiter

    def send(self, request: Any, *args: Any, **kwargs: Any) -> requests.Response:
        body = request.body.encode() if isinstance(request.body, str) else request.body or b""
        is_replayable = isinstance(body, bytes)
        view = Request(request.headers, body if is_replayable else b"", request.method, request.url)
        try:
            exchange = Exchange(self._limiter, view, is_replayable, {})
        except FermataError as error:
            return self._denied(request, error)
        try:
            while True:
                try:
                    exchange.acquire()
                except FermataError as error:
                    return self._denied(request, error)
                while True:
                    response = super().send(_outgoing(exchange, request), *args, **kwargs)
                    status, headers = response.status_code, response.headers
                    content = response.content if exchange.peeks(status, headers) else None
                    if not exchange.should_resend(status, content or b""):
                        break
                    response.close()
                if not exchange.should_retry(Response(headers, content or b"", status)):
                    return _relayed(exchange, response, content)
                response.close()
        except BaseException as error:
            exchange.note_no_response(was_sent=not _is_unsent(error))
            exchange.lease.release(describe(type(error)))
            raise

    def _denied(self, request: Any, error: FermataError) -> requests.Response:
        status, headers, body = denial(error, request.headers)
        content, headers = (
            io.BytesIO(json.dumps(body).encode()),
            {**headers, "content-type": "application/json"},
        )
        return self.build_response(
            request, urllib3.HTTPResponse(content, headers, status, preload_content=False)
        )


def _is_unsent(error: BaseException) -> bool:
    reason = getattr(error.args[0], "reason", None) if error.args else None
    # The first includes a refused connection and an unknown host.
    unconnected = (urllib3.exceptions.ConnectTimeoutError, urllib3.exceptions.ProxyError)
    is_untrusted = any(isinstance(it, ssl.SSLCertVerificationError) for it in getattr(reason, "args", ()))
    return isinstance(reason, unconnected) or is_untrusted


def _outgoing(exchange: Exchange, request: Any) -> Any:
    exchange.note_sending()
    if body := exchange.changed_body():
        request = request.copy()
        request.body, request.headers["content-length"] = body, str(len(body))
    return request


def _relayed(exchange: Exchange, response: requests.Response, content: bytes | None) -> requests.Response:
    exchange.begin_body(response.status_code, response.headers)
    response.headers.update(exchange.added_headers)
    if exchange.hides_event():
        response.headers.pop("content-length", None)
    if exchange.status_override:
        response.status_code, response.reason = exchange.status_override, "Too Many Requests"
    if content is None:
        _observe(exchange, response.raw)
        weakref.finalize(response, _drop, exchange).atexit = False
    else:
        exchange.on_chunk(content)
        exchange.settle(is_complete=True)
        exchange.lease.release()
    return response


def _observe(exchange: Exchange, raw: Any) -> None:
    """`requests` reads a body through `stream`. Any end of the body calls `release_conn`."""
    stream, release_conn = raw.stream, raw.release_conn
    is_reading = False

    def end(is_complete: bool) -> None:
        exchange.settle(is_complete)
        exchange.lease.release()

    def observed_stream(*args: Any, **kwargs: Any) -> Iterator[bytes]:
        nonlocal is_reading
        chunks = stream(*args, **kwargs)
        while True:
            # The connection is released before the last chunk arrives here.
            is_reading = True
            try:
                chunk = next(chunks, None)
                visible = exchange.on_chunk(chunk or b"")
            except BaseException as error:
                exchange.on_body_error(error)
                end(is_complete=False)
                raise
            finally:
                is_reading = False
            if chunk is None:
                break
            if visible:
                yield visible
        end(is_complete=True)
        if rest := exchange.held_back():
            yield rest

    def observed_release() -> None:
        release_conn()
        if not is_reading:
            end(is_complete=False)

    raw.stream, raw.release_conn = observed_stream, observed_release


def _drop(exchange: Exchange) -> None:
    exchange.settle(is_complete=False)
    exchange.lease.start_release()
