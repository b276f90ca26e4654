// Spawning children, and reading them and earlier steps.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { Fermata, NO_TENANT, RunningJob } from "fermata-client";
import { eventually, HANG, node, problem } from "./stand-in.mjs";
import { working } from "./working.mjs";

const SUCCEEDED = { state: "complete", result: "succeeded", code: 0, ended_at: "2027" };

const isUpload = ({ method, path }) => method === "POST" && path.endsWith("/children");
const lastLine = ({ description }) => description.split("\n").at(-1);
const spawnsOne = (job) => (job.spawn("child"), "value");

test("spawn records a copy of each child", () => {
  const job = new RunningJob();
  const params = { id: 2n ** 60n };
  job.spawn("a", { params, tenant: "acme", cost: { tokens: 1.5 }, priority: -1, delayMs: 500 });
  params.id = 0;
  new Fermata().context({ tenant: "other" }, () => job.spawn("b", { delayMs: 1500 }));
  const first = { params: { id: 2n ** 60n }, tenant: "acme", cost: { tokens: 2 }, priority: -1 };
  assert.deepEqual(job.spawned, [
    { event: "a", ...first, delay_s: 1 },
    { event: "b", tenant: "other", delay_s: 2 },
  ]);
});

test("bad child names the field", () => {
  const job = new RunningJob();
  for (const [options, message] of [
    [{ dedupKey: "a" }, /dedupKey: a child cannot have one/],
    [{ quota: "a" }, /unknown option "quota"/],
    [{ params: new Map() }, /invalid params/],
    [{ params: { text: "é".repeat(33_000) } }, /invalid params: got more than 65536 bytes/],
    [{ tenant: NO_TENANT }, /invalid tenant/],
    [{ priority: NaN }, /invalid priority/],
    [{ cost: { tokens: -1 } }, /invalid cost.tokens/],
    [{ delayMs: "1m" }, /invalid delayMs/],
    [{ delay: 3000 }, /unknown option "delay".*delayMs/],
  ]) {
    assert.throws(() => job.spawn("a", options), message);
  }
  assert.throws(() => job.spawn({ event: "a" }), /invalid event/);
  assert.deepEqual(job.spawned, []);
  for (let count = 0; count < 100_000; count++) job.spawn("a");
  assert.throws(() => job.spawn("a"), /at most 100000 children/);
});

test("children are sent in order and in bounded parts, before the completion", async (t) => {
  const a = (job) => {
    for (let id = 0; id < 2100; id++) {
      job.spawn("child", { params: { id, text: id < 40 ? "a".repeat(60_000) : "" } });
    }
  };
  const { cluster, result, finish } = await working(t, { a });
  const { code, children, spawned } = await result("a");
  assert.deepEqual([code, children, spawned], [0, 2100, undefined]);
  await finish();
  let sent = 0;
  for (const { body, text } of cluster.requests.filter(isUpload)) {
    assert.deepEqual([body.attempt, body.offset], [1, sent]);
    assert(body.children.length <= 1000 && text.length < 1024 * 1024);
    for (const { params } of body.children) assert.equal(params.id, sent++);
  }
  assert.equal(sent, 2100);
  const completedAt = cluster.requests.findIndex(({ body }) => body?.completed?.length);
  assert(cluster.requests.findLastIndex(isUpload) < completedAt);
});

test("a swallowed error of spawn fails the attempt", async (t) => {
  const a = (job) => {
    job.spawn("child");
    assert.throws(() => job.spawn("child", { dedupKey: "a" }));
    return 1;
  };
  const { cluster, result, finish } = await working(t, { a });
  const completion = await result("a");
  await finish();
  assert.deepEqual([completion.code, completion.value], [1, undefined]);
  assert.match(lastLine(completion), /a child cannot have one/);
  assert(!cluster.requests.some(isUpload));
});

test("an attempt that fails or is refused sends no children, and cannot spawn later", async (t) => {
  let ended;
  const { cluster, result, finish } = await working(t, {
    fails: (job) => (spawnsOne((ended = job)), Promise.reject(new Error("gone"))),
    refused: (job) => (spawnsOne(job), job.report({ throttled: 1 })),
  });
  for (const job of ["fails", "refused"]) assert.equal((await result(job)).children, undefined);
  await finish();
  assert(!cluster.requests.some(isUpload));
  assert.throws(() => ended.spawn("child"), /its handler has returned/);
});

test("a rejected upload fails the attempt with the cause", async (t) => {
  const rejection = problem(404, "event_missing", { detail: 'event "child" not found' });
  const respond = (request) => isUpload(request) && rejection;
  const { result, finish } = await working(t, { a: spawnsOne }, { respond });
  const completion = await result("a");
  await finish();
  const { code, value, children } = completion;
  assert.deepEqual([code, value, children], [1, undefined, undefined]);
  assert.equal(lastLine(completion), 'cannot spawn: event "child" not found');
});

test("an upload outlasts an outage and a drain, and holds up no other job", async (t) => {
  let isDown = true;
  const respond = (request) => isUpload(request) && isDown && problem(503, "no_leader");
  const gate = Promise.withResolvers();
  const handlers = { a: spawnsOne, b: () => gate.promise };
  const { cluster, worker, ran, polls, result } = await working(t, handlers, { respond });
  await eventually(() => cluster.requests.filter(isUpload).length > 1);
  gate.resolve();
  await result("b");
  worker.drain();
  const { holds } = await eventually(() => polls().findLast((it) => it.draining));
  assert(holds.some(({ job }) => job === "a"));
  isDown = false;
  await ran;
  const { code, children, value } = await result("a");
  assert.deepEqual([code, children, value], [0, 1, "value"]);
});

/** Returns once the worker's only job has begun an upload that gets no response. */
async function uploading(t, options) {
  const respond = (request) => isUpload(request) && HANG;
  const work = await working(t, { a: spawnsOne }, { respond, ...options });
  await eventually(() => work.cluster.requests.some(isUpload));
  return work;
}

test("a cancellation ends an upload", async (t) => {
  const { update, result, finish } = await uploading(t);
  await update({ stop: [{ job: "a", attempt: 1, reason: "cancelled" }] });
  const { code, children, value, requeue } = await result("a");
  assert.deepEqual([code, children, value, requeue], [75, undefined, undefined, undefined]);
  await finish();
});

test("the drain timeout interrupts an upload", async (t) => {
  const { result, finish } = await uploading(t, { drainTimeoutMs: 1, graceMs: 1 });
  await assert.rejects(finish(), /not requeued: 1, results not reported: 0/);
  const { code, children, requeue } = await result("a");
  assert.deepEqual([code, children, requeue], [75, undefined, true]);
});

test("children are read page by page", async (t) => {
  const counts = { total: 2, succeeded: 1, failed: 1 };
  const pages = {
    null: { items: [{ ...SUCCEEDED, id: "a", parent: "p", value: 12 }], after: "1&" },
    "1&": { items: [], after: "2" },
    2: { items: [{ ...SUCCEEDED, id: "b", code: 1, tenant: "acme", error: "gone" }] },
  };
  const cluster = await node(t, ({ url, path }) => {
    if (path === "/v1/jobs/p") return [200, { id: "p", state: "active", child_counts: counts }];
    return [200, pages[new URL(url, cluster.url).searchParams.get("after")]];
  });
  const parent = await new Fermata(cluster.url).job("p");
  assert.deepEqual(parent.childCounts, counts);
  const [a, b, ...rest] = await Array.fromAsync(parent.children());
  assert.deepEqual([a.succeeded, a.value, a.parent], [true, 12, "p"]);
  assert.deepEqual([b.succeeded, b.error, b.tenant, rest], [false, "gone", "acme", []]);
});

test("earlier steps are read on first use, through the step's own job", async (t) => {
  const steps = {
    count: { result: "succeeded", value: 2 },
    sync: { result: "failed", job: "other", error: "1 of 2 children failed" },
    mail: { result: "skipped" },
  };
  const responses = [problem(403, "forbidden"), [200, { steps }]];
  const respond = ({ url }) => {
    if (url === "/v1/jobs/a/steps") return responses.shift();
    const items = [{ ...SUCCEEDED, id: "c", value: 5 }];
    return url === "/v1/jobs/a/children?limit=1000&step=sync" && [200, { items }];
  };
  const a = async (job) => {
    await assert.rejects(job.steps, /forbidden/);
    const { count, sync } = await job.steps;
    const { mail } = await job.steps;
    assert.throws(() => sync.value, /step "sync" did not succeed: 1 of 2 children failed/);
    assert.throws(() => mail.value, /step "mail" did not succeed: skipped/);
    const [child] = await Array.fromAsync(sync.children());
    return [job.firstRun, count.value, sync.result, sync.succeeded, child.value];
  };
  const offer = { first_run: "run", has_earlier_steps: true };
  const { cluster, result, finish } = await working(t, { a, b() {} }, { offer, respond });
  assert.deepEqual((await result("a")).value, ["run", 2, "failed", false, 5]);
  await finish();
  assert.equal(cluster.bodies("/steps").length, 2);
});

test("a job without earlier steps makes no request for them", async (t) => {
  const { cluster, result, finish } = await working(t, { a: (job) => job.steps });
  assert.deepEqual((await result("a")).value, {});
  await finish();
  assert.equal(cluster.bodies("/steps").length, 0);
  const steps = { sync: { value: 1 } };
  assert.equal(await new RunningJob({ steps }).steps, steps);
});

test("a worker that is full of waiting handlers warns once", async (t) => {
  const gate = Promise.withResolvers();
  const inHandler = {};
  const handler = (job) => {
    inHandler[job.id] = AsyncLocalStorage.snapshot();
    return gate.promise;
  };
  const handlers = { a: handler, b: handler };
  const { cluster, fermata, warnings, finish } = await working(t, handlers, { maxJobs: 2 });
  await eventually(() => inHandler.a && inHandler.b);
  const [x, y] = await Promise.all(["x", "y"].map((id) => fermata.submit("other", { id })));
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const warningsAfter = (ms) => (t.mock.timers.tick(ms), warnings.length);

  const waits = [inHandler.a(() => x.wait()), inHandler.a(() => x.wait())];
  assert.equal(warningsAfter(30_000), 0);
  const brief = inHandler.b(() => y.wait());
  assert.equal(warningsAfter(29_999), 0);
  cluster.report({ ...SUCCEEDED, id: "y" });
  await brief;
  waits.push(inHandler.b(() => x.wait()));
  assert.equal(warningsAfter(29_999), 0);
  assert.equal(warningsAfter(1), 1);
  assert.match(warnings[0], /job\.spawn/);
  await inHandler.b(() => y.wait());
  assert.equal(warningsAfter(60_000), 1);

  t.mock.timers.reset();
  cluster.report({ ...SUCCEEDED, id: "x" });
  gate.resolve(Promise.all(waits).then(() => {}));
  await finish();
});
