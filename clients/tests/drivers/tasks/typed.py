"""For mypy and pyright, which must reject exactly the lines that say so."""

from datetime import date, timedelta
from typing import Any

from fermata_client import AsyncFermata, AsyncJob, Fermata, Job
from typing_extensions import assert_type

fermata, aio = Fermata(), AsyncFermata()


@fermata.task
def send(to: str, day: date | None = None) -> int:
    return len(to)


@fermata.task(rate="1/1s", retries=1, retry_on=(OSError,), time_limit=timedelta(minutes=1))
async def fetch(url: str) -> list[str]:
    return [url]


@aio.task
async def ping(host: str) -> bool:
    return bool(host)


@aio.task(quota=aio.quota("q"), notify=send)
def resize(width: int) -> date:
    return date.fromordinal(width)


async def accepted() -> None:
    assert_type(send("a"), int)
    assert_type(send.__name__, str)
    assert_type(send.submit("a", day=date.today()).wait().value, int)
    assert_type(send.options(tenant="acme", rate="1/1s").submit(to="a").retry(), Job[int])
    assert_type(send.submit_many([{"to": "a"}]), list[Job[int]])
    assert_type(await fetch("a"), list[str])
    assert_type(fetch.submit("a").value, list[str])
    assert_type((await (await ping.submit("a")).wait()).value, bool)
    assert_type(await resize.submit(1), AsyncJob[date])
    assert_type(fermata.submit("event").value, Any)
    assert_type(fermata.worker([send, fetch]).run_until(lambda: send.submit("a")).value, int)
    fermata.submit_many([{"event": "send", "params": {"to": "a"}, "delay": 5}])
    job: Job = send.submit("a")
    job.cancel()


async def rejected() -> None:
    send(too="a")  # error
    send.submit(too="a")  # error
    send.submit()  # error
    send.submit("a", day="today")  # error
    send.spawn(too="a")  # error
    send.options(tenant="acme").submit(too="a")  # error
    send.options(tennant="acme")  # error
    send.submit("a").value.upper()  # error
    fetch.submit(uri="a")  # error
    await ping.submit(hots="a")  # error
    await resize.submit("wide")  # error
    fermata.task(retrys=1)  # error
    fermata.submit_many([{"evnt": "send"}])  # error
