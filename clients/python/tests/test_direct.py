"""Lone calls, which go from the caller's thread over a real socket."""

import asyncio
import http.server
import itertools
import json
import signal
import socket
import threading

import httpx2
import pytest
from conftest import SOCKET_CONNECT, SOCKET_EXCHANGE, wait_for

from fermata_client import ApiError, AsyncFermata, Fermata, Unavailable
from fermata_client._base.runtime import loop
from fermata_client._cluster import renewals
from fermata_client._http import direct as _direct
from fermata_client._http.connections import Connections
from fermata_client._http.direct import Direct, Exchange
from fermata_client._quotas import direct_lease


@pytest.fixture
def server(node, monkeypatch):
    """Serves the in-memory node. `direct` has the paths that were sent directly."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_POST(self):
            content = self.rfile.read(int(self.headers["content-length"]))
            prefer = {"prefer": self.headers.get("prefer", "")}
            request = httpx2.Request("POST", f"http://node{self.path}", headers=prefer, content=content)
            try:
                response = asyncio.run(node.handle(request))
            except ConnectionError:
                self.close_connection = True
                return
            self.send_response(response.status_code)
            for name, value in (dict(response.headers) | server.headers).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.content)

        def log_message(self, *_):
            pass

    def send(exchange, body, preferences, send=Exchange.send):
        server.direct.append(json.loads(body)["requests"][0]["path"].rpartition("/")[2])
        send(exchange, body, preferences)

    monkeypatch.setattr(Connections, "exchange", SOCKET_EXCHANGE)
    monkeypatch.setattr(Direct, "_connect", SOCKET_CONNECT)
    monkeypatch.setattr(Exchange, "send", send)
    # No test depends on the machine's speed.
    monkeypatch.setattr(_direct, "HANDOVER_S", 20)
    monkeypatch.setattr(direct_lease, "FRESH_S", 20)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.direct = f"http://127.0.0.1:{server.server_port}", []
        server.headers = {"fermata-members": ""}
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def quota(server, node):
    with Fermata(server.url) as fermata:
        quota = fermata.quota("q")
        wait_for(lambda: quota.try_take() and server.direct)
        server.direct.clear()
        node.requests.clear()
        yield quota


def fail_once(node, failure):
    def fail(*_):
        node.intercept = lambda *_: None
        if isinstance(failure, Exception):
            raise failure
        return failure

    node.intercept = fail


def keys(node):
    return [request.headers["idempotency-key"] for request, _ in node.requests]


def test_lone_calls_need_no_other_thread(quota, server, node, monkeypatch):
    monkeypatch.setattr(renewals, "ADOPT_AFTER_S", 20)
    monkeypatch.setattr(quota._cluster, "run", None)
    quota.take()
    quota.charge({"tokens": 2})
    with quota.permit() as permit:
        permit.settle(tokens=3)
        wait_for(lambda: not loop().has_posts())
    node.is_full = True
    assert quota.try_take().retry_after == 1.5
    assert server.direct == ["take?timeout_s=3600", "charge", "jobs", "completed", "take"]
    assert node.bodies("completed") == [{"attempt": 1, "code": 0, "cost": {"tokens": 3}, "lenient": True}]
    assert permit.lost and not quota._cluster.releases
    monkeypatch.undo()


def test_late_response_is_awaited_without_a_repeat(quota, server, node, monkeypatch):
    def slow(*_):
        wait_for(lambda: quota._cluster._operations)

    monkeypatch.setattr(_direct, "HANDOVER_S", 0.001)
    node.intercept = slow
    assert quota.try_take()
    assert (server.direct, len(keys(node))) == (["take"], 1)


@pytest.mark.parametrize("failure", [ConnectionError(), httpx2.Response(503, json={"code": "no_leader"})])
def test_failure_is_retried_with_the_same_key(failure, quota, server, node):
    fail_once(node, failure)
    assert quota.try_take()
    first, second = keys(node)
    assert (server.direct, first) == (["take"], second)


def test_rejection_is_raised_without_a_repeat(quota, node):
    node.intercept = lambda *_: httpx2.Response(404, json={"code": "unknown_pool"})
    with pytest.raises(ApiError, match="unknown_pool"):
        quota.try_take()
    assert len(keys(node)) == 1


def test_follower_gets_no_direct_calls(quota, server, node):
    server.headers["fermata-leader"] = "http://127.0.0.1:0"
    assert all(quota.try_take() for _ in range(3))
    assert (server.direct, len(keys(node))) == (["take"], 3)


def test_queued_permit_waits_without_a_second_submission(quota, server, node):
    def start_once_watched(request, _):
        if "watches" in request.url.path and (job := next(iter(node.jobs.values())))["state"] == "queued":
            node.start(job)

    node.is_full, node.intercept = True, start_once_watched
    with quota.permit() as permit:
        assert permit.fencing_token
    assert (server.direct[0], len(node.bodies("jobs"))) == ("jobs", 1)


def test_permit_is_renewed_while_its_thread_blocks_and_released_at_exit(quota, server, node):
    permit = quota.acquire(lease=1)
    wait_for(lambda: node.bodies("heartbeat"))
    quota._cluster.close_at_exit()
    assert (server.direct, node.running(), permit.lost) == (["jobs"], 0, True)


@pytest.mark.parametrize("call", ["take", "acquire"])
def test_interrupted_call_is_withdrawn(call, quota, node):
    def interrupt(*_):
        node.intercept = lambda *_: None
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    node.is_full, node.intercept = True, interrupt
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            getattr(quota, call)()
    finally:
        signal.signal(signal.SIGINT, handler)
    wait_for(lambda: node.count("aborted") == 1)


def test_concurrent_takes_stay_with_the_loop(server):
    async def main():
        async with AsyncFermata(server.url) as fermata:
            quota = fermata.quota("q")
            while not server.direct:
                await quota.try_take()
            return await asyncio.gather(*(quota.try_take() for _ in range(20)))

    assert all(asyncio.run(asyncio.wait_for(main(), 20)))
    assert server.direct == ["take", "take"]


@pytest.fixture(params=[Fermata, AsyncFermata])
def fermata(request, server, node):
    """A client with a direct connection."""
    fermata = request.param(server.url, unavailable_timeout=5)
    wait_for(lambda: submit(fermata) and server.direct)
    server.direct.clear()
    node.requests.clear()
    yield fermata
    finish(fermata.close())


def finish(result):
    return asyncio.run(result) if asyncio.iscoroutine(result) else result


def submit(fermata, **options):
    return finish(fermata.submit("e", **options))


def test_lone_submission_has_its_context_and_preferences(fermata, server, node):
    with fermata.context(tenant="acme", priority=3):
        generated = submit(fermata, delay=1.5)
    assert submit(fermata, id="chosen").id == "chosen"
    assert server.direct == ["jobs", "jobs"]
    expected = {"id": generated.id, "event": "e", "tenant": "acme", "priority": 3, "delay_s": 2}
    assert node.bodies("jobs")[0] == expected
    preferences = [request.headers["prefer"] for request, _ in node.requests]
    assert preferences == ["return=minimal, generated-ids", "return=minimal"]


@pytest.mark.parametrize("failure", [ConnectionError(), httpx2.Response(503, json={"code": "no_leader"})])
def test_failed_submission_is_repeated_with_its_id(failure, fermata, server, node):
    fail_once(node, failure)
    job = submit(fermata)
    assert (server.direct, node.bodies("jobs")) == (["jobs"], [{"id": job.id, "event": "e"}] * 2)


def test_submission_logs_its_warnings_and_raises_its_errors(fermata, server, node, caplog):
    node.intercept = lambda _, body: httpx2.Response(200, json=body | {"warnings": ["other params"]})
    assert submit(fermata).warnings == ["other params"] and caplog.text.count("other params") == 1
    node.intercept = lambda *_: httpx2.Response(404, json={"code": "unknown_event"})
    with pytest.raises(ApiError, match="unknown_event"):
        submit(fermata)
    with pytest.raises(TypeError, match="x: "):
        submit(fermata, params={"x": float("nan")})
    assert (len(server.direct), len(node.requests)) == (2, 2)
    fermata._cluster.config.unavailable_timeout = 0.05
    node.intercept = lambda *_: httpx2.Response(503, json={"code": "no_leader"})
    with pytest.raises(Unavailable) as caught:
        submit(fermata)
    assert caught.value.job_id == node.bodies("jobs")[2]["id"]


@pytest.mark.parametrize("handover_s", [20, 0], ids=["by_caller", "by_loop"])
def test_params_beyond_the_sockets_buffer_are_sent_once(handover_s, fermata, server, node, monkeypatch):
    def send_some(connection, data, send=socket.socket.send):
        if connection is not direct:
            return send(connection, data)
        if next(is_full):
            raise BlockingIOError
        return send(connection, data[:5000])

    direct, params = fermata._cluster.sender.direct._idle[0].socket, {"text": "x" * 50_000}
    is_full = itertools.chain([False, True], itertools.cycle([handover_s == 0, False]))
    monkeypatch.setattr(socket.socket, "send", send_some)
    monkeypatch.setattr(_direct, "HANDOVER_S", handover_s)
    submit(fermata, params=params)
    assert (server.direct, [body["params"] for body in node.bodies("jobs")]) == (["jobs"], [params])


def test_submission_too_large_for_a_batch_has_its_own_request(fermata, server, node):
    submit(fermata, params={"text": "x" * 70_000})
    assert (server.direct, len(node.bodies("jobs"))) == ([], 1)
