"""A caller of scripts/bench/lone. Usage: caller.py WORKLOAD PORT

For each line that it reads, it makes one call at a time for a second. It then prints the calls a second and
its CPU time for each, in microseconds.
"""

import asyncio
import http.client
import json
import sys
import time
import uuid
from collections.abc import Callable, Iterator

from fermata_client import AsyncFermata, Fermata

# A sorted set of holders with leases, as in redis-semaphore.
ACQUIRE = """
redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[2] - 30)
if redis.call('zcard', KEYS[1]) >= 1000 then return 0 end
return redis.call('zadd', KEYS[1], ARGV[2], ARGV[1])
"""


def turns() -> Iterator[None]:
    """Yields once for each call."""
    while sys.stdin.readline():
        calls, began, cpu_began = 0, time.perf_counter(), time.process_time()
        while (elapsed := time.perf_counter() - began) < 1:
            yield
            calls += 1
        print(json.dumps([calls / elapsed, (time.process_time() - cpu_began) * 1e6 / calls]), flush=True)


def take(port: int) -> None:
    quota = Fermata(f"127.0.0.1:{port}").quota("bench")
    for _ in turns():
        assert quota.try_take()


async def async_take(port: int) -> None:
    quota = AsyncFermata(f"127.0.0.1:{port}").quota("bench")
    for _ in turns():
        assert await quota.try_take()


def permit(port: int) -> None:
    quota = Fermata(f"127.0.0.1:{port}").quota("bench")
    for _ in turns():
        with quota.permit():
            pass


def plain_http(port: int) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    for _ in turns():
        headers = {"content-type": "application/json", "idempotency-key": uuid.uuid4().hex}
        connection.request("POST", "/v1/quotas/bench/take", b"{}", headers)
        assert json.load(connection.getresponse())["quota"]


def redis_semaphore(port: int) -> None:
    from redis import Redis

    redis = Redis("127.0.0.1", port, single_connection_client=True)
    acquire = redis.register_script(ACQUIRE)
    for _ in turns():
        holder = uuid.uuid4().hex
        assert acquire(["bench"], [holder, time.time()])
        redis.zrem("bench", holder)


WORKLOADS: dict[str, Callable[[int], None]] = {
    "take": take,
    "async-take": lambda port: asyncio.run(async_take(port)),
    "permit": permit,
    "http": plain_http,
    "redis": redis_semaphore,
}

if __name__ == "__main__":
    WORKLOADS[sys.argv[1]](int(sys.argv[2]))
