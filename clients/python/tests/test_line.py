"""Which waiters go to the cluster, and what happens when its queue is full."""

import asyncio

import httpx2
import pytest
from conftest import paused_client, together, until

from fermata_client import QueueFull, QuotaTimeout
from fermata_client._cluster import line as _line

FULL = httpx2.Response(429, json={"code": "queue_full", "detail": "the queue of quota:q is full"})
TENANT_FULL = httpx2.Response(429, json={"code": "queue_full", "field": "tenant"})


def is_use(request):
    return request.url.path.endswith(("/jobs", "/take"))


def open_quota(node):
    with paused_client():
        node.is_full = False
        for job in node.jobs.values():
            if job["state"] == "queued":
                node.start(job)


def test_further_waiters_are_given_to_the_groups_in_turn(monkeypatch):
    monkeypatch.setattr(_line, "FURTHER_WAITERS_MAX", 1)
    line = _line.Line()
    tickets = {name: line.join(name[0]) for name in ("a1", "a2", "b1", "b2", "a3", "b3", "c1")}
    admitted = []
    for name in ("a1", "b1", "a2", "c1", "b2", "a3", "b3"):
        admitted.append(" ".join(other for other, ticket in tickets.items() if ticket.is_admitted))
        line.leave(tickets.pop(name), is_granted=True)
    assert admitted[:4] == ["a1 a2 b1 c1", "a2 b1 b2 c1", "a2 b2 a3 c1", "b2 a3 b3 c1"]
    assert line.is_empty() and not (line._total or line._absent or line._present)


@pytest.mark.parametrize("method", ["acquire", "take"])
def test_blocked_tenants_do_not_starve_a_newcomer(node, async_quota, monkeypatch, method):
    def intercept(request, body):
        if is_use(request):
            node.is_full = body.get("tenant") != "fresh"
            if node.is_full and body.get("queue_timeout_s") == 0:
                return httpx2.Response(429, json={"code": "rate_limited"})

    async def main():
        use = getattr(async_quota, method)
        blocked = await together(use(tenant=f"t{n}") for n in range(5))
        await until(lambda: node.watches)
        await asyncio.wait_for(asyncio.gather(*(use(tenant="fresh") for _ in range(3))), 20)
        assert node.count("queued") == 3 and not any(task.done() for task in blocked)
        assert sum(is_use(request) for request, _ in node.requests) == 8
        node.intercept = lambda *_: None
        open_quota(node)
        await asyncio.gather(*blocked)

    monkeypatch.setattr(_line, "GROUPS_MAX", 3)
    node.intercept = intercept
    asyncio.run(main())


@pytest.mark.parametrize("tenants", [1, 40])
def test_short_queue_fails_no_call(node, async_quota, monkeypatch, tenants):
    async def main():
        tasks = await together(async_quota.acquire(tenant=f"t{n % tenants}") for n in range(40))
        await until(lambda: node.watches)
        open_quota(node)
        return await asyncio.gather(*tasks)

    monkeypatch.setattr(_line, "RETRY_S", 3600)
    node.is_full = True
    node.intercept = lambda request, _: node.is_full and is_use(request) and len(node.jobs) >= 4 and FULL
    tokens = [permit.fencing_token for permit in asyncio.run(main())]
    assert tokens == sorted(tokens)
    assert len(node.bodies("jobs")) == 40 + 36


def test_line_narrows_to_half_and_widens_with_grants(monkeypatch):
    monkeypatch.setattr(_line, "RETRY_S", 3600)
    line = _line.Line()
    tickets = [line.join("a") for _ in range(100)]
    assert all(line.step_back(ticket, is_tenant_full=False) for ticket in tickets[8:])
    counts = []
    for _ in range(40):
        line.leave(tickets.pop(0), is_granted=True)
        counts.append(sum(ticket.is_admitted for ticket in tickets))
    assert (counts[:5], counts[-1]) == ([7, 6, 5, 4, 4], 9)


def test_full_queue_of_one_tenant_does_not_stall_the_others(node, async_quota):
    async def main():
        tasks = await together(async_quota.take(tenant=tenant) for tenant in "baaaa")
        await until(lambda: node.watches)
        tasks += [asyncio.create_task(async_quota.take(tenant="b")) for _ in range(9)]
        await until(lambda: node.count("queued") == 10)
        node.intercept = lambda *_: None
        open_quota(node)
        await asyncio.gather(*tasks)

    node.is_full, node.intercept = True, lambda _, body: body.get("tenant") == "a" and TENANT_FULL
    asyncio.run(main())


@pytest.mark.parametrize("refusal", [FULL, TENANT_FULL])
def test_refused_tenant_tries_again_while_another_stays_blocked(node, async_quota, monkeypatch, refusal):
    def intercept(_, body):
        if body.get("tenant") == "a":
            return refusal if len(node.bodies("take")) < 4 else httpx2.Response(200, json={})

    async def main():
        blocked = asyncio.create_task(async_quota.take(tenant="b"))
        await until(lambda: node.watches)
        await asyncio.wait_for(async_quota.take(tenant="a"), 20)
        with pytest.raises(QuotaTimeout):
            await async_quota.take(tenant="b2", timeout=0)
        blocked.cancel()

    monkeypatch.setattr(_line, "RETRY_S", 0.01)
    node.is_full, node.intercept = True, intercept
    asyncio.run(main())


@pytest.mark.parametrize("refusal", [FULL, TENANT_FULL])
@pytest.mark.parametrize("tenants", [1, 10])
def test_queue_that_others_fill_is_reported_to_every_waiter(node, async_quota, refusal, tenants):
    async def main():
        takes = (async_quota.take(tenant=f"t{n % tenants}") for n in range(50))
        return await asyncio.gather(*await together(takes), return_exceptions=True)

    node.intercept = lambda *_: refusal
    assert {type(error) for error in asyncio.run(main())} == {QueueFull}
    assert len(node.requests) < 150
