"""Configuration, node selection, retries and errors."""

import asyncio
import pickle
import time

import httpx2
import pytest

from fermata_client import ApiError, Fermata, QueueFull, Unavailable
from fermata_client._config import complete_url


@pytest.mark.parametrize(
    ("given", "has_key", "has_ca", "expected"),
    [
        ("n1", False, False, "http://n1:7400"),
        ("n1:80/a", True, False, "https://n1:80/a"),
        ("[::1]", True, False, "http://[::1]:7400"),
        ("localhost:1", False, True, "https://localhost:1"),
        ("HTTP://n1/", True, True, "http://n1"),
    ],
)
def test_url_is_completed_as_in_the_cli(given, has_key, has_ca, expected):
    assert complete_url(given, has_key, has_ca) == expected


@pytest.mark.parametrize(
    ("message", "call"),
    [
        ("url", lambda _: Fermata("ftp://n1")),
        ("url", lambda _: Fermata("n1,,n2")),
        ("url", lambda _: Fermata("n1:port")),
        ("url", lambda _: Fermata([])),
        ("API key", lambda _: Fermata(api_key="a\nb")),
        ("api_key_file", lambda _: Fermata(api_key_file="missing")),
        ("ca_cert", lambda _: Fermata(ca_cert="missing")),
        ("unavailable_timeout", lambda _: Fermata(unavailable_timeout=0)),
        ("rate", lambda _: Fermata().define_quota("q", rate="100 per minute")),
        ("rate", lambda _: Fermata().define_quota("q", rate="100/minute")),
        ("timeout", lambda quota: quota.permit(timeout=float("nan"))),
        ("lease", lambda quota: quota.permit(lease=0)),
        ("cost of tokens", lambda quota: quota.take(cost={"tokens": 1.5})),
        ("preset", lambda quota: quota.http_client("opnai")),
        ("max_hold", lambda quota: quota.http_client(max_hold=0)),
    ],
)
def test_bad_input_names_its_field(node, quota, message, call):
    with pytest.raises(ValueError, match=message):
        call(quota)
    assert node.requests == []


def test_definition_uses_the_rate_syntax_of_the_cli(node):
    rates = ["tokens=90000/1m30s,burst=20", "5/month,time_zone=Europe/Berlin", {"count": 1, "per_seconds": 2}]
    Fermata().define_quota("a/..", max=5, queue=None, rate=rates, per_tenant={"rate": "3/60"})
    ((request, body),) = node.requests
    assert request.url.raw_path == b"/v1/quotas/a%2F%2E%2E"
    assert body == {
        "max": 5,
        "rates": [
            {"unit": "tokens", "count": 90000, "per_seconds": 90, "burst": 20, "style": "token_bucket"},
            {"unit": "requests", "count": 5, "period": "month", "time_zone": "Europe/Berlin"},
            {"count": 1, "per_seconds": 2},
        ],
        "per_tenant": {"rates": [{"unit": "requests", "count": 3, "per_seconds": 60}]},
    }


def test_hint_is_followed_with_tls_and_dropped_if_unreachable(node):
    def intercept(request, _):
        if request.url.host == "leader.invalid":
            raise httpx2.ConnectError("refused")
        return httpx2.Response(200, json={}, headers={"fermata-leader": "http://leader.invalid"})

    node.intercept = intercept
    quota = Fermata("https://seed.invalid").quota("q")
    for _ in range(3):
        quota.take()
    assert [request.url.host[0] for request, _ in node.requests] == ["s", "l", "s", "s"]
    assert {request.url.scheme for request, _ in node.requests} == {"https"}


def test_rotated_key_file_is_read_again(node, tmp_path):
    file = tmp_path / "key"
    file.write_text("old\n")
    quota = Fermata(api_key_file=file).quota("q")
    rejection = httpx2.Response(401, json={"code": "invalid_request"})
    node.intercept = lambda request, _: request.headers["authorization"] == "Bearer old" and rejection
    with pytest.raises(ApiError):
        quota.take()
    file.write_text("new\n")
    quota.take()


def test_other_cluster_does_not_fail_open(node):
    node.intercept = lambda *_: httpx2.Response(421, json={"code": "wrong_cluster"})
    with pytest.raises(ApiError, match="another cluster"):
        Fermata(fail_open=True, unavailable_timeout=0.05).quota("q").take()


def test_unknown_submission_keeps_and_reports_its_id(node):
    node.intercept = lambda *_: httpx2.Response(502, text="Bad Gateway")
    with pytest.raises(Unavailable) as caught:
        Fermata(unavailable_timeout=0.2).submit("sync", delay=0.5)
    assert len(node.requests) > 1
    assert all(
        body == {"id": caught.value.job_id, "event": "sync", "delay_s": 1} for _, body in node.requests
    )


@pytest.mark.parametrize("error", [QueueFull("full", 2.5), ApiError(400, {"code": "x", "field": "cost"})])
def test_errors_can_be_pickled(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_busy_process_is_not_mistaken_for_a_silent_node(node):
    async def stall():
        # Stalls the client's own loop, as a call that holds the GIL does.
        time.sleep(0.5)  # noqa: ASYNC251
        await asyncio.sleep(0.02)

    node.intercept = lambda request, _: request.method == "POST" and stall()
    assert Fermata(unavailable_timeout=0.3).quota("q").try_take()
    assert len(node.bodies("take")) == 1
