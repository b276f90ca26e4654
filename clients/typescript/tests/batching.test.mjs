// Concurrent calls share requests and connections, and each keeps its own outcome.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, Unavailable } from "fermata-client";
import { eventually, HANG, node, problem, QUEUED } from "./stand-in.mjs";

const times = (length, call) => Array.from({ length }, (_, at) => call(at));
const batches = (cluster) => cluster.exchanges.filter(({ path }) => path === "/v1/batch");
const polls = (cluster) => cluster.requests.filter(({ path }) => path.startsWith("/v1/watches/"));
const watched = (cluster) => new Set(polls(cluster).flatMap(({ body }) => body.start ?? []));
const queues = ({ body }) => body?.confirm_immediate && QUEUED;
const started = (id) => ({ id, state: "active", attempt: 1 });
const ended = (id) => ({ id, state: "complete", code: 0, ended_at: "2027" });

test("concurrent calls share a few requests and keep their own results", async (t) => {
  const cluster = await node(t, ({ body }) => {
    if (body?.event === "missing") return problem(404, "unknown_event");
    return body?.tenant === "over" && problem(429, "rate_limited", { retry_after_ms: 7 });
  });
  const fermata = new Fermata(cluster.url);
  const [jobs, missing, granted, denied] = await Promise.all([
    Promise.all(times(2500, (at) => fermata.submit("sync", { id: `j${at}` }))),
    fermata.submit("missing").catch((error) => error),
    fermata.quota("q").tryTake(),
    fermata.quota("q").tryTake({ tenant: "over", priority: 1 }),
  ]);
  assert.ok(jobs.every(({ id }, at) => id === `j${at}`));
  assert.equal(missing.code, "unknown_event");
  assert.deepEqual([granted, denied], [{ ok: true }, { ok: false, retryAfterMs: 7 }]);
  assert.ok(batches(cluster).length <= 5);
  assert.ok(batches(cluster).every(({ body }) => body.requests.length <= 1000));
});

test("permits of one tick keep their own IDs, costs and warnings", async (t) => {
  let isCommitting = false;
  const cluster = await node(t, ({ path, body }) => {
    if (path === "/v1/jobs") return body.tenant === "full" && problem(429, "queue_full");
    if (body?.cost?.tokens === 1) return problem(403, "forbidden");
    return body?.cost?.tokens === 2 && !isCommitting && problem(503, "overloaded");
  });
  const warnings = [];
  const quota = new Fermata({
    url: cluster.url,
    logger: { warn: (it) => warnings.push(it) },
  }).quota("q");
  const [full, ...permits] = await Promise.all([
    quota.acquire({ tenant: "full", timeoutMs: 0 }).catch((error) => error),
    ...times(300, (at) => quota.acquire({ tenant: `t${at}`, cost: { tokens: 1000 + at } })),
  ]);
  assert.equal(full.name, "QueueFull");
  assert.equal(new Set(permits.map(({ id }) => id)).size, 300);

  const released = permits.map((permit, at) => {
    permit.settle({ tokens: at });
    return permit.release();
  });
  await Promise.all(released.toSpliced(2, 1));
  isCommitting = true;
  await released[2];
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], new RegExp(`${permits[1].id}: .*forbidden`));
  permits.forEach(({ id }, at) => {
    assert.match(id, /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
    const { tenant, cost } = cluster.bodies("/v1/jobs").find((body) => body.id === id);
    assert.deepEqual([tenant, cost], [`t${at}`, { tokens: 1000 + at }]);
    const [completion] = cluster.bodies(`/${id}/completed`);
    assert.deepEqual(completion, { attempt: 1, code: 0, cost: { tokens: at }, lenient: true });
  });
});

test("many equal takes are one item, and others stay apart", async (t) => {
  const cluster = await node(t, ({ body }) => body?.tenant === "b" && problem(429, "rate_limited"));
  const fermata = new Fermata(cluster.url);
  const kinds = [{}, { tenant: "b" }, { cost: { tokens: 1 } }, { cost: { tokens: 2 } }];
  const results = await Promise.all([
    ...times(32, (at) => fermata.quota("q").tryTake(kinds[at % 4])),
    fermata.quota("q").take({ timeoutMs: 0 }),
    fermata.quota("q").tryTake({ priority: 1 }),
    fermata.quota("other").tryTake(),
  ]);
  const denied = results.flatMap((result, at) => (result?.ok === false ? [at] : []));
  assert.deepEqual(
    denied,
    times(8, (at) => 4 * at + 1),
  );
  const counted = kinds.map((kind, at) => ({ ...kind, count: at === 0 ? 9 : 8 }));
  assert.deepEqual(cluster.bodies("/q/take"), [...counted, { priority: 1 }]);
  assert.deepEqual(cluster.bodies("/other/take"), [{}]);
});

test("watch that responds at once is not polled in a loop", async (t) => {
  const polls = [];
  const cluster = await node(t, ({ path }) => {
    if (path.startsWith("/v1/watches/"))
      return polls.push(performance.now()) && [200, { jobs: [] }];
    return path === "/v1/jobs" && QUEUED;
  });
  const controller = new AbortController();
  const { signal } = controller;
  const waiter = new Fermata(cluster.url).quota("q").acquire({ signal });
  await eventually(() => polls.length >= 4);
  controller.abort();
  await assert.rejects(waiter, { name: "AbortError" });
  assert.ok(polls[3] - polls[0] > 900);
});

test("group has at most 1,000 takes", async (t) => {
  const cluster = await node(t);
  const quota = new Fermata(cluster.url).quota("q");
  assert.ok((await Promise.all(times(2001, () => quota.tryTake()))).every(({ ok }) => ok));
  assert.deepEqual(cluster.bodies("/take"), [{ count: 1000 }, { count: 1000 }, {}]);
});

test("group is retried with its key, and the rest of a partial grant gets a new one", async (t) => {
  const answers = [
    problem(503, "unknown_outcome"),
    [200, { granted: 2 }],
    problem(429, "rate_limited", { retry_after_ms: 7 }),
  ];
  const cluster = await node(t, () => answers.shift());
  const quota = new Fermata(cluster.url).quota("q");
  const [granted, denied] = [{ ok: true }, { ok: false, retryAfterMs: 7 }];
  const results = await Promise.all(times(5, () => quota.tryTake()));
  assert.deepEqual(results, [granted, granted, denied, denied, denied]);
  assert.deepEqual(cluster.bodies("/take"), [{ count: 5 }, { count: 5 }, { count: 3 }]);
  const [first, repeat, rest] = cluster.requests.map(({ headers }) => headers["idempotency-key"]);
  assert.equal(repeat, first);
  assert.notEqual(rest, first);
});

test("group does not wait for a rate that keeps refilling", async (t) => {
  const cluster = await node(t, ({ body }) =>
    body?.count ? [200, { granted: 1 }] : problem(429, "rate_limited"),
  );
  const quota = new Fermata(cluster.url).quota("q");
  const results = await Promise.all(times(50, () => quota.tryTake()));
  assert.deepEqual(
    results.map(({ ok }) => ok),
    times(50, (at) => at < 2),
  );
  assert.equal(batches(cluster).length, 3);
});

test("each take of a group fails, or fails open", async (t) => {
  let answer;
  const cluster = await node(t, () => answer);
  const options = { url: cluster.url, unavailableTimeoutMs: 50 };
  const group = (client) => times(3, () => client.quota("q").tryTake());
  const failsWith = (error) =>
    Promise.all(group(new Fermata(options)).map((take) => assert.rejects(take, error)));
  answer = problem(404, "unknown_quota");
  await failsWith({ code: "unknown_quota" });
  answer = [200, { granted: 4 }];
  await failsWith({ code: "unexpected_response" });
  answer = problem(503, "no_leader");
  await failsWith(Unavailable);

  const open = new Fermata({ ...options, failOpen: true, logger: { warn() {} } });
  assert.ok((await Promise.all(group(open))).every(({ ok }) => ok));
  const sent = cluster.bodies("/take").length;
  assert.ok((await Promise.all(group(open))).every(({ ok }) => ok));
  assert.equal(cluster.bodies("/take").length, sent);
  // Ends the probes.
  answer = undefined;
  await open.job("j");
});

test("call that is retried delays no other of its tick", async (t) => {
  let isFailing = true;
  const cluster = await node(
    t,
    ({ body }) => isFailing && body?.tenant && problem(503, "overloaded"),
  );
  const fermata = new Fermata(cluster.url);
  const calls = (options) => [fermata.submit("sync", options), fermata.quota("q").tryTake(options)];
  const slow = Promise.all(calls({ tenant: "slow" }));
  await Promise.all(calls({}));
  isFailing = false;
  await slow;
});

test("item with a server error is retried alone", async (t) => {
  const failures = [problem(503, "overloaded")];
  const cluster = await node(t, ({ body }) => body?.id === "a" && failures.pop());
  const fermata = new Fermata(cluster.url);
  await Promise.all(["a", "b"].map((id) => fermata.submit("sync", { id })));
  const ids = batches(cluster).map(({ body }) => body.requests.map((it) => it.body.id));
  assert.deepEqual(ids, [["a", "b"], ["a"]]);
});

test("failed batch is repeated until each call's own time is up", async (t) => {
  let isDown = false;
  const cluster = await node(t, () => isDown && [...problem(503, "no_leader"), {}]);
  const fermata = new Fermata({ url: cluster.url, unavailableTimeoutMs: 50 });
  const permit = await fermata.quota("q").acquire();
  isDown = true;
  const released = permit.release();
  await Promise.all(times(3, () => assert.rejects(fermata.submit("sync"), Unavailable)));
  const failed = cluster.bodies("/completed").length;
  isDown = false;
  await released;
  await eventually(() => cluster.bodies("/completed").length > failed);
});

test("bad input fails no other call", async (t) => {
  const cluster = await node(t, ({ body, isItem }) => {
    if (body?.event !== "bad") return undefined;
    return isItem ? [...problem(400, "whole"), {}] : problem(400, "own");
  });
  const fermata = new Fermata(cluster.url);
  const inputs = {
    good: { user: "corp\\udo" },
    big: { text: "x".repeat(70_000) },
    surrogate: { text: "\ud800" },
  };
  const circular = {};
  circular.self = circular;
  await Promise.all([
    ...Object.entries(inputs).map(([event, params]) => fermata.submit(event, { params })),
    assert.rejects(fermata.submit("circular", { params: circular }), TypeError),
    assert.rejects(fermata.submit("bad"), { code: "own" }),
  ]);
  const alone = cluster.exchanges.filter(({ path }) => path === "/v1/jobs");
  assert.deepEqual(alone.map(({ body }) => body.event).sort(), ["bad", "big", "surrogate"]);
});

test("batch stays under 1 MiB", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  const params = { text: "€".repeat(60_000) };
  await Promise.all(times(8, () => fermata.submit("sync", { params })));
  assert.ok(batches(cluster).every(({ text }) => Buffer.byteLength(text) < 1024 * 1024));
});

test("aborted call is not sent, or leaves its batch to the others", async (t) => {
  let respond;
  const held = new Promise((resolve) => (respond = resolve));
  const cluster = await node(t, ({ path }) => path.endsWith("/take") && held);
  const quota = new Fermata(cluster.url).quota("q");
  const [early, late] = times(2, () => new AbortController());
  const first = quota.acquire({ signal: early.signal });
  const second = quota.tryTake({ signal: late.signal });
  const third = quota.tryTake();
  early.abort();
  await assert.rejects(first, { name: "AbortError" });
  await eventually(() => cluster.bodies("/take").length === 2);
  late.abort();
  await assert.rejects(second, { name: "AbortError" });
  respond([200, {}]);
  assert.ok((await third).ok);
  assert.equal(batches(cluster).length, 1);
  assert.deepEqual(cluster.bodies("/v1/jobs"), []);
});

test("withdrawal of a take follows the response to it", async (t) => {
  let respond;
  const held = new Promise((resolve) => (respond = resolve));
  const cluster = await node(t, ({ url }) => url.includes("/take?") && held);
  const fermata = new Fermata(cluster.url);
  const controller = new AbortController();
  const take = fermata.quota("q").take({ signal: controller.signal });
  await eventually(() => cluster.requests.length);
  controller.abort();
  await fermata.job("j");
  assert.equal(cluster.bodies("/take").length, 1);
  respond([202, { id: "t" }]);
  await assert.rejects(take, { name: "AbortError" });
  const [sent, withdrawal] = cluster.requests.filter(({ path }) => path.endsWith("/take"));
  assert.equal(withdrawal.url, "/v1/quotas/q/take");
  assert.equal(withdrawal.headers["idempotency-key"], sent.headers["idempotency-key"]);
});

test("waiting take ends as the watch reports", async (t) => {
  const cluster = await node(t, ({ body }) => body?.tenant && [202, { id: body.tenant }]);
  const quota = new Fermata(cluster.url).quota("q");
  cluster.report(ended("a"));
  cluster.report({ id: "b", state: "aborted", reason: "cancelled", ended_at: "2027" });
  await quota.take({ tenant: "a" });
  await assert.rejects(quota.take({ tenant: "b" }), { status: 409, code: "final" });
  assert.equal(cluster.bodies("/take").length, 2);
});

test("waiters of many tenants share a few sockets and renew together", async (t) => {
  const cluster = await node(t, queues);
  const quota = new Fermata(cluster.url).quota("q");
  const run = (at) => quota.run((permit) => permit.id, { tenant: `t${at}`, leaseMs: 3000 });
  const all = Promise.all(times(500, run));
  await eventually(() => watched(cluster).size === 500);
  await eventually(() => cluster.bodies("/heartbeat").length >= 500);
  assert.ok(batches(cluster).length <= 12);
  for (const id of watched(cluster)) cluster.report(started(id));
  assert.deepEqual(new Set(await all), watched(cluster));
  assert.ok(cluster.sockets.size <= 9);
});

test("backlog of submissions delays no renewal or release", async (t) => {
  let respond;
  const held = new Promise((resolve) => (respond = resolve));
  const cluster = await node(t, ({ body }) => body?.event && held);
  const fermata = new Fermata(cluster.url);
  const permit = await fermata.quota("q").acquire({ leaseMs: 1000 });
  const backlog = Promise.all(times(300, () => fermata.submit("sync")));
  await eventually(() => cluster.bodies("/heartbeat").length);
  await permit.release();
  assert.equal(cluster.bodies("/v1/jobs").length, 301);
  respond(QUEUED);
  await backlog;
});

test("failed or expired watch is sent again under a new ID", async (t) => {
  const faults = [problem(503, "no_leader"), [200, { expired: true }]];
  const cluster = await node(t, ({ body }) => body?.wait_ms && faults.pop());
  const job = await new Fermata(cluster.url).submit("sync");
  const waits = Promise.all([job.wait(), job.wait()]);
  const firsts = () => polls(cluster).filter(({ body }) => body.new);
  await eventually(() => firsts().length === 3);
  assert.equal(new Set(firsts().map(({ path }) => path)).size, 3);
  assert.deepEqual(firsts().at(-1).body.end, [job.id]);
  cluster.report(ended(job.id));
  assert.ok((await waits).every(({ succeeded }) => succeeded));
});

test("wait fails for an unknown job and in an outage, and ends alone", async (t) => {
  let fault;
  const cluster = await node(t, ({ method, body }) =>
    method === "GET" ? problem(404, "unknown_job") : body?.number && fault,
  );
  const fermata = new Fermata({ url: cluster.url, unavailableTimeoutMs: 50 });
  const job = await fermata.submit("sync");
  fault = [200, { unknown: [job.id] }];
  await assert.rejects(job.wait(), { code: "unknown_job" });
  fault = problem(503, "no_leader");
  await assert.rejects(job.wait(), Unavailable);
  fault = undefined;
  const other = job.wait();
  await assert.rejects(job.wait({ signal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
  cluster.report(ended(job.id));
  assert.ok((await other).ended);
});

test("start is not handed over on a stale lease", async (t) => {
  const cluster = await node(t, ({ path }) => {
    if (path.endsWith("/heartbeat")) return HANG;
    return path === "/v1/jobs" && cluster.bodies(path).length === 1 && QUEUED;
  });
  const done = new Fermata(cluster.url).quota("q").run(() => {}, { leaseMs: 1000 });
  // The second heartbeat follows the first one's timeout, after more than half of the lease.
  await eventually(() => cluster.bodies("/heartbeat").length === 2);
  cluster.report(started(cluster.bodies("/v1/jobs")[0].id));
  await done;
  assert.equal(cluster.bodies("/v1/jobs").length, 2);
});
