"""The Python caller of scripts/bench/everyday. Usage: caller.py SYSTEM WORKLOAD URL

Each line of its input is a JSON object with the jobs' `params`, and either `seconds` or `calls`. It makes one
call at a time for that long, and prints the calls, the time and its CPU time as JSON.
"""

import asyncio
import json
import math
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any

# No run reaches these limits.
SLOTS = 1000
TAKES_PER_HOUR = 1_000_000_000
QUOTA = {"max": SLOTS, "rate": f"{TAKES_PER_HOUR}/1h"}
# A sorted set of holders with leases, as in redis-semaphore.
ACQUIRE = f"""
redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[2] - 30)
if redis.call('zcard', KEYS[1]) >= {SLOTS} then return 0 end
return redis.call('zadd', KEYS[1], ARGV[2], ARGV[1])
"""


def turns() -> Iterator[Any]:
    """Yields the params once for each call."""
    for line in sys.stdin:
        turn = json.loads(line)
        seconds_max, calls_max = turn.get("seconds", math.inf), turn.get("calls", math.inf)
        calls, began, cpu_began = 0, time.perf_counter(), time.process_time()
        while (seconds := time.perf_counter() - began) < seconds_max and calls < calls_max:
            yield turn["params"]
            calls += 1
        cpu_seconds = time.process_time() - cpu_began
        print(json.dumps({"calls": calls, "seconds": seconds, "cpu_seconds": cpu_seconds}), flush=True)


def fermata(url: str) -> Any:
    from fermata_client import Fermata

    return Fermata(url)


def submit(url: str) -> None:
    client = fermata(url)
    for params in turns():
        client.submit("drain", params=params)


def wait(url: str) -> None:
    client = fermata(url)
    for params in turns():
        assert client.submit("drain", params=params).wait().result == "succeeded"


def chain(url: str) -> None:
    client = fermata(url)
    for params in turns():
        assert client.submit("chain", params=params).wait().result == "succeeded"


def fan_out(url: str) -> None:
    client = fermata(url)
    for params in turns():
        assert client.submit("fan-out", params=params).wait().succeeded


def take(url: str) -> None:
    quota = fermata(url).quota("bench", **QUOTA)
    for _ in turns():
        assert quota.try_take()


async def async_take(url: str) -> None:
    from fermata_client import AsyncFermata

    quota = AsyncFermata(url).quota("bench", **QUOTA)
    for _ in turns():
        assert await quota.try_take()


def permit(url: str) -> None:
    quota = fermata(url).quota("bench", **QUOTA)
    for _ in turns():
        with quota.permit():
            pass


def peer_submit(_url: str) -> None:
    import drain_workers

    for params in turns():
        drain_workers.submit(params)


def celery_wait(_url: str) -> None:
    from drain_workers import awaited_task

    for params in turns():
        awaited_task.delay(params).get()


def celery_chain(_url: str) -> None:
    import celery
    from drain_workers import awaited_task, task

    for params in turns():
        celery.chain(*(task.si(params) for _ in range(params["steps"] - 1)), awaited_task.si(params))().get()


def celery_chord(_url: str) -> None:
    import celery
    from drain_workers import awaited_task, summary_task

    for params in turns():
        children = [awaited_task.si(None) for _ in range(params["children"])]
        # By default, `get` checks every child for an error whenever one ends, which takes quadratic time.
        result = celery.chord(children)(summary_task.s())
        assert result.get(follow_parents=False) == params["children"]


def limits_hit(url: str) -> None:
    from limits import RateLimitItemPerHour, storage, strategies

    limiter = strategies.FixedWindowRateLimiter(storage.RedisStorage(url))
    item = RateLimitItemPerHour(TAKES_PER_HOUR)
    for _ in turns():
        assert limiter.hit(item, "bench")


def redis_semaphore(url: str) -> None:
    from redis import Redis

    redis = Redis.from_url(url, single_connection_client=True)
    acquire = redis.register_script(ACQUIRE)
    for _ in turns():
        holder = uuid.uuid4().hex
        assert acquire(["bench"], [holder, time.time()])
        redis.zrem("bench", holder)


WORKLOADS: dict[str, dict[str, Callable[[str], None]]] = {
    "python": {
        "submit": submit,
        "wait": wait,
        "chain": chain,
        "fan-out": fan_out,
        "take": take,
        "async-take": lambda url: asyncio.run(async_take(url)),
        "permit": permit,
    },
    "celery": {"submit": peer_submit, "wait": celery_wait, "chain": celery_chain, "fan-out": celery_chord},
    "dramatiq": {"submit": peer_submit},
    "limits": {"take": limits_hit},
    "sorted-set": {"permit": redis_semaphore},
}

if __name__ == "__main__":
    WORKLOADS[sys.argv[1]][sys.argv[2]](sys.argv[3])
