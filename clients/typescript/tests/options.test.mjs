import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, RunningJob } from "fermata-client";
import { startNode } from "fermata-client/testing";
import { node } from "./stand-in.mjs";

/** Methods that take a cost or headers, or are internal. `release` has its own test. */
const WITHOUT_OPTIONS = [
  "settle",
  "reportLimits",
  "release",
  "settleActual",
  "lendTo",
  "noteFailedStatus",
  "noteResponse",
  "fail",
  "end",
  "requeue",
];

const methodsOf = (object) =>
  Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(object)))
    .filter(([name, { value }]) => value && name !== "constructor")
    .map(([name]) => `${object.constructor.name.replace(/^_/, "")}.${name}`);

test("every constructor and method rejects an unknown option, unless it is undefined", async (t) => {
  const ended = [200, { id: "j", state: "complete", ended_at: "2027" }];
  const cluster = await node(t, ({ path }) => {
    if (path === "/v1/tasks/define") return [200, { tasks: [] }];
    if (path.includes("/tenants/")) return [200, { condition: {} }];
    return path.startsWith("/v1/jobs/j") && ended;
  });
  cluster.report(ended[1]);
  const { url } = cluster;
  const fermata = new Fermata(url);
  const [quota, job] = [fermata.quota("q"), await fermata.job("j")];
  const task = fermata.task("task", () => {});
  const refusal = () => undefined;
  // Each call, and an option that its error must suggest.
  const calls = {
    "new Fermata": [(it) => new Fermata({ url, ...it }), "failOpen"],
    "new Fermata with a URL": [(it) => new Fermata(url, it), "url"],
    "Fermata.quota": [(it) => fermata.quota("other", it), "perTenant"],
    "Fermata.defineQuota": [(it) => fermata.defineQuota("q", it), "reservePercent"],
    perTenant: [(it) => fermata.defineQuota("q", { perTenant: it }), "queue"],
    "Fermata.fetch": [(it) => fermata.fetch("openai", { quota: "q", ...it }), "quota"],
    "Fermata.context": [(it) => fermata.context(it, () => {}), "tenant"],
    "Fermata.submit": [(it) => fermata.submit("e", it), "params"],
    "Fermata.submitMany": [(it) => fermata.submitMany([{ event: "e", ...it }]), "params"],
    "Fermata.task": [(it) => fermata.task("t", it, () => {}), "retryOn"],
    "Fermata.defineTasks": [(it) => fermata.defineTasks(it), "dryRun"],
    "Fermata.currentJob": [(it) => new Fermata().task("c", () => fermata.currentJob(it))(), "none"],
    "Task.submit": [(it) => task.submit({}, it), "rate"],
    "Task.submitMany": [(it) => task.submitMany([{}], it), "rate"],
    "Task.options": [(it) => task.options(it), "rate"],
    "Task.spawn": [
      (it) => new Fermata().task("s", () => task.spawn({}, it))({}, new RunningJob()),
      "cost",
    ],
    "Fermata.job": [(it) => fermata.job("j", it), "none"],
    "Fermata.worker": [(it) => fermata.worker({ a() {} }, it), "maxJobs"],
    "new RunningJob": [(it) => new RunningJob(it), "params"],
    "Quota.run": [(it) => quota.run(() => {}, it), "leaseMs"],
    "Quota.acquire": [async (it) => (await quota.acquire(it)).release(), "leaseMs"],
    "Quota.take": [(it) => quota.take(it), "timeoutMs"],
    "Quota.tryTake": [(it) => quota.tryTake(it), "signal"],
    "Quota.charge": [(it) => quota.charge(it), "cost"],
    "Quota.backoff": [(it) => quota.backoff(1, it), "tenant"],
    "Quota.tenant": [(it) => quota.tenant("acme", it), "none"],
    "Quota.credit": [(it) => quota.credit("5/month", it), "idempotencyKey"],
    "Quota.clearCredits": [(it) => quota.clearCredits("month", it), "tenant"],
    "Quota.usage": [(it) => quota.usage({ month: "2026-11", ...it }), "by"],
    "Quota.assign": [(it) => quota.assign("acme", { plan: "gold", ...it }), "startsOn"],
    "Quota.unassign": [(it) => quota.unassign("acme", it), "none"],
    "Quota.assignPlan": [(it) => quota.assignPlan("acme", "gold", it), "none"],
    "Quota.unassignPlan": [(it) => quota.unassignPlan("acme", it), "none"],
    "Permit.throttled": [(it) => quota.run((permit) => permit.throttled(1, it)), "tenantOnly"],
    plan: [(it) => fermata.defineQuota("q", { plans: { gold: it } }), "weight"],
    "Quota.fetch": [(it) => quota.fetch("openai", it), "maxHoldMs"],
    preset: [(it) => quota.fetch({ refusal, ...it }), "usage"],
    price: [(it) => quota.fetch("openai", { prices: { m: { input: 1, ...it } } }), "cachedInput"],
    "Job.wait": [(it) => job.wait(it), "signal"],
    "Job.children": [(it) => job.children(it), "none"],
    "RunningJob.spawn": [(it) => new RunningJob().spawn("e", it), "tenant"],
    "Job.cancel": [(it) => job.cancel(it), "none"],
    "Job.promote": [(it) => job.promote(it), "priority"],
    "Job.retry": [(it) => job.retry(it), "none"],
  };
  const methods = [fermata, quota, job, await quota.run((permit) => permit)].flatMap(methodsOf);
  const isCovered = (name) => name in calls || WITHOUT_OPTIONS.includes(name.split(".")[1]);
  assert.deepEqual(
    methods.filter((name) => !isCovered(name)),
    [],
  );
  for (const [name, [call, allowed]] of Object.entries(calls)) {
    await assert.rejects(
      async () => call({ typo: 1 }),
      new RegExp(`typo.*expected.*${allowed}`),
      name,
    );
    await call({ typo: undefined });
  }
  await assert.rejects(startNode({ typo: 1 }), /"typo": expected none/);
});

test("release warns of an option, and still frees the slot", async (t) => {
  const cluster = await node(t);
  const warn = t.mock.fn();
  const permit = await new Fermata({ url: cluster.url, logger: { warn } }).quota("q").acquire();
  await permit.release({ cost: { tokens: 1 } });
  assert.match(warn.mock.calls[0].arguments[0], /unknown option "cost".*settle/);
  assert.equal(cluster.bodies("/completed").length, 1);
});

test("limits accept camel case and the API's names, but not both", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  const limits = [
    { type: "job", cap_key: "crm" },
    { type: "rate", key: "mail", count: 1, per_seconds: 60 },
  ];
  const camelCase = [
    { type: "job", capKey: "crm" },
    { type: "rate", key: "mail", count: 1, perSeconds: 60 },
  ].map(Object.freeze);
  await fermata.submit("e", { limits });
  await fermata.submit("e", { limits: camelCase });
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((body) => body.limits),
    [limits, limits],
  );
  const both = [{ type: "job", capKey: "a", cap_key: "b" }];
  await assert.rejects(fermata.submit("e", { limits: both }), /limits\[0\].*capKey and cap_key/);
});

test("option of the wrong type is rejected", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  const quota = fermata.quota("q");
  const calls = {
    failOpen: () => new Fermata({ failOpen: "true" }),
    definition: () => fermata.quota("q", "100/1m"),
    perTenant: () => fermata.quota("q", { perTenant: new Map() }),
    preset: () => quota.fetch(["openai"]),
    prices: () => quota.fetch("openai", { prices: new Map() }),
    cost: () => quota.charge({ cost: new Map([["tokens", 5]]) }),
    params: () => fermata.submit("e", { params: new Map() }),
  };
  for (const [name, call] of Object.entries(calls)) {
    await assert.rejects(async () => call(), new RegExp(`TypeError: invalid ${name}:`));
  }
  assert.throws(() => new Fermata({ apiKey: ["secret"] }), /apiKey: got Array, expected a string$/);
  await assert.rejects(quota.tryTake({ timeoutMs: 5 }), /unknown option "timeoutMs"/);
  assert.deepEqual(cluster.requests, []);
});
