"""A long wait logs its cause, but rarely."""

import asyncio

import httpx2
import pytest
from conftest import until

from fermata_client import AsyncFermata
from fermata_client._cluster import line, long_waits

SLOT = {"gate": "slot", "open": False}


class Clock:
    def __init__(self):
        self.time, self.reads = 0, 0

    def __call__(self):
        self.reads += 1
        return self.time

    async def move_to(self, time):
        """Returns after several checks at that time."""
        self.time, reads = time, self.reads
        await until(lambda: self.reads > reads + 20)


@pytest.fixture
def clock(node, monkeypatch):
    node.is_full, clock = True, Clock()
    monkeypatch.setattr(long_waits, "now", clock)
    monkeypatch.setattr(long_waits, "CHECK_INTERVAL_S", 0.005)
    return clock


def explain(node, status, body):
    node.intercept = lambda request, _: (
        request.url.path.endswith("why") and httpx2.Response(status, json=body)
    )


@pytest.mark.parametrize("operation", ["acquire", "take"])
def test_many_waits_log_after_30_s_and_then_once_a_minute(node, clock, caplog, monkeypatch, operation):
    async def main():
        async with AsyncFermata() as fermata:
            calls = [asyncio.create_task(getattr(fermata.quota("q"), operation)()) for _ in range(5)]
            await until(lambda: any(len(watch["ids"]) == 2 for watch in list(node.watches.values())))
            for time, count in [(29, 0), (30, 1), (89, 1), (90, 2)]:
                await clock.move_to(time)
                await until(lambda count=count: len(caplog.messages) >= count)
                assert len(caplog.messages) == len(node.bodies("why")) == count
        await asyncio.gather(*calls, return_exceptions=True)

    monkeypatch.setattr(line, "FURTHER_WAITERS_MAX", 1)
    explain(node, 200, {"state": "queued", "gates": [SLOT], "summary": "all 3 slots are in use"})
    asyncio.run(main())
    assert caplog.messages[0] == (
        'still waiting for quota "q" after 30 s (waiting calls: 5, in the cluster\'s queue: 2); '
        f"job {next(iter(node.jobs))}: all 3 slots are in use"
    )


def test_time_in_the_line_counts_and_a_failed_explanation_ends_no_wait(node, clock, caplog, monkeypatch):
    async def main():
        async with AsyncFermata() as fermata:
            first, second = [asyncio.create_task(fermata.quota("q").take()) for _ in range(2)]
            await until(lambda: node.jobs)
            await clock.move_to(29)
            first.cancel()
            await until(lambda: len(node.jobs) == 2 and list(node.jobs)[1] in str(node.watches))
            await clock.move_to(30)
            await until(lambda: "after 30 s" in caplog.text and "forbidden" in caplog.text)
            node.start(list(node.jobs.values())[1])
            await second

    monkeypatch.setattr(line, "FURTHER_WAITERS_MAX", 0)
    explain(node, 403, {"code": "forbidden"})
    asyncio.run(main())


@pytest.mark.parametrize("gate", [SLOT, {"gate": "rate", "open": False}], ids=["slot", "rate"])
def test_wait_for_a_slot_counts_the_permits_of_this_process(node, clock, caplog, gate):
    async def main():
        async with AsyncFermata("a.invalid") as fermata, AsyncFermata("a.invalid,b.invalid") as other:
            node.is_full = False
            quotas = [fermata.quota("q"), fermata.quota("q"), other.quota("q"), other.quota("r")]
            permits = [await quota.acquire() for quota in quotas]
            await permits[0].release()
            node.is_full = True
            call = asyncio.create_task(fermata.quota("q").acquire())
            await until(lambda: any(watch["ids"] for watch in list(node.watches.values())))
            await clock.move_to(30)
            await until(lambda: "still waiting" in caplog.text)
        await asyncio.gather(call, return_exceptions=True)

    explain(node, 200, {"state": "queued", "gates": [gate]})
    asyncio.run(main())
    hint = (
        "; this process holds 2 of the quota's permits, so the call may be waiting for its own caller: "
        "finish the open stream or permit first, or raise `max`\n"
    )
    assert (hint in caplog.text) == (gate is SLOT)
    assert "it is now queued" in caplog.text
