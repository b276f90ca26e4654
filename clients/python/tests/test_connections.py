"""HTTP over real sockets."""

import asyncio
import contextlib
import gc
import socket
import threading
import warnings

import pytest
from conftest import SOCKET_EXCHANGE

from fermata_client import Fermata, Unavailable
from fermata_client._base.runtime import loop
from fermata_client._base.trust import Trust
from fermata_client._http.connections import Connections
from fermata_client._http.wire import Request

OK = b'HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{"a":1}'
CLOSE = b""


@pytest.fixture
def node(monkeypatch):
    """Replaces the in-memory node."""
    monkeypatch.setattr(Connections, "exchange", SOCKET_EXCHANGE)


@contextlib.contextmanager
def serve(*connections):
    """Yields a quota and the requests. Each connection lists its responses, and is then closed."""

    def run():
        for responses in connections:
            with listener.accept()[0] as connection:
                for response in responses:
                    requests.append(connection.recv(65536))
                    connection.sendall(response)

    requests = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=run, daemon=True).start()
        with Fermata(f"localhost:{listener.getsockname()[1]}/prefix") as fermata:
            yield fermata.quota("q"), requests


def test_connection_is_reused_until_the_node_closes_it():
    chunked = b'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\n{"a\r\n4\r\n":1}\r\n0\r\n\r\n'
    hinted = b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK
    until_closed = b'HTTP/1.0 200 OK\r\n\r\n{"a":1}'
    with serve([OK, chunked, hinted], [until_closed], [OK]) as (quota, requests):
        assert [quota.get() for _ in range(5)] == [{"a": 1}] * 5
    assert requests[0].startswith(b"GET /prefix/v1/quotas/q HTTP/1.1\r\nhost: localhost:")


@pytest.mark.parametrize("response", [CLOSE, OK[:20], OK[:-2], b"not HTTP\r\n\r\n"])
def test_broken_response_is_retried(response):
    with serve([response], [OK]) as (quota, requests):
        assert (quota.get(), len(requests)) == ({"a": 1}, 2)


def test_refused_connection_leaves_nothing_to_withdraw():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with Fermata(f"127.0.0.1:{closed.getsockname()[1]}", unavailable_timeout=0.05) as fermata:
            with pytest.raises(Unavailable, match="cannot reach"):
                fermata.quota("q").take()
            assert not fermata._cluster._cleanups


@pytest.mark.parametrize("iterations", range(14))
def test_cancelled_connect_leaks_no_socket(iterations):
    async def cancel_connect(url):
        others, connections = asyncio.all_tasks(), Connections(Trust(None))
        exchange = asyncio.ensure_future(connections.exchange(Request("GET", url, "/", {}, b"")))
        for _ in range(iterations):
            await asyncio.sleep(0)
        exchange.cancel()
        await asyncio.wait([exchange])
        await asyncio.wait({exchange} | asyncio.all_tasks() - others)

    with socket.create_server(("127.0.0.1", 0)) as listener, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", ResourceWarning)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        asyncio.run_coroutine_threadsafe(cancel_connect(url), loop()).result()
        gc.collect()
    assert [str(it.message) for it in caught if url.rpartition(":")[2] in str(it.message)] == []
