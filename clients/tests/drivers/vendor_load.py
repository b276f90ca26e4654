"""The mixed load of harness/billing_load.py, which describes the protocol.

Usage: python vendor_load.py sync|asyncio OPTIONS
"""

import asyncio
import inspect
import itertools
import json
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, closing
from operator import attrgetter

import anthropic
import openai
from fermata_client import AsyncFermata, Fermata
from langchain_anthropic import ChatAnthropic
from langchain_openai import ChatOpenAI

IS_ASYNC = sys.argv[1] == "asyncio"
stopped = threading.Event()


class Lane:
    """The calls to one vendor, which several workers share."""

    def __init__(self, fermata, vendor, quota, prices, options, calls):
        self.fermata, self.calls, self.outcomes = fermata, calls, []
        self._indexes = itertools.count()
        http = fermata.http_client(vendor, quota=quota, prices=prices)
        self.gemini = fermata.http_client("gemini", quota=quota, prices=prices)
        self.gemini.base_url = options["base_url"]
        self.gemini.headers["x-goog-api-key"] = options["api_key"]
        sdks = {
            "openai": (openai.OpenAI, openai.AsyncOpenAI, ChatOpenAI, "gpt-test"),
            "anthropic": (
                anthropic.Anthropic,
                anthropic.AsyncAnthropic,
                ChatAnthropic,
                "claude-test",
            ),
        }
        sync_sdk, async_sdk, chat_model, model = sdks[vendor]
        self.sdk = (async_sdk if IS_ASYNC else sync_sdk)(http_client=http, **options)
        argument = "http_async_client" if IS_ASYNC else "http_client"
        self.langchain = chat_model(model=model, **{argument: http}, **options)

    def next_call(self):
        """Returns None once the load is stopped and every call has had a turn."""
        index = next(self._indexes)
        if stopped.is_set() and index >= len(self.calls):
            return None
        return self.calls[index % len(self.calls)]

    def start(self, call):
        owner, _, method = call["method"].partition(".")
        if owner == "langchain":
            return getattr(self.langchain, "a" * IS_ASYNC + method)(**call["body"])
        if owner == "interaction":
            return self.gemini.post("/v1beta/interactions", json=call["body"])
        arguments = [call["id"]] if "id" in call else []
        return attrgetter(call["method"])(self.sdk)(*arguments, **call["body"])

    def record(self, call, error):
        status = getattr(error, "status_code", repr(error)) if error else 200
        is_expected = status == call["status"]
        self.outcomes.append("expected" if is_expected else f"{call['name']}: {status} {error}")

    def work(self):
        while call := self.next_call():
            try:
                with self.fermata.context(tenant=call["tenant"]):
                    response = self.start(call)
                    for method, field in call.get("then", []):
                        response = attrgetter(method)(self.sdk)(getattr(response, field))
                        if method.endswith("results"):
                            list(response)
                    if "events" in call:
                        with closing(response):
                            for _ in itertools.islice(response, call["events"]):
                                pass
                self.record(call, None)
            except Exception as error:
                self.record(call, error)

    async def work_async(self):
        while call := self.next_call():
            try:
                with self.fermata.context(tenant=call["tenant"]):
                    response = self.start(call)
                    if inspect.isawaitable(response):
                        response = await response
                    for method, field in call.get("then", []):
                        response = await attrgetter(method)(self.sdk)(getattr(response, field))
                        if method.endswith("results"):
                            async for _ in response:
                                pass
                    if "events" in call:
                        await read_async(response, call["events"])
                self.record(call, None)
            except Exception as error:
                self.record(call, error)


async def read_async(stream, events):
    async with aclosing(stream) if inspect.isasyncgen(stream) else stream:
        count = 0
        async for _ in stream:
            count += 1
            if count == events:
                break


def reply(value):
    print(json.dumps(value), flush=True)


def wait_for_stop():
    sys.stdin.readline()
    stopped.set()


def run_sync(command):
    with Fermata() as fermata:
        lanes = [Lane(fermata, **lane) for lane in command["lanes"]]
        workers = lanes * command["workers"]
        with ThreadPoolExecutor(len(workers)) as threads:
            list(threads.map(Lane.work, workers))
    return lanes


async def run_async(command):
    async with AsyncFermata() as fermata:
        lanes = [Lane(fermata, **lane) for lane in command["lanes"]]
        await asyncio.gather(*map(Lane.work_async, lanes * command["workers"]))
    return lanes


def main():
    reply({"ready": True})
    command = json.loads(sys.stdin.readline())
    threading.Thread(target=wait_for_stop, daemon=True).start()
    lanes = asyncio.run(run_async(command)) if IS_ASYNC else run_sync(command)
    reply(Counter(outcome for lane in lanes for outcome in lane.outcomes))


main()
