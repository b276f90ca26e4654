"""An application with tasks, which `suite.py` tests as its developer would."""

from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal

from fermata_client import Fermata

fermata = Fermata()
crm = fermata.quota("crm", rate=["1/1h", "5/month"])
mail = fermata.quota("mail", per_tenant={"max": 5})


@fermata.task
def bill(price: Decimal, day: date) -> Invoice:
    return Invoice(2 * price, day + timedelta(days=1))


@dataclass
class Invoice:
    total: Decimal
    due: date


@fermata.task
async def whoami() -> tuple[str | None, int]:
    await asyncio.sleep(0)
    return fermata.current_job().tenant, os.getpid()


@fermata.task(retries=2, retry_delay=timedelta(hours=1), retry_on=ConnectionError)
def flaky(failures: int, error: str = "connection") -> int:
    job = fermata.current_job()
    if job.attempt <= failures:
        if error == "throttle":
            job.report(throttled=3600)
        raise ConnectionError if error == "connection" else KeyError(error)
    return job.attempt


@fermata.task(rate="1/1h")
def limited(number: int) -> int:
    return number


@fermata.task(quota=crm)
def sync() -> None: ...


@fermata.task(quota=mail)
def send(tenant_only: bool) -> None:
    if (job := fermata.current_job()).attempt == 1:
        job.report(throttled=3600, tenant_only=tenant_only)


@fermata.task
def take_twice() -> None:
    crm.take()
    crm.take()


@fermata.task(schedule="* * * * *", time_zone="Europe/Berlin")
def nightly(count: int = 3) -> None:
    for number in range(count):
        limited.options(delay=3600).spawn(number)


@fermata.task
def again(delay: int, copies: int) -> None:
    again.options(delay=delay).submit_many([{"delay": delay, "copies": copies}] * copies)


@fermata.task
def alert(notification: dict) -> str:
    return notification["message"]


@fermata.task(notify=alert)
def fail() -> None:
    raise LookupError("no such account")


@fermata.task
def wrong_value() -> int:
    return "3"


@fermata.task(time_limit=1)
async def hang() -> None:
    await asyncio.Event().wait()
