"""Refusals and limit headers, against real nodes. `scripts/bench/refusals` measures the shares."""

import threading
import time

import pytest

from harness.nginx import limited_nginx
from harness.scenario import Case, Each
from harness.server import Server
from harness.wait import wait_for

EMPTY_BUCKET = {"x-ratelimit-remaining-requests": "0", "x-ratelimit-reset-requests": "6s"}


def define(case, per_minute=None, **fields):
    name, rates = case.name(), [{"count": per_minute, "per_seconds": 60}] if per_minute else []
    case.cluster.api("PUT", f"/v1/quotas/{name}", {"rates": rates, **fields})
    return name


def serve(case, respond):
    """Returns the URL and the times of its requests. `respond` gets those times."""
    times, lock = [], threading.Lock()

    def handle(exchange):
        with lock:
            times.append(time.monotonic())
            response = respond(times)
        exchange.respond(*response)

    server = Server(handle)
    case.cleanup.callback(server.close)
    return server.url, times


@pytest.mark.parametrize(("status", "method"), [(429, "POST"), (503, "GET"), (503, "POST")])
def test_published_rate_of_nginx_works(each: Each, status, method):
    @each
    def _(case: Case):
        quota, nginx = define(case, 300), case.cleanup.enter_context(limited_nginx(300, status))
        got = case.driver().call(
            "requests", quota=quota, url=nginx.url, method=method, callers=20, calls=3
        )
        wait_for(lambda: nginx.statuses().count(200) == got["200"], "the log")
        sent = nginx.statuses()
        assert status in sent and sent[-20:] == [200] * 20
        assert case.cluster.usage(quota)["rates"][0]["vendor"]["count"] >= 255
        if (status, method) == (503, "POST"):
            assert len(sent) == 60
        else:
            assert got == {"200": 60}


@pytest.mark.parametrize(("seconds", "headers"), [(10, {}), (6, EMPTY_BUCKET)])
def test_backoff_grows_until_the_vendor_is_back(each: Each, seconds, headers):
    @each
    def _(case: Case):
        url, times = serve(
            case, lambda at: (429, {}, headers) if at[-1] - at[0] < seconds else (200, {})
        )
        request = {"quota": define(case, 600), "url": url, "preset": "openai"}
        assert case.driver().call("requests", **request, callers=5) == {"200": 5}
        assert len(times) <= 5 * 6


def test_long_delay_of_two_calls_pauses_the_account(each: Each):
    @each
    def _(case: Case):
        url, times = serve(case, lambda _: (429, {}, {"retry-after": "7200"}))
        request = {"quota": define(case, 600), "url": url}
        for has_paused in (False, True):
            driver = case.driver()
            assert driver.call("requests", **request) == {"429": 1}
            assert ("backoff_until" in case.cluster.usage(request["quota"])) == has_paused
        assert driver.call("requests", **request, callers=28) == {"429": 28}
        assert len(times) == 2


def test_call_that_is_always_refused_slows_no_other(each: Each):
    @each
    def _(case: Case):
        quota = define(case, 600, follow_vendor=True)
        url, times = serve(case, lambda _: (429, {}))
        driver = case.driver()
        driver.send("requests", quota=quota, url=url)
        wait_for(lambda: len(times) > 4, "five attempts")
        state = case.cluster.usage(quota)
        assert not {"slowed_until", "backoff_until", "recent_failures"} & state.keys()


def test_headers_slow_only_their_child_by_their_own_window(each: Each):
    @each
    def _(case: Case):
        budget = [{"count": 10**6, "period": "month"}]
        parent, driver = define(case, rates=budget, follow_vendor=True), case.driver()
        for preset, limit, reset, per_minute in [
            ("default", 50, 1, 3000),
            ("default", 100, 10, 600),
            ("github", 3600, 900, 60),
        ]:
            parts = {"limit": limit, "remaining": limit // 2, "reset": reset}
            headers = {f"x-ratelimit-{part}": str(value) for part, value in parts.items()}
            url, _ = serve(case, lambda _, headers=headers: (200, {}, headers))
            child = define(case, 6000, parents=[parent])

            def reported(child=child, url=url, preset=preset):
                driver.call("requests", quota=child, url=url, preset=preset)
                return case.cluster.usage(child)["rates"][0].get("vendor")

            assert "slowed_until" not in case.cluster.usage(child)
            assert wait_for(reported, "the vendor's limit")["limit"] == per_minute
        assert "slowed_until" not in case.cluster.usage(parent)
