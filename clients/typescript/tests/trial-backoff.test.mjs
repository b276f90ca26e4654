// The backoff after a trial call that got no complete response.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { eventually, metered, node } from "./stand-in.mjs";

// The package binds its clock when it loads, and ignores fake timers. Whole seconds add exactly.
let clockS = Math.ceil(process.uptime());
process.uptime = () => clockS;
const { Fermata } = await import("fermata-client");

/** The worker thread keeps the real clock, so a lease must outlast all that the tests skip. */
const LEASE_MS = 86_400_000;
const UNPRICED_EVENT = 'data: {"model": "unheard-of"}\n\n';
const USAGE_EVENT = 'data: {"usage": {"input_tokens": 1, "output_tokens": 1}}\n\n';

async function connect(
  t,
  fetch,
  { override, model = randomUUID(), timeoutMs } = { override: metered },
) {
  const cluster = await node(t, override);
  const quota = new Fermata({ url: cluster.url, logger: { warn() {} } }).quota("q");
  const limited = quota.fetch("openai", { prices: "auto", fetch, leaseMs: LEASE_MS, timeoutMs });
  const body = JSON.stringify({ model, max_tokens: 100 });
  const call = (init) =>
    limited("http://vendor.invalid/v1/responses", { method: "POST", body, ...init });
  return { cluster, call };
}

async function timeOut() {
  throw new TypeError("fetch failed", { cause: { code: "UND_ERR_HEADERS_TIMEOUT" } });
}

async function assertRefused(call, cause) {
  const response = await call();
  const { error } = await response.json();
  assert.deepEqual([response.status, error.code], [400, "fermata_no_price"]);
  assert.match(error.message, new RegExp(`${cause}; set prices to`));
}

test("backoff between trials doubles up to an hour", async (t) => {
  const { call } = await connect(t, timeOut);
  for (const waitS of [10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600]) {
    await assert.rejects(call(), /fetch failed/);
    await assertRefused(call, `no complete response, so it is refused for ${waitS} s more`);
    clockS += waitS - 1;
    await assertRefused(call, "refused for 1 s more");
    clockS += 1;
  }
});

test("unfinished stream is final only if closed after its usage", async (t) => {
  for (const [events, breaks, isFinal] of [
    [UNPRICED_EVENT, true, false],
    [UNPRICED_EVENT, false, false],
    [UNPRICED_EVENT + USAGE_EVENT, true, false],
    [UNPRICED_EVENT + USAGE_EVENT, false, true],
  ]) {
    let source;
    const start = (controller) => (source = controller).enqueue(Buffer.from(events));
    const headers = { "content-type": "text/event-stream" };
    const fetch = async () => new Response(new ReadableStream({ start }), { headers });
    const { call } = await connect(t, fetch);
    const reader = (await call()).body.getReader();
    await reader.read();
    if (breaks) {
      source.error(new TypeError("terminated"));
      await assert.rejects(reader.read(), /terminated/);
    } else {
      await reader.cancel();
    }
    await assertRefused(call, isFinal ? "revealed none" : "refused for 10 s more");
  }
});

test("complete response ends the trials", async (t) => {
  for (const model of ["gpt-5", "unheard-of"]) {
    let sent = 0;
    const fetch = async () => (sent++ === 0 ? timeOut() : Response.json({ model }));
    const { cluster, call } = await connect(t, fetch);
    await assert.rejects(call(), /fetch failed/);
    clockS += 10;
    assert.deepEqual(await (await call()).json(), { model });
    clockS += 7200;
    if (model === "gpt-5") {
      assert.deepEqual(await (await call()).json(), { model });
      assert.ok("microusd" in cluster.bodies("/jobs").at(-1).cost_max);
    } else {
      await assertRefused(call, "revealed none");
    }
  }
});

test("cancelled trial is followed by only one", async (t) => {
  let sent = 0;
  const fetch = (_, { signal }) => {
    sent++;
    return new Promise((_, reject) => (signal.onabort = () => reject(signal.reason)));
  };
  const { call } = await connect(t, fetch, { override: metered, timeoutMs: 0 });
  for (const [at, waitS] of [10, 20].entries()) {
    const controller = new AbortController();
    const trial = call({ signal: controller.signal });
    await eventually(() => sent > at);
    assert.equal((await call()).status, 429);
    controller.abort();
    await assert.rejects(trial, { name: "AbortError" });
    await assertRefused(call, `refused for ${waitS} s more`);
    clockS += waitS;
  }
});

test("failures during a backoff do not extend it", async (t) => {
  const model = randomUUID();
  const unlimited = await connect(t, timeOut, { model });
  for (let count = 0; count < 3; count++) await assert.rejects(unlimited.call(), /fetch failed/);
  const { call } = await connect(t, timeOut, { override: metered, model });
  await assertRefused(call, "refused for 10 s more");
});

test("trial that timed out is charged once the price is known", async (t) => {
  let sent = 0;
  const fetch = async () => (sent++ === 0 ? timeOut() : Response.json({ model: "gpt-5" }));
  const { cluster, call } = await connect(t, fetch);
  await assert.rejects(call(), /fetch failed/);
  clockS += 10;
  for (let count = 0; count < 2; count++) await (await call()).json();
  await eventually(() => cluster.bodies("/completed").length === 3);
  const [registered, paid, ...rest] = cluster.bodies("/charge");
  assert.deepEqual([registered.cost, registered.if_known], [{ microusd: 0 }, false]);
  assert.deepEqual([paid.usage_id, paid.if_known, rest], [registered.usage_id, true, []]);
  assert.equal(paid.cost.microusd, cluster.bodies("/jobs").at(-1).cost_max.microusd);
});
