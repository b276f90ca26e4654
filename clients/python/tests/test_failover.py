"""During a slow batch, the other nodes are asked who leads."""

import asyncio

import httpx2
import pytest

from fermata_client import Fermata
from fermata_client._http import request as _http
from fermata_client._http.nodes import Nodes

A, B, C = URLS = [f"http://127.0.0.1:{port}" for port in (1, 2, 3)]
MEMBERS = ",".join(URLS)


def origin(request):
    return f"http://127.0.0.1:{request.url.port}"


def view(term, leader):
    body = {"is_leader": False, "leader": {"term": term, "url": leader}}
    return httpx2.Response(200, json=body)


@pytest.mark.parametrize("old_views", [0, 1])
def test_batch_moves_to_the_successor_of_a_frozen_leader(node, monkeypatch, old_views):
    def intercept_batch(request, _):
        targets.append(origin(request))
        return len(targets) == 1 and asyncio.sleep(60)

    def intercept(request, _):
        if request.method == "GET":
            assert origin(request) != targets[0]
            is_old = len(node.bodies("leader")) <= old_views
            return view(1, targets[0]) if is_old else view(2, max(set(URLS) - {targets[0]}))

    monkeypatch.setattr(_http, "ASK_AFTER_S", 0.01)
    monkeypatch.setattr(_http, "CHECK_AFTER_S", 60)
    targets = []
    node.intercept, node.intercept_batch = intercept, intercept_batch
    with Fermata(MEMBERS) as fermata:
        assert fermata.quota("q").try_take()
    assert len(targets) == len(set(targets)) == 2
    terms = [request.url.params["after_term"] for request, _ in node.requests if request.url.params]
    assert terms == ["0", "1"][: old_views + 1]


def test_only_slow_batches_cause_questions_and_few(node):
    def intercept_batch(request, _):
        node.intercept = lambda asked, _: asked.method == "GET" and view(1, origin(request))
        return asyncio.sleep(0.7)

    with Fermata(MEMBERS) as fermata:
        assert fermata.quota("q").try_take() and not node.bodies("leader")
        node.intercept_batch = intercept_batch
        assert fermata.quota("q").try_take()
    assert 1 <= len(node.bodies("leader")) <= 3 and len(node.batches) == 2


def test_stale_view_is_no_reason_to_move():
    probed = []
    nodes = Nodes([A], probed.append)
    assert not nodes.follow(A, B, 5, A)
    assert not nodes.follow(A, B, 4, C) and nodes.current == A
    assert nodes.follow(A, B, 6, C) and (nodes.current, probed) == (B, [C])
    nodes.responded(C)
    assert nodes.follow(A, B, 7, C) and nodes.current == C
