"""The scenario driver for Python. ../README.md describes its protocol.

Both modes share one set of coroutines. In `sync` mode they never suspend, and run without a loop.
"""

import asyncio
import atexit
import contextvars
import dataclasses
import functools
import importlib
import inspect
import json
import os
import signal
import sys
import threading
import time
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from fermata_client import AsyncFermata, Fermata, LeaseLost

IS_ASYNC = sys.argv[1] == "asyncio"
PARENT = os.getpid()


class WorkError(Exception):
    pass


class Cancelled(BaseException):
    pass


async def result(value):
    return await value if inspect.isawaitable(value) else value


def run(coroutine):
    if IS_ASYNC:
        return asyncio.run(coroutine)
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a synchronous command was suspended")


async def gather(coroutines):
    if IS_ASYNC:
        return await asyncio.gather(*coroutines)
    if len(coroutines) < 2:
        return [await each for each in coroutines]
    with ThreadPoolExecutor(len(coroutines)) as pool:
        futures = [pool.submit(contextvars.copy_context().run, run, each) for each in coroutines]
    return [future.result() for future in futures]


def get(url):
    urllib.request.urlopen(url).close()


def options(arguments):
    return {name.removesuffix("_s"): value for name, value in arguments.items()}


def reply(value):
    print(json.dumps(value), flush=True)


def describe_error(error):
    fields = {name: getattr(error, name, None) for name in ("status", "code", "field")}
    fields["retry_after_s"] = getattr(error, "retry_after", None)
    fields = {name: value for name, value in fields.items() if value is not None}
    return {"error": type(error).__name__, "message": str(error), **fields}


def describe_permit(permit):
    token = permit.fencing_token
    return {"id": permit.id, "fencing_token": token and dataclasses.asdict(token)}


def describe_job(job):
    names = (
        "id",
        "state",
        "result",
        "deduplicated",
        "repeated",
        "retry_of",
        "retried_as",
        "replaced_by",
        "warnings",
    )
    return {name: value for name in names if (value := getattr(job, name, None))}


class Driver:
    def __init__(self, settings):
        self.fermata = (AsyncFermata if IS_ASYNC else Fermata)(**options(settings))
        self.permits = []
        self.spawned, self.replies, self.is_stopped = [], [], False
        self.input = b""
        self.is_cancelled = False
        self.sdk = functools.cache(self.create_sdk)

    async def main(self):
        if IS_ASYNC:
            loop = asyncio.get_running_loop()
            loop.add_signal_handler(signal.SIGUSR2, self.cancel, asyncio.current_task())
        else:
            signal.signal(signal.SIGUSR2, lambda *_: self.cancel(None))
        reply({"ready": True})
        try:
            await self.serve()
        except SystemExit:
            if IS_ASYNC and os.getpid() != PARENT:
                # Closing the inherited event loop would break the parent's.
                atexit._run_exitfuncs()
                os._exit(0)
            raise

    def cancel(self, task):
        if task is None:
            raise Cancelled
        self.is_cancelled = True
        task.cancel()

    async def read(self):
        while b"\n" not in self.input:
            if IS_ASYNC:
                loop, readable = asyncio.get_running_loop(), asyncio.Event()
                loop.add_reader(0, readable.set)
                await readable.wait()
                loop.remove_reader(0)
            if not (chunk := os.read(0, 65536)):
                return None
            self.input += chunk
        line, self.input = self.input.split(b"\n", 1)
        return json.loads(line)

    async def serve(self):
        """Runs commands until `leave` or the end of the input, and returns the former."""
        while command := await self.read():
            op = command.pop("op")
            if op == "leave":
                return command
            try:
                reply(await getattr(self, op)(**command) or {})
            except (Exception, Cancelled) as error:
                reply(describe_error(error))
            except asyncio.CancelledError:
                if not self.is_cancelled:
                    raise
                self.is_cancelled = False
                getattr(asyncio.current_task(), "uncancel", int)()
                reply({"error": "Cancelled"})
        return {}

    async def under_permit(self, work, quota, arguments):
        request = self.fermata.quota(quota).permit(**options(arguments))
        if IS_ASYNC:
            async with request as permit:
                return await work(permit)
        with request as permit:
            return await work(permit)

    async def define(self, quota, **definition):
        await result(self.fermata.define_quota(quota, **definition))

    async def declare(self, quota, **definition):
        self.fermata.quota(quota, **definition)

    async def assign(self, quota, tenant, plan=None):
        quota = self.fermata.quota(quota)
        await result(quota.assign_plan(tenant, plan) if plan else quota.unassign_plan(tenant))

    async def assignment(self, quota, tenant, **options):
        quota = self.fermata.quota(quota)
        return await result(quota.assign(tenant, **options) if options else quota.unassign(tenant))

    async def tenant(self, quota, tenant):
        status = dataclasses.asdict(await result(self.fermata.quota(quota).tenant(tenant)))
        return json.loads(json.dumps(status, default=lambda moment: moment.isoformat()))

    async def credit(self, quota, rate, **options):
        return await result(self.fermata.quota(quota).credit(rate, **options))

    async def clear_credits(self, quota, rate, **options):
        return await result(self.fermata.quota(quota).clear_credits(rate, **options))

    async def usage(self, quota, **options):
        return await result(self.fermata.quota(quota).usage(**options))

    async def backoff(self, quota, seconds, tenant=None):
        await result(self.fermata.quota(quota).backoff(seconds, tenant=tenant))

    async def permit(self, quota, **arguments):
        async def work(permit):
            self.permits.append(permit)
            reply(describe_permit(permit))
            leave = await self.serve()
            self.permits.remove(permit)
            permit.settle(leave.get("settle"))
            if leave.get("raise"):
                raise WorkError("the work failed")

        await self.under_permit(work, quota, arguments)

    async def use(self, quota, **arguments):
        async def work(permit):
            return describe_permit(permit)

        return await self.under_permit(work, quota, arguments)

    async def nested(self, quota, url=None, inner=(), **arguments):
        """Under a permit, gets `url`, and then runs the commands of `inner` concurrently."""

        async def call(op, **arguments):
            try:
                return await getattr(self, op)(**arguments) or {}
            except Exception as error:
                return describe_error(error)

        async def work(permit):
            if url:
                await (asyncio.to_thread(get, url) if IS_ASYNC else result(get(url)))
            return describe_permit(permit) | {
                "inner": await gather([call(**each) for each in inner])
            }

        return await self.under_permit(work, quota, arguments)

    async def spawn(self, calls):
        self.is_stopped = False
        replies = self.replies = [None] * len(calls)

        async def call(index, op, **arguments):
            try:
                replies[index] = await getattr(self, op)(**arguments) or {}
            except Exception as error:
                replies[index] = describe_error(error)
            except asyncio.CancelledError:
                replies[index] = {"error": "Cancelled"}

        coroutines = [call(index, **command) for index, command in enumerate(calls)]
        if IS_ASYNC:
            self.spawned = [asyncio.create_task(each) for each in coroutines]
            await asyncio.sleep(0)
            return
        for each in coroutines:
            threading.Thread(target=run, args=[each], daemon=True).start()

    async def results(self):
        return {"results": self.replies}

    async def abort(self, calls):
        for index in calls:
            self.spawned[index].cancel()

    async def repeat(self, call):
        arguments, count = {name: call[name] for name in call.keys() - {"op"}}, 0
        while not self.is_stopped:
            await getattr(self, call["op"])(**arguments)
            count += 1
        return {"count": count}

    async def stop(self):
        self.is_stopped = True

    async def acquire(self, quota, **arguments):
        self.permits.append(await result(self.fermata.quota(quota).acquire(**options(arguments))))
        return describe_permit(self.permits[-1])

    async def lost(self):
        try:
            self.permits[-1].check()
        except LeaseLost:
            return {"lost": True}
        return {"lost": False}

    async def block(self, seconds):
        time.sleep(seconds)

    async def fork(self, quota, linger_s=None):
        async def work(permit):
            permit.check()

        if not (pid := os.fork()):
            run(self.under_permit(work, quota, {}))
            time.sleep(linger_s or 0)
            sys.exit(0)
        if linger_s:
            return {"pid": pid}
        return {"pid": pid, "exit_code": os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])}

    async def exit(self):
        sys.exit(0)

    async def take(self, quota, **arguments):
        await result(self.fermata.quota(quota).take(**options(arguments)))

    async def try_take(self, quota, **arguments):
        take = await result(self.fermata.quota(quota).try_take(**arguments))
        return {"ok": bool(take), "retry_after_s": take.retry_after}

    async def take_result(self, quota, **arguments):
        take = await result(self.fermata.quota(quota).try_take(**arguments))
        return {"rate": [take.ok, take.unit, take.limit, take.remaining], "s": take.reset_after}

    async def charge(self, quota, **arguments):
        await result(self.fermata.quota(quota).charge(**arguments))

    async def submit(self, event, **arguments):
        return describe_job(await result(self.fermata.submit(event, **arguments)))

    async def wait_job(self, id):
        return describe_job(await result((await result(self.fermata.job(id))).wait()))

    async def cancel_job(self, id):
        return describe_job(await result((await result(self.fermata.job(id))).cancel()))

    async def promote_job(self, id, **arguments):
        return describe_job(await result((await result(self.fermata.job(id))).promote(**arguments)))

    async def retry_job(self, id):
        return describe_job(await result((await result(self.fermata.job(id))).retry()))

    def create_sdk(self, sdk, base_url, api_key, quota, price=None, **arguments):
        name = "Async" * IS_ASYNC + {"openai": "OpenAI", "anthropic": "Anthropic"}[sdk]
        kind = getattr(importlib.import_module(sdk), name)
        if quota is None:
            return kind(base_url=base_url, api_key=api_key, max_retries=0)
        if price:
            arguments["prices"] = {"*": {"input": price}}
        http_client = self.fermata.quota(quota).http_client(sdk, **options(arguments))
        return kind(base_url=base_url, api_key=api_key, http_client=http_client)

    async def chat(self, prompt, max_tokens, stream=False, **connection):
        client, is_openai = self.sdk(**connection), connection["sdk"] == "openai"
        request = {"model": "test", "max_tokens": max_tokens, "stream": stream}
        request["messages"] = [{"role": "user", "content": prompt}]
        if is_openai and stream:
            request["stream_options"] = {"include_usage": True}
        resource = client.chat.completions if is_openai else client.messages
        response = await result(resource.create(**request))
        if not stream:
            text = response.choices[0].message.content if is_openai else response.content[0].text
            return {"text": text}
        events = [event async for event in response] if IS_ASYNC else list(response)
        if is_openai:
            parts = [choice.delta.content or "" for event in events for choice in event.choices]
        else:
            parts = [event.delta.text for event in events if event.type == "content_block_delta"]
        return {"text": "".join(parts)}

    async def http(self, preset, url, api_key, body, timeout_s=600, **options):
        response_timeout_s = options.pop("response_timeout_s", None)
        client = self.fermata.http_client(preset, timeout=timeout_s, **options)
        if response_timeout_s:
            client.timeout = (None, response_timeout_s, None, None)
        method, headers = "GET" if body is None else "POST", {"x-api-key": api_key}
        response = await result(client.request(method, url, json=body, headers=headers))
        await result(client.aclose() if IS_ASYNC else client.close())
        retry_after = response.headers.get("retry-after")
        return {"status": response.status_code, "text": response.text, "retry_after": retry_after}

    async def load(self, calls, seconds):
        for call in calls:
            importlib.import_module(call["sdk"])
        ends, outcomes = time.monotonic() + seconds, []

        async def repeat(call):
            while time.monotonic() < ends:
                try:
                    await self.chat(**call)
                    outcomes.append(None)
                except Exception as error:
                    outcomes.append(type(error).__name__)

        await concurrently([repeat(call) for call in calls])
        return {"ok": outcomes.count(None), "errors": Counter(filter(None, outcomes))}

    async def requests(
        self, quota, url, preset="default", method="POST", callers=1, calls=1, seconds=0
    ):
        client = self.fermata.http_client(preset, quota=quota)
        ends, statuses = time.monotonic() + seconds, []

        async def repeat():
            sent = 0
            while (sent := sent + 1) <= calls or time.monotonic() < ends:
                statuses.append((await result(client.request(method, url))).status_code)

        await concurrently([repeat() for _ in range(callers)])
        return Counter(statuses)


async def concurrently(coroutines):
    if IS_ASYNC:
        await asyncio.gather(*coroutines)
    else:
        with ThreadPoolExecutor(len(coroutines)) as pool:
            list(pool.map(run, coroutines))


run(Driver(json.loads(sys.argv[2])).main())
