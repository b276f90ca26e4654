"""A permit that has waited is used only after its confirmation."""

import asyncio

from conftest import until, wait_for


def offer(node):
    """Starts the waiting job, unconfirmed."""
    wait_for(lambda: node.count("queued"))
    (job,) = node.jobs.values()
    job.update(attempt=job["attempt"] + 1, start_index={"index": 1, "ordinal": 0}, state="starting")
    return job


def on_confirmation(node, respond):
    node.intercept = lambda request, body: request.url.path.endswith("/started") and respond(body)


def test_immediate_grant_needs_no_confirmation(node, quota):
    quota.acquire().release()
    (submission,) = node.bodies("jobs")
    assert submission["confirm_immediate"] and "confirm" not in submission and not node.bodies("started")


def test_caller_that_leaves_during_the_confirmation_returns_the_cost(node, async_quota):
    async def main():
        cancelled = []

        async def respond(_):
            next(iter(node.jobs.values()))["state"] = "active"
            while not cancelled:  # noqa: ASYNC110
                await asyncio.sleep(0.005)

        node.is_full = True
        on_confirmation(node, respond)
        waiting = asyncio.create_task(async_quota.acquire(cost={"requests": 5}))
        await asyncio.to_thread(offer, node)
        await until(lambda: node.bodies("started"))
        cancelled.append(waiting.cancel())
        await until(lambda: node.bodies("withdraw"))

    asyncio.run(main())
    assert (node.bodies("started"), node.bodies("completed"), node.running()) == ([{"attempt": 1}], [], 0)
