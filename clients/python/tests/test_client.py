"""Configuration, node selection, retries and errors."""

import asyncio
import pickle
import time

import httpx2
import pytest
from conftest import wait_for

from fermata_client import ApiError, Fermata, QueueFull, QuotaTimeout, Unavailable
from fermata_client._base.rates import parse_rates
from fermata_client._config import complete_url
from fermata_client._http import sender
from fermata_client._http.connections import ConnectError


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
        ("rate", lambda _: Fermata().define_quota("q", rate="100 a minute")),
        ("rate", lambda _: Fermata().define_quota("q", rate=100)),
        ("max", lambda _: Fermata().define_quota("q", max="5")),
        ("max", lambda _: Fermata().define_quota("q", per_tenant={"max": 1.5})),
        ("per_tenant", lambda _: Fermata().define_quota("q", per_tenant=2)),
        ("tenant", lambda _: Fermata().submit(tenant=42)),
        ("limits", lambda _: Fermata().submit(limits={"type": "job", "amount": 3})),
        (r"limits\[0\].amount", lambda _: Fermata().submit(limits=[{"type": "job", "amount": 1.5}])),
        ("workflow", lambda _: Fermata().submit(workflow="run-1")),
        ("tenant", lambda quota: quota.permit(tenant=42)),
        ("priority", lambda quota: quota.take(priority="high")),
        ("timeout", lambda quota: quota.take(timeout="5")),
        ("timeout", lambda quota: quota.permit(timeout=float("nan"))),
        ("lease", lambda quota: quota.permit(lease=0)),
        ("cost of tokens", lambda quota: quota.take(cost={"tokens": "1"})),
        ("preset", lambda quota: quota.http_client("opnai")),
        ("max_hold", lambda quota: quota.http_client(max_hold=0)),
    ],
)
def test_bad_input_names_its_field(node, quota, message, call):
    with pytest.raises((TypeError, ValueError), match=message):
        call(quota)
    assert node.requests == []


def test_definition_uses_the_rate_syntax_of_the_cli(node):
    rates = ["tokens=90000/1m30s,burst=20", "5/month,time_zone=Europe/Berlin", {"count": 1, "per_seconds": 2}]
    Fermata().define_quota("a/..", max=5, queue=None, rate=rates, per_tenant={"rate": "3/60"})
    ((request, body),) = node.requests
    assert request.url.raw_path == b"/v1/quotas/a%2F%2E%2E/define"
    assert body == {
        "max": 5,
        "rates": [
            {"unit": "tokens", "count": 90000, "per_seconds": 90, "burst": 20, "style": "token_bucket"},
            {"unit": "requests", "count": 5, "period": "month", "time_zone": "Europe/Berlin"},
            {"count": 1, "per_seconds": 2},
        ],
        "per_tenant": {"rates": [{"unit": "requests", "count": 3, "per_seconds": 60}]},
    }


def test_rate_has_the_lengths_and_options_of_the_cli():
    lengths = {1: "s sec second 1 1000ms", 60: "m min minute 59s1000ms", 3600: "h hour", 86400: "d 23h60m"}
    for seconds, names in lengths.items():
        assert {parse_rates(f"1/{name}")[0]["per_seconds"] for name in names.split()} == {seconds}
    assert parse_rates("1/s,burst=2,style=token-bucket")[0]["style"] == "token_bucket"
    invalid = "1/ 1/hr 1/1min 1/1h30 1/1500ms 1_0/s A=1/s 1/day,burst=1 1/s,time_zone=UTC 1/s,burst=1,burst=1"
    for text in [*invalid.split(), "1/s,style=fixed,burst=1"]:
        with pytest.raises(ValueError, match="rate"):
            parse_rates(text)


def test_floats_are_sent_as_integers(node, quota):
    Fermata().define_quota("q", max=2.0)
    quota.take(cost={"a": 10.0, "b": 1.2}, priority=1.0)
    Fermata().submit(id="j", cost={"a": 0.5}, limits=[{"type": "job", "rate": 1e3, "window": None}])
    assert [repr(body) for _, body in node.requests] == [
        "{'max': 2}",
        "{'cost': {'a': 10, 'b': 2}, 'priority': 1}",
        "{'id': 'j', 'cost': {'a': 1}, 'limits': [{'type': 'job', 'rate': 1000}]}",
    ]


@pytest.mark.parametrize(
    ("status", "problem", "kind", "text"),
    [
        (429, {"code": "queue_full"}, QueueFull, "why"),
        (429, {"code": "rate_limited"}, QuotaTimeout, "why"),
        (409, {"code": "final"}, ApiError, "why (409 final)"),
        (
            401,
            {"code": "invalid_request", "reason": "unauthenticated"},
            ApiError,
            "why (401 unauthenticated)",
        ),
        (403, {"code": "invalid_request"}, ApiError, "why (403 invalid_request)"),
    ],
)
def test_take_reports_the_problem_of_the_server(node, quota, status, problem, kind, text):
    node.intercept = lambda *_: httpx2.Response(status, json={"detail": "why", **problem})
    with pytest.raises(kind) as caught:
        quota.take()
    assert (type(caught.value), str(caught.value)) == (kind, text)


def test_known_outage_fails_open_at_once_until_a_probe_succeeds(node, monkeypatch):
    monkeypatch.setattr(sender, "PROBE_S", 0.01)
    node.intercept = lambda *_: httpx2.Response(503, json={"code": "no_leader"})
    with Fermata(fail_open=True, unavailable_timeout=0.05) as fermata:
        quota = fermata.quota("q")
        # Unlike `take`, it leaves no withdrawal to be sent later.
        quota.try_take()
        node.requests.clear()
        quota.take()
        quota.charge()
        with quota.permit() as permit:
            assert quota.try_take() and permit.fencing_token is None
        assert all(request.content == sender.PROBE_BODY for request, _ in node.requests)
        node.intercept = lambda *_: None
        wait_for(lambda: quota.try_take() and node.bodies("take"))


def test_hint_is_probed_with_tls_and_dropped_if_unreachable(node):
    def intercept(request, _):
        if request.url.host == "leader.invalid":
            raise ConnectError("refused")
        return httpx2.Response(200, json={}, headers={"fermata-leader": "http://leader.invalid"})

    node.intercept = intercept
    quota = Fermata("https://seed.invalid").quota("q")
    for _ in range(3):
        quota.get()
    assert [request.url.host[0] for request, _ in node.requests] == ["s", "l", "s", "s"]
    assert {request.url.scheme for request, _ in node.requests} == {"https"}


def test_rotated_key_file_is_read_again(node, tmp_path):
    file = tmp_path / "key"
    file.write_text("old\n")
    quota = Fermata(api_key_file=file).quota("q")
    rejection = httpx2.Response(401, json={"code": "invalid_request"})
    node.intercept_batch = lambda request, _: request.headers["authorization"] == "Bearer old" and rejection
    with pytest.raises(ApiError):
        quota.take()
    file.write_text("new\n")
    quota.take()


def test_other_cluster_is_not_adopted_while_ours_responds(node):
    def intercept(request, _):
        assert request.headers.get("fermata-cluster", "ours") == "ours"
        status, cluster = (200, "ours") if len(node.requests) % 2 else (421, "other")
        return httpx2.Response(status, json={}, headers={"fermata-cluster": cluster})

    node.intercept = intercept
    quota, began = Fermata(unavailable_timeout=1).quota("q"), time.monotonic()
    while time.monotonic() < began + 0.7:
        quota.get()


def test_unknown_submission_keeps_and_reports_its_id(node):
    node.intercept_batch = lambda *_: httpx2.Response(502, text="Bad Gateway")
    with pytest.raises(Unavailable) as caught:
        Fermata(unavailable_timeout=0.2).submit("sync", delay=0.5)
    assert len(node.batches) > 1
    body = {"id": caught.value.job_id, "event": "sync", "delay_s": 1}
    assert all(batch == [{"path": "/v1/jobs", "body": body}] for batch in node.batches)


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


@pytest.mark.parametrize(
    ("status", "code", "has_hint"),
    [
        (400, "unknown_field", True),
        (404, "not_found", True),
        (405, "method_not_allowed", True),
        (404, "unknown_pool", False),
        (409, "membership_conflict", False),
    ],
)
def test_request_that_a_node_does_not_know_fails_with_the_upgrade_order(node, quota, status, code, has_hint):
    with quota.permit():
        node.intercept = lambda *_: httpx2.Response(status, json={"code": code, "detail": "the cause"})
        with pytest.raises(ApiError, match=r"^the cause") as raised:
            quota.acquire()
        assert len(node.bodies("jobs")) == 2
        node.intercept = lambda *_: None
    assert str(raised.value).endswith("upgrade nodes before clients") == has_hint
