// Lone takes, which go from the application's thread.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";
import { eventually, problem, serve } from "./stand-in.mjs";

const RATE = { unit: "tökens", limit: 9, remaining: 8 };
const GRANT = { status: 200, body: {}, rate: RATE };

const isDirect = (request) => request.isDirect;
const keyOf = (request) => request.body.requests[0].idempotency_key;

/** A leader that grants each take, unless `replies` has a function for the next batch. */
async function connect(t) {
  const replies = [];
  const headers = { "fermata-members": "-", "fermata-format": 8 };
  const server = await serve(t, async ({ path, body }, response) => {
    if (path !== "/v1/batch") return [200, { leader: { term: 1 } }];
    const item = (await replies.shift()?.(response)) ?? GRANT;
    const responses = body.requests.map(({ body }) => ({
      ...item,
      body: { granted: body.count, ...item.body },
    }));
    // Without `writeHead`, the response has a length.
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    response.end(JSON.stringify({ responses }));
  });
  const quota = new Fermata(server.url).quota("q");
  await eventually(async () => (await quota.tryTake()) && server.requests.some(isDirect));
  server.requests.length = 0;
  const batches = () => server.requests.filter((it) => it.path === "/v1/batch");
  return { quota, replies, headers, batches };
}

test("lone take is granted or denied directly", async (t) => {
  const { quota, replies, batches } = await connect(t);
  assert.deepEqual(await quota.tryTake(), { ok: true, ...RATE, resetAfterMs: undefined });
  const [status, body] = problem(429, "rate_limited", { retry_after_ms: 7 });
  replies.push(() => ({ status, body }));
  assert.deepEqual(await quota.tryTake(), { ok: false, retryAfterMs: 7 });
  assert.deepEqual(batches().map(isDirect), [true, true]);
});

test("late response is awaited without a repeat", async (t) => {
  const { quota, replies, batches } = await connect(t);
  replies.push(() => sleep(200));
  assert.equal((await quota.tryTake()).remaining, 8);
  assert.deepEqual(batches().map(isDirect), [true]);
});

test("failure is retried with the same key", async (t) => {
  const [status, body] = problem(503, "no_leader");
  for (const fail of [(response) => void response.destroy(), () => ({ status, body })]) {
    const { quota, replies, batches } = await connect(t);
    replies.push(fail);
    assert.ok((await quota.tryTake()).ok);
    assert.deepEqual(batches().map(isDirect), [true, false]);
    assert.equal(new Set(batches().map(keyOf)).size, 1);
  }
});

test("rejection is thrown without a repeat", async (t) => {
  const { quota, replies, batches } = await connect(t);
  const [status, body] = problem(404, "unknown_pool");
  replies.push(() => ({ status, body }));
  await assert.rejects(quota.tryTake(), { code: "unknown_pool" });
  assert.equal(batches().length, 1);
});

test("follower gets no direct takes", async (t) => {
  const { quota, headers, batches } = await connect(t);
  headers["fermata-leader"] = "-";
  for (let count = 0; count < 3; count++) assert.ok((await quota.tryTake()).ok);
  assert.deepEqual(batches().map(isDirect), [true, false, false]);
});

test("takes of one tick still share a request", async (t) => {
  const { quota, batches } = await connect(t);
  await Promise.all([quota.tryTake(), quota.tryTake(), quota.tryTake()]);
  assert.deepEqual(
    batches().map((it) => [isDirect(it), it.body.requests[0].body.count]),
    [[false, 3]],
  );
});
