"""Makes the calls on each line of stdin concurrently, and prints their outcomes."""

import asyncio
import json
import logging
import sys
from typing import Any

from fermata_client import ApiError, AsyncFermata, AsyncJob, LeaseLost, QuotaTimeout, Unavailable

DAY_S = 86_400
# Short, because a queue timeout counts from the original due time.
PROMOTED_DELAY_S = 5

fermata = AsyncFermata()


async def perform(call: dict[str, Any]) -> str:
    quota, timeout = fermata.quota(call["quota"]), call["timeout_s"]
    options = {"tenant": call["tenant"], "cost": {"tokens": call["estimate"]}}
    match call["kind"]:
        case "try_take":
            return "granted" if await quota.try_take(**options) else "denied"
        case "take":
            await quota.take(timeout=timeout, **options)
        case "permit":
            async with quota.permit(timeout=timeout, **options) as permit:
                await asyncio.sleep(0.2)
                permit.settle(tokens=call["actual"])
        case "job":
            options |= {"quota": call["quota"], "queue_timeout": timeout}
            return await run_job(call, options)
    return "granted"


async def promote(job: AsyncJob) -> bool:
    """Returns whether the job is no longer delayed. During a fault, it may finish first."""
    try:
        return (await job.promote()).state != "delayed"
    except ApiError as error:
        if error.code != "final":
            raise
        return True


async def run_job(call: dict[str, Any], options: dict[str, Any]) -> str:
    event, id, replaced = call["event"], call["id"], None
    if call["action"] == "replace":
        options["dedup_key"] = id
        params = {"call": f"replaced-{id}"}
        replaced = await fermata.submit(event, params=params, delay=DAY_S, **options)
        options["replace"] = True
    elif call["action"] == "promote":
        options["delay"] = PROMOTED_DELAY_S
    params = {"call": id, "padding": "x" * call["padding"]}
    job = await fermata.submit(event, params=params, **options)
    if call["action"] == "promote" and not await promote(job):
        return "not promoted"
    if replaced and (await replaced.wait()).replaced_by != job.id:
        return "not replaced"
    job = await job.wait()
    return str(job.data.get("reason") or job.result)


async def report(call: dict[str, Any]) -> None:
    try:
        outcome = await perform(call)
    except QuotaTimeout:
        outcome = "denied"
    except (Unavailable, LeaseLost) as error:
        logging.warning("%s: %r", call["id"], error)
        outcome = "unknown"
    except Exception as error:
        outcome = getattr(error, "code", None) or repr(error)
    print(json.dumps([call["id"], outcome]), flush=True)


async def main() -> None:
    running: set[asyncio.Future[list[None]]] = set()
    async with fermata:
        while line := await asyncio.to_thread(sys.stdin.readline):
            calls = asyncio.gather(*map(report, json.loads(line)))
            running.add(calls)
            calls.add_done_callback(running.discard)


logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
asyncio.run(main())
