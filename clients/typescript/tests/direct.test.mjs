// Lone takes and submissions, which go from the application's thread.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Fermata } from "fermata-client";
import { eventually, node, problem, QUEUED, serve } from "./stand-in.mjs";

const RATE = { unit: "tökens", limit: 9, remaining: 8 };
const GRANT = { status: 200, body: {}, rate: RATE };

const isDirect = (request) => request.isDirect;
const keyOf = (request) => request.body.requests[0].idempotency_key;

/** A leader that grants each take, unless `replies` has a function for the next batch. */
async function connect(t) {
  const replies = [];
  const headers = { "fermata-members": "-" };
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

/** A leader that queues each job, unless `replies` has a function for the next submission. */
async function connectSubmitter(t) {
  const replies = [];
  const cluster = await node(t, ({ path }) => {
    if (path === "/v1/jobs") return replies.shift()?.() ?? QUEUED;
  });
  const warnings = [];
  const client = new Fermata({ url: cluster.url, logger: { warn: (it) => warnings.push(it) } });
  await eventually(async () => (await client.submit("a")) && cluster.exchanges.some(isDirect));
  cluster.exchanges.length = cluster.requests.length = 0;
  const batches = () => cluster.exchanges.filter((it) => it.path === "/v1/batch");
  return { client, cluster, replies, warnings, batches };
}

test("lone submission is sent directly, and says who chose its ID", async (t) => {
  const { client, cluster, batches } = await connectSubmitter(t);
  const params = { text: "é".repeat(50_000) };
  assert.equal((await client.submit("a", { params, tenant: "acme" })).state, "queued");
  assert.equal((await client.submit("a", { id: "mine" })).id, "mine");
  assert.deepEqual(
    batches().map((it) => [isDirect(it), it.headers.prefer]),
    [
      [true, "return=minimal, generated-ids"],
      [true, "return=minimal"],
    ],
  );
  const [body] = cluster.bodies("/v1/jobs");
  assert.deepEqual([body.params, body.tenant], [params, "acme"]);
});

test("direct submission returns a joined job, and throws a rejection", async (t) => {
  const { client, replies, warnings, batches } = await connectSubmitter(t);
  replies.push(() => [200, { id: "old", state: "queued", deduplicated: true, warnings: ["odd"] }]);
  assert.equal((await client.submit("a")).id, "old");
  assert.match(warnings[0], /odd/);
  replies.push(
    () => problem(429, "queue_full"),
    () => problem(404, "unknown_event"),
  );
  await assert.rejects(client.submit("a"), { name: "QueueFull" });
  await assert.rejects(client.submit("a"), { code: "unknown_event" });
  assert.equal(batches().length, 3);
});

test("failed submission is repeated with the same ID", async (t) => {
  const { client, cluster, replies, batches } = await connectSubmitter(t);
  replies.push(() => problem(503, "unknown_outcome"));
  const { id } = await client.submit("a");
  assert.deepEqual(batches().map(isDirect), [true, false]);
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((it) => it.id),
    [id, id],
  );
});

test("submissions of one tick keep their order, and a large one has its own route", async (t) => {
  const { client, cluster, batches } = await connectSubmitter(t);
  await client.submit("a", { id: "0", params: { text: "a".repeat(100_000) } });
  await Promise.all(["1", "2", "3"].map((id) => client.submit("a", { id })));
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((it) => it.id),
    ["0", "1", "2", "3"],
  );
  assert.deepEqual(batches().map(isDirect), [false]);
});

test("wait for a job does not keep submissions from the direct path", async (t) => {
  const { client, cluster, batches } = await connectSubmitter(t);
  const job = await client.submit("a");
  const ended = job.wait();
  await eventually(() => cluster.exchanges.some((it) => it.body?.wait_ms > 0));
  await client.submit("a");
  assert.deepEqual(batches().map(isDirect), [true, true]);
  cluster.report({ id: job.id, state: "complete", ended_at: "2027" });
  await ended;
});

for (const [when, pause] of [
  ["before", ""],
  ["after", "await undefined;"],
]) {
  test(`submission is finished at an exit ${when} it was sent directly`, async (t) => {
    let failures = 0;
    const cluster = await node(t, ({ path, body }) => {
      if (path !== "/v1/jobs") return undefined;
      return body.id === "last" && failures++ === 0 ? problem(503, "no_leader") : QUEUED;
    });
    const script = `
      import { subscribe } from "node:diagnostics_channel";
      import { Fermata } from "fermata-client";
      let socket;
      subscribe("net.client.socket", (it) => (socket = it.socket));
      const client = new Fermata("${cluster.url}");
      while (!socket?.bytesRead) await client.submit("a");
      client.submit("a", { id: "last" });
      ${pause}
      process.exit();`;
    await promisify(execFile)(process.execPath, ["--input-type=module", "-e", script]);
    assert.ok(failures >= 2);
  });
}
