// A process takes only its share of a quota's queue, and its other waiters wait in the process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, QueueFull, QuotaTimeout } from "fermata-client";
import { eventually, node, problem, QUEUED } from "./stand-in.mjs";

const times = (length, call) => Array.from({ length }, (_, at) => call(at));
const FULL = problem(429, "queue_full");
const TENANT_FULL = problem(429, "queue_full", { field: "tenant" });

/** A quota that grants only the tenant "free" at once. `refuse` may keep a permit from queueing. */
async function blocked(t, refuse = () => {}) {
  const queue = new Map();
  const cluster = await node(t, ({ path, body }) => {
    if (path !== "/v1/jobs" || body.tenant === "free") return undefined;
    if (body.queue_timeout_s === 0) return problem(429, "concurrency_limited");
    const refusal = refuse(body, queue);
    if (!refusal) queue.set(body.id, body.tenant);
    return refusal || QUEUED;
  });
  const grant = (count) => {
    for (const id of [...queue.keys()].slice(0, count)) {
      queue.delete(id);
      cluster.report({ id, state: "active", attempt: 1 });
    }
  };
  const quota = new Fermata(cluster.url).quota("q");
  /** Returns once the calls before it have been sent and answered. */
  const settled = async () => {
    for (let round = 0; round < 3; round++) await quota.tryTake();
  };
  return { cluster, queue, grant, quota, settled };
}

function backlog(quota, count, tenantOf) {
  const controllers = times(count, () => new AbortController());
  const acquire = ({ signal }, at) => quota.acquire({ tenant: tenantOf(at), signal });
  const results = Promise.allSettled(controllers.map(acquire));
  return async () => {
    for (const controller of controllers) controller.abort();
    assert.ok((await results).every(({ reason }) => reason.name === "AbortError"));
  };
}

test("backlog queues one permit of each tenant and 256 more, and delays no other", async (t) => {
  const { cluster, queue, quota } = await blocked(t);
  const abort = backlog(quota, 900, (at) => `t${at % 3}`);
  await eventually(() => queue.size >= 259);
  await quota.run(() => {}, { tenant: "free" });
  await assert.rejects(quota.acquire({ tenant: "t0", timeoutMs: 10 }), QuotaTimeout);
  await abort();
  assert.deepEqual([queue.size, cluster.bodies("/withdraw").length], [259, 259]);
});

test("beyond 5,000 tenants, a newcomer gets an attempt that does not queue", async (t) => {
  const { queue, quota } = await blocked(t);
  const abort = backlog(quota, 5010, (at) => `t${at}`);
  await eventually(() => queue.size >= 5000);
  await Promise.all(times(3, () => quota.run(() => {}, { tenant: "free" })));
  assert.equal(queue.size, 5000);
  await abort();
});

test("burst that overflows a short queue waits in order, and leaves room", async (t) => {
  const { cluster, queue, grant, quota, settled } = await blocked(
    t,
    (_, it) => it.size >= 20 && FULL,
  );
  const order = [];
  const burst = Promise.all(times(100, (at) => quota.run(() => order.push(at))));
  await eventually(() => cluster.bodies("/v1/jobs").length === 100);
  await settled();
  await assert.rejects(quota.acquire({ timeoutMs: 0 }), QuotaTimeout);
  grant(6);
  await eventually(() => order.length === 6);
  await settled();
  assert.deepEqual([queue.size, cluster.bodies("/v1/jobs").length], [14, 101]);
  // One at a time, because two batches in flight can arrive in either order.
  for (let count = 7; count <= 30; count++) {
    await eventually(() => queue.size > 0);
    grant(1);
    await eventually(() => order.length === count);
    await settled();
  }
  assert.deepEqual(order, times(30, Number));
  await eventually(() => grant(5) ?? order.length === 100);
  await burst;
});

test("full queue of one tenant does not narrow the line of the others", async (t) => {
  const { queue, quota, settled } = await blocked(t, ({ tenant }) => tenant === "a" && TENANT_FULL);
  const aborts = [backlog(quota, 1, () => "b"), backlog(quota, 50, () => "a")];
  await settled();
  aborts.push(backlog(quota, 100, (at) => `t${at % 10}`));
  await eventually(() => queue.size === 101);
  await Promise.all(aborts.reverse().map((abort) => abort()));
});

test("without a waiter in the cluster, each call gets QueueFull from one attempt", async (t) => {
  const { cluster, quota } = await blocked(t, () => FULL);
  const acquire = (at) => assert.rejects(quota.acquire({ tenant: `t${at % 2}` }), QueueFull);
  await Promise.all(times(600, acquire));
  assert.equal(cluster.bodies("/v1/jobs").length, 600);
});

test("timeout in this process during an election does not fail open", async (t) => {
  let failures = 0;
  const cluster = await node(t, ({ path, body }) => {
    // The fifth attempt is at least 75 ms after the first.
    if (path.endsWith("/charge")) return ++failures < 5 && [503, { code: "no_leader" }, {}];
    if (!body?.confirm_immediate && !path.endsWith("/take")) return undefined;
    return path === "/v1/jobs" ? QUEUED : [202, { id: `take-${cluster.requests.length}` }];
  });
  const quota = new Fermata({ url: cluster.url, failOpen: true }).quota("q");
  const controller = new AbortController();
  const { signal } = controller;
  const queued = [quota.take({ signal }), ...times(257, () => quota.acquire({ signal }))];
  const left = Promise.allSettled(queued);
  await eventually(() => cluster.bodies("/v1/jobs").length === 257);
  const charged = quota.charge();
  await eventually(() => failures > 0);
  const timeoutMs = 5;
  const late = [quota.acquire({ timeoutMs }), quota.take({ timeoutMs })];
  await Promise.all([charged, ...late.map((it) => assert.rejects(it, QuotaTimeout))]);
  controller.abort();
  await left;
});
