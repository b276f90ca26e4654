"""The asyncio load generator of scripts/bench/all.

Repeats one call and prints the result as JSON. It leaves its data behind, so use a scratch server.
FERMATA_PYTHON_CLIENT names the directory that contains fermata_client (default: clients/python/src).
"""

import argparse
import asyncio
import json
import os
import sys
import time
import urllib.request
import uuid
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, NamedTuple

# A run's own quota or key.
NAME = f"bench-{uuid.uuid4().hex[:8]}"
# No run reaches this limit.
TAKES_PER_HOUR = 1_000_000_000
# How long after the end a late call of a fixed rate is still sent.
LATE_S_MAX = 1


class Workload(NamedTuple):
    # Returns a true value if the take was granted.
    call: Callable[[], Awaitable[object]]
    # Reads the server's own count of granted takes.
    server_count: Callable[[], Awaitable[int]]


async def fermata_takes(options: argparse.Namespace) -> Workload:
    checkout = Path(__file__).resolve().parents[3] / "clients/python/src"
    sys.path.insert(0, os.environ.get("FERMATA_PYTHON_CLIENT") or str(checkout))
    from fermata_client import AsyncFermata

    rate = f"{TAKES_PER_HOUR}/1h,style=fixed"
    quota = await AsyncFermata(options.url).define_quota(NAME, rate=rate)

    def read_count() -> int:
        with urllib.request.urlopen(f"{options.url.rstrip('/')}/v1/stats") as response:
            return int(json.load(response)["rates"]["acquired"])

    return Workload(quota.try_take, lambda: asyncio.to_thread(read_count))


async def limits_hits(options: argparse.Namespace) -> Workload:
    from limits import RateLimitItemPerHour
    from limits.aio.storage import RedisStorage
    from limits.aio.strategies import FixedWindowRateLimiter

    storage = RedisStorage(
        f"async+{options.url}", implementation=options.implementation, max_connections=options.clients
    )
    limiter = FixedWindowRateLimiter(storage)
    item = RateLimitItemPerHour(TAKES_PER_HOUR)
    return Workload(lambda: limiter.hit(item, NAME), lambda: storage.get(item.key_for(NAME)))


WORKLOADS = {"take": fermata_takes, "hit": limits_hits}


async def run(options: argparse.Namespace) -> dict[str, Any]:
    """The same loop as in ../node/load.js."""
    call, server_count = await WORKLOADS[options.workload](options)
    count_before = await server_count()
    latencies: list[float] = []
    scheduled = measured = succeeded = errors = 0
    first_error: str | None = None
    rate, now = options.rate, time.perf_counter
    began = now()
    since = began + options.warm_up
    until = since + options.seconds

    def fail(error: str) -> None:
        nonlocal errors, first_error
        errors += 1
        first_error = first_error or error

    async def client() -> None:
        nonlocal scheduled, measured, succeeded
        while True:
            start = now()
            if rate > 0:
                due = began + scheduled / rate
                scheduled += 1
                if due >= until:
                    return
                if start > until + LATE_S_MAX:
                    fail("the rate is not sustained")
                    return
                if due > start:
                    await asyncio.sleep(due - start)
                # A timer can fire early.
                start = min(due, now())
            elif start >= until:
                return
            try:
                if not await call():
                    raise RuntimeError("the take was denied")
            except Exception as error:  # noqa: BLE001
                fail(repr(error))
                continue
            end = now()
            succeeded += 1
            if since <= end < until:
                measured += 1
            if start >= since:
                latencies.append(end - start)

    cpu_before = time.process_time()
    await asyncio.gather(*(client() for _ in range(options.clients)))
    cpu = time.process_time() - cpu_before
    latencies.sort()
    return {
        "per_second": measured / options.seconds,
        "p50_ms": latencies[len(latencies) // 2] * 1e3 if latencies else None,
        "p99_ms": latencies[len(latencies) * 99 // 100] * 1e3 if latencies else None,
        "cpu_us_each": cpu * 1e6 / succeeded if succeeded else None,
        "server_count": await server_count() - count_before,
        "succeeded": succeeded,
        "errors": errors,
        "first_error": first_error,
    }


def at_least(minimum: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"got {text}, expected at least {minimum}")
        return int(text)

    return integer


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("workload", choices=WORKLOADS, help="fermata's try_take(), or hit() of limits, from a fixed window")
    add("url", help="http://HOST:PORT for take, redis://HOST:PORT for hit")
    add("--clients", type=at_least(1), default=256, help="calls in flight (default 256)")
    add("--rate", type=at_least(0), default=0, help="calls per second; latency then counts from the schedule")
    add("--warm-up", type=at_least(0), default=1, help="seconds before the measurement (default 1)")
    add("--seconds", type=at_least(1), default=5, help="length of the measurement (default 5)")
    add("--implementation", choices=["coredis", "redispy", "valkey"], default="redispy", help="of limits")
    print(json.dumps(asyncio.run(run(parser.parse_args()))))


if __name__ == "__main__":
    main()
