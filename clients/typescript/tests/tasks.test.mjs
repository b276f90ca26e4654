// What a task checks and sends. task-workers.test.mjs and idle.test.mjs use real nodes.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Fermata, RunningJob, SubmitManyError, Unavailable } from "fermata-client";
import { eventually, node, problem } from "./stand-in.mjs";
import { working } from "./working.mjs";

const noop = () => {};
const outcomesOf = (submitted) => submitted.then(assert.fail, (error) => error.outcomes);
const DECLARED = [200, { tasks: [], warnings: [] }];

async function connect(t, respond, options) {
  const cluster = await node(t, (it) => respond?.(it) || (it.path.includes("/tasks/") && DECLARED));
  return { cluster, fermata: new Fermata({ url: cluster.url, ...options }) };
}

test("declaration sends nothing, and later only what the code sets", async (t) => {
  const { cluster, fermata } = await connect(t);
  const alert = fermata.task("alert", noop);
  const options = {
    ...{ max: 2, rate: "1k/1m", key: "smtp", quota: fermata.quota("mail", { max: 3 }) },
    ...{ retries: 0, retryDelayMs: 1001, retryBackoff: 2, retryOn: [Error], timeLimitMs: 1 },
    ...{ schedule: ["0 2 * * *"], timeZone: "UTC", notify: alert, priority: -1 },
    limits: [{ type: "job", capKey: "crm" }],
  };
  assert.equal(fermata.task("send", options, noop).name, "send");
  fermata.worker();
  assert.equal(cluster.sockets.size, 0);
  await fermata.defineTasks({ dryRun: true });
  await fermata.defineTasks();
  const send = {
    ...{ name: "send", max: 2, rate: { count: 1000, per_seconds: 60 }, key: "smtp", quota: "mail" },
    ...{ retries: 0, retry_delay_s: 2, retry_backoff: 2, time_limit_s: 1 },
    ...{ schedule: ["0 2 * * *"], time_zone: "UTC", notify: "alert", priority: -1 },
    limits: [{ type: "job", cap_key: "crm" }],
  };
  const tasks = [{ name: "alert" }, send];
  assert.deepEqual(
    cluster.requests.map(({ path, body }) => [path, body]),
    [
      ["/v1/tasks/define", { tasks, dry_run: true }],
      ["/v1/quotas/mail/declare", { max: 3 }],
      ["/v1/tasks/define", { tasks }],
    ],
  );
});

test("bad declaration names the option", () => {
  for (const [options, message] of [
    [{ max: "5" }, /invalid max/],
    [{ rate: 5 }, /invalid rate/],
    [{ rate: "5/month" }, /use a quota/],
    [{ rate: "tokens=5/1m" }, /use a quota/],
    [{ key: "smtp" }, /key: it requires rate/],
    [{ retryDelayMs: 0 }, /retryDelayMs: it requires retries/],
    [{ retryOn: [Error] }, /retryOn: it requires retries/],
    [{ retries: 1, retryOn: Error }, /invalid retryOn/],
    [{ retries: 1, retryOn: [() => true] }, /invalid retryOn/],
    [{ retries: 1, retryBackoff: 1.5 }, /invalid retryBackoff/],
    [{ schedule: [5] }, /invalid schedule/],
    [{ notify: noop }, /invalid notify/],
    [{ quota: { name: "q" } }, /invalid quota/],
  ]) {
    assert.throws(() => new Fermata().task("t", options, noop), message);
  }
  assert.throws(() => new Fermata().task("a b", noop), /invalid task name/);
  assert.throws(() => new Fermata().task("t", {}), /invalid handler/);
  assert.throws(() => new Fermata().task("t", function* () {}), /does not yield/);
});

test("bad worker for tasks names the mistake", () => {
  const fermata = new Fermata();
  assert.throws(() => fermata.worker({ maxJobs: 1 }), /has no tasks/);
  const send = fermata.task("send", noop);
  assert.throws(() => fermata.worker({ maxJob: 1 }), /unknown option "maxJob"/);
  assert.throws(() => fermata.worker({ send }), /use worker\(\[send\]\)/);
  assert.throws(() => fermata.worker([send, noop]), /invalid tasks\[1\]/);
  for (let at = 0; at < 1024; at++) fermata.task(`t${at}`, noop);
  assert.throws(() => fermata.worker(), /got 1025, expected 1 to 1024/);
});

test("params that JSON would change are rejected before anything is sent", async (t) => {
  const { cluster, fermata } = await connect(t);
  const send = fermata.task("send", noop);
  const parent = fermata.task("parent", (params) => send.spawn(params));
  const circle = {};
  circle.next = circle;
  class Account {
    id = 1;
    close() {}
  }
  for (const [params, message] of [
    [{ day: new Date() }, "params.day: got an object of type Date"],
    [{ rows: [{}, { ids: new Set() }] }, "params.rows[1].ids: got an object of type Set"],
    [{ by: new Map() }, "params.by: got an object of type Map"],
    [{ error: new Error() }, "params.error: got an object of type Error"],
    [{ data: Buffer.alloc(1) }, "params.data: got an object of type Buffer"],
    [{ it: new (class Admin extends Account {})() }, "params.it: got an object of type Admin"],
    [{ done: noop }, "params.done: got a function"],
    [{ mean: NaN }, "params.mean: got NaN"],
    [{ names: [undefined] }, "params.names[0]: got undefined"],
    [{ "a\nb": NaN }, 'params["a\\nb"]: got NaN'],
    [circle, "params.next: got a circular reference"],
    [[1], "params: got [ 1 ]"],
  ]) {
    const matches = (error) => error instanceof TypeError && error.message.includes(message);
    await assert.rejects(send.submit(params), matches);
    await assert.rejects(send.submitMany([{}, params]), matches);
    await assert.rejects(fermata.submit("e", { params }), matches);
    await assert.rejects(fermata.submitMany([{ event: "e", params }]), matches);
    assert.throws(() => new RunningJob().spawn("e", { params }), matches);
    assert.throws(() => parent(params, new RunningJob()), matches);
  }
  await assert.rejects(send.submitMany([{}, { a: NaN }]), /paramsList\[1\]: invalid params\.a/);
  await assert.rejects(send.options({ id: "a" }).submitMany([{}]), /invalid id/);
  await assert.rejects(send.submitMany([{}], { dedupKey: "a" }), /invalid dedupKey/);
  await assert.rejects(fermata.submitMany([{ event: "e" }, {}]), /jobs\[1\]: invalid event/);
  assert.deepEqual(cluster.requests, []);

  const point = new (class {
    x = 1;
  })();
  await send.submit({ point, absent: undefined, bare: Object.create(null), same: [point, null] });
  const [{ params }] = cluster.bodies("/v1/jobs");
  assert.deepEqual(params, { point: { x: 1 }, bare: {}, same: [{ x: 1 }, null] });
});

test("later options win, and a submission's rate has the task's key", async (t) => {
  const { cluster, fermata } = await connect(t);
  const keyed = fermata.task("keyed", { rate: "1/1m", key: "smtp" }, noop);
  const time = { type: "time", duration: 5 };
  const fast = keyed.options({ rate: "5/1s", tenant: "a", priority: 1 }).options({ tenant: "b" });
  await fast.submit({}, { priority: undefined, limits: [time] });
  await fast.submit({}, { key: "own", priority: 2 });
  await fermata.task("plain", noop).submit(undefined, { rate: "5/1s" });
  await keyed.submit();
  const rate = (key) => {
    return { type: "rate", key, count: 5, per_seconds: 1, style: "sliding", mode: "wait" };
  };
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map(({ tenant, priority, limits }) => [tenant, priority, limits]),
    [
      ["b", 1, [time, rate("smtp")]],
      ["b", 2, [rate("own")]],
      [undefined, undefined, [rate("task:plain")]],
      [undefined, undefined, undefined],
    ],
  );
  await assert.rejects(keyed.submit({}, { key: "own" }), /requires rate/);
});

test("plain call has the given job, the running one, or a made-up one", async () => {
  const fermata = new Fermata();
  const inner = fermata.task("inner", async (_, job) => {
    await null;
    assert.equal(fermata.currentJob(), job);
    return job;
  });
  const outer = fermata.task("outer", () => inner());
  const job = new RunningJob();
  assert.equal(await outer({}, job), job);
  const { event, params } = await inner({ a: 1 });
  assert.deepEqual([event, params], ["inner", { a: 1 }]);
  assert.deepEqual([{ n: 1 }, { n: 2 }].map(fermata.task("n", ({ n }) => n)), [1, 2]);
  assert.throws(() => inner({}, { tenant: "acme" }), /options belong to submit/);
  assert.throws(() => fermata.currentJob(), /needs a running job/);
});

test("spawn needs a job that keeps its children, and a child's options", () => {
  const fermata = new Fermata();
  const child = fermata.task("child", noop);
  const parent = fermata.task("parent", (options) => child.options(options).spawn({ n: 1 }));
  const job = new RunningJob();
  parent({ delayMs: 1500, tenant: "a" }, job);
  assert.deepEqual(job.spawned, [{ event: "child", tenant: "a", delay_s: 2, params: { n: 1 } }]);
  assert.throws(() => parent({ rate: "1/1s" }, job), /unknown option "rate"/);
  assert.throws(() => parent({}), /"parent" was called directly/);
  assert.throws(() => child.spawn(), /child\.spawn\(\) needs a running job/);
});

test("submission of a missing event fails with the reason why it cannot be created", async (t) => {
  const { cluster, fermata } = await connect(t, ({ path }) =>
    path === "/v1/jobs" ? problem(404, "event_missing") : problem(403, "forbidden"),
  );
  const send = fermata.task("send", noop);
  fermata.task("other", noop);
  await assert.rejects(send.submit(), { status: 403 });
  const outcomes = await outcomesOf(
    fermata.submitMany(["send", "x", "send"].map((event) => ({ event }))),
  );
  assert.deepEqual(
    outcomes.map(({ status }) => status),
    [403, 404, 403],
  );
  assert.deepEqual(
    cluster.bodies("/declare"),
    Array(2).fill({ tasks: [{ name: "send" }], sender: "submitter" }),
  );
});

test("submitMany throws unless every item has become a job", async (t) => {
  const { fermata } = await connect(t, ({ body }) => body?.params?.n && problem(429, "queue_full"));
  const send = fermata.task("send", noop);
  assert.deepEqual(await send.submitMany([]), []);
  assert.equal((await send.submitMany([{}, {}])).length, 2);
  await assert.rejects(send.submitMany([{}, { n: 1 }, { n: 2 }]), (error) => {
    assert.ok(error instanceof SubmitManyError);
    assert.equal(error.message, "2 of 3 submissions failed; the first: queue_full");
    assert.equal(error.cause, error.outcomes[1]);
    const names = error.outcomes.map((it) => it.name ?? it.state);
    assert.deepEqual(names, ["active", "QueueFull", "QueueFull"]);
    return true;
  });
});

test("durations that the cluster times may be long, and a negative delay is none", async (t) => {
  const { cluster, fermata } = await connect(t);
  const [monthMs, monthS] = [30 * 86_400_000, 30 * 86_400];
  const send = fermata.task("send", { retries: 1, retryDelayMs: -1, timeLimitMs: monthMs }, noop);
  await fermata.defineTasks();
  const [{ retry_delay_s, time_limit_s }] = cluster.bodies("/define")[0].tasks;
  assert.deepEqual([retry_delay_s, time_limit_s], [0, monthS]);
  const job = new RunningJob();
  for (const delayMs of [monthMs, -1, -5000]) {
    await send.submit({}, { delayMs, delayMaxMs: delayMs, queueTimeoutMs: monthMs });
    job.spawn("send", { delayMs });
  }
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((it) => [it.delay_s, it.delay_max_s, it.queue_timeout_s]),
    [monthS, 0, 0].map((delay) => [delay, delay, monthS]),
  );
  assert.deepEqual(
    job.spawned.map((it) => it.delay_s),
    [monthS, 0, 0],
  );
  await fermata.quota("q").backoff(monthMs);
  assert.equal(cluster.bodies("/backoff")[0].for_s, monthS);
  for (const options of [{ delayMs: NaN }, { delayMs: Infinity }, { queueTimeoutMs: -1 }]) {
    await assert.rejects(send.submit({}, options), RangeError);
  }
});

test("outage during submitMany leaves the outcomes of the accepted jobs", async (t) => {
  const respond = ({ body }) => body?.params?.n >= 1500 && problem(503, "no_leader");
  const { cluster, fermata } = await connect(t, respond, { unavailableTimeoutMs: 200 });
  const list = Array.from({ length: 2000 }, (_, n) => ({ n }));
  const outcomes = await outcomesOf(fermata.task("send", noop).submitMany(list));
  const ids = Map.groupBy(cluster.bodies("/v1/jobs"), ({ params }) => params.n);
  outcomes.forEach((outcome, n) => {
    if (n < 1500) assert.equal(outcome.id, ids.get(n)[0].id);
    else assert.ok(outcome instanceof Unavailable);
    assert.equal(new Set(ids.get(n).map(({ id }) => id)).size, 1);
  });
  assert.ok(cluster.exchanges.every(({ body }) => (body?.requests?.length ?? 0) <= 1000));
});

test("worker declares through an outage, and fails if its key may not", async (t) => {
  let isDown = true;
  const respond = () => (isDown ? problem(503, "no_leader") : problem(403, "forbidden"));
  const logger = { warn: () => (isDown = false) };
  const { cluster, fermata } = await connect(t, respond, { unavailableTimeoutMs: 50, logger });
  fermata.task("send", noop);
  await assert.rejects(fermata.worker().run(), { status: 403 });
  assert.ok(cluster.requests.every(({ path }) => !path.startsWith("/v1/servers")));
});

test("retryOn declines a retry of other errors, but not of a throttle", async (t) => {
  const fail = (error, report = {}) => {
    return (_, job) => (job.report(report), Promise.reject(error));
  };
  const handlers = {
    listed: fail(new (class extends RangeError {})()),
    other: fail(new TypeError()),
    throttled: fail(new TypeError(), { throttled: 1 }),
    insists: fail(new TypeError(), { retry: true }),
  };
  const task = { retries: 1, retryOn: [RangeError] };
  const { result, finish } = await working(t, handlers, { task });
  const results = await Promise.all(Object.keys(handlers).map(result));
  assert.deepEqual(
    results.map(({ retry, isPermanent }) => [retry, isPermanent]),
    [undefined, false, undefined, true].map((retry) => [retry, undefined]),
  );
  await finish();
});

test("retryOn does not keep an interrupted job from being requeued", async (t) => {
  const cause = await promisify(execFile)("false").catch((error) => error);
  let fail;
  const handlers = { convert: () => new Promise((_, reject) => (fail = reject)) };
  const task = { retries: 1, retryOn: [RangeError] };
  const requeued = [{ job: "convert", attempt: 1, state: "queued" }];
  const respond = ({ body }, reply) => body?.completed?.length && reply({ completed: requeued });
  const { worker, ran, result } = await working(t, handlers, { task, respond });
  await eventually(() => fail);
  worker.drain();
  fail(cause);
  const { requeue, retry } = await result("convert");
  assert.deepEqual([requeue, retry], [true, undefined]);
  await ran;
});
