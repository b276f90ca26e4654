// The code and description with which a permit ends.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, node, serve } from "./stand-in.mjs";

async function setUp(t) {
  const cluster = await node(t);
  const outcomes = () =>
    cluster.bodies("/completed").map((it) => `${it.code} ${it.description ?? "-"}`);
  return { quota: new Fermata({ url: cluster.url }).quota("q"), outcomes };
}

test("error sends only its type", async (t) => {
  const { quota, outcomes } = await setUp(t);
  for (const [error, description] of [
    [new TypeError("secret"), "TypeError"],
    [new (class VendorError extends Error {})("secret"), "VendorError"],
    [Object.assign(new Error(), { name: "E".repeat(300) }), "E".repeat(200)],
    [new DOMException("secret", "TimeoutError"), "TimeoutError"],
    [new DOMException("secret", "AbortError"), "withdrawn"],
    ["secret", "String"],
    [{ name: "secret" }, "Object"],
    [undefined, "Error"],
  ]) {
    await assert.rejects(quota.run(() => Promise.reject(error)));
    assert.equal(outcomes().at(-1), `1 ${description}`);
  }
});

test("thrown refusal and custom abort reason are withdrawn", async (t) => {
  const { quota, outcomes } = await setUp(t);
  const [controller, error] = [new AbortController(), new Error("stop")];
  for (const prepare of [(permit) => permit.throttled(0), () => controller.abort(error)]) {
    const work = (permit) => {
      prepare(permit);
      throw error;
    };
    await assert.rejects(quota.run(work, { signal: controller.signal }));
  }
  assert.deepEqual(outcomes(), ["1 withdrawn", "1 withdrawn"]);
});

for (const [status, ...expected] of [
  [500, "1 HTTP 500"],
  [404, "0 -"],
  [429, "1 withdrawn", "0 -"],
  [503, "1 withdrawn", "0 -"],
  [529, "1 withdrawn", "0 -"],
]) {
  test(`status ${status} describes only its attempt`, async (t) => {
    const { quota, outcomes } = await setUp(t);
    const statuses = [status, 200];
    const vendor = await serve(t, () => [statuses.shift(), {}, { "retry-after": "0" }]);
    await (await quota.fetch("openai")(vendor.url)).text();
    assert.deepEqual(outcomes(), expected);
  });
}

test("broken body fails, and a cancelled or aborted one is withdrawn", async (t) => {
  const { quota, outcomes } = await setUp(t);
  const vendor = await serve(t, (_, response) => void response.write("first"));
  await (await quota.fetch()(vendor.url)).body.cancel(new Error("enough"));
  const controller = new AbortController();
  await quota.fetch()(vendor.url, { signal: controller.signal });
  controller.abort(new Error("enough"));
  const broken = await quota.fetch()(vendor.url);
  vendor.sockets.forEach((socket) => socket.destroy());
  await assert.rejects(broken.text());
  await eventually(() => outcomes().length === 3);
  assert.deepEqual(outcomes(), ["1 withdrawn", "1 withdrawn", "1 TypeError"]);
});

/** Sends attempts as an SDK does. A status of 0 stands for a broken connection. */
async function sendAsSdk(quota, attempts, options) {
  const fetch = async (_, { status }) =>
    status ? new Response("", { status }) : Promise.reject(new TypeError("reset"));
  const send = quota.fetch("default", { fetch, ...options });
  for await (const [retryCount, status, body = "a"] of attempts) {
    const headers = { "x-stainless-retry-count": retryCount };
    const sent = send("http://vendor.invalid", { method: "POST", headers, body, status });
    await (status ? (await sent).text() : assert.rejects(sent));
  }
}

for (const status of [500, 503, 0]) {
  test(`only the SDK's last attempt fails: ${status}`, async (t) => {
    const { quota, outcomes } = await setUp(t);
    await sendAsSdk(quota, [status, status, 502].entries());
    assert.deepEqual(outcomes(), ["1 withdrawn", "1 withdrawn", "1 HTTP 502"]);
  });
}

test("higher retry limit is learned", async (t) => {
  const { quota, outcomes } = await setUp(t);
  await sendAsSdk(quota, [
    [3, 200],
    [2, 500],
    [3, 200],
  ]);
  assert.deepEqual(outcomes(), ["0 -", "1 withdrawn", "0 -"]);
});

test("attempt fails once its retry is overdue, or at once with a short timeout", async (t) => {
  const { quota, outcomes } = await setUp(t);
  await sendAsSdk(quota, [[0, 502]], { timeoutMs: 0 });
  assert.deepEqual(outcomes(), ["1 HTTP 502"]);
  async function* attempts() {
    yield [0, 500];
    yield [1, 200, "another call"];
    await eventually(() => outcomes().includes("1 HTTP 500"));
    // This application does not retry, so the next failure frees its slot at once.
    yield [0, 504];
  }
  await sendAsSdk(quota, attempts());
  assert.ok(outcomes().includes("1 HTTP 504"));
});
