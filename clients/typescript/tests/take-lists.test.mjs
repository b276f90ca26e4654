// Takes that differ in their tenants and amounts share one request.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, node, problem } from "./stand-in.mjs";

const times = (length, call) => Array.from({ length }, (_, at) => call(at));

function results({ tenants }, failures = []) {
  const all = (value) => tenants.map(() => value);
  const rates = {
    unit: all("tokens"),
    limit: all(9),
    remaining: [...tenants.keys()],
    resets_in_ms: all(null),
  };
  return [200, { failures, rates }];
}

async function connect(t, respond = results) {
  const cluster = await node(t, ({ body }) => body?.tenants && respond(body));
  const quota = new Fermata(cluster.url).quota("q");
  return [cluster, quota];
}

test("list is repeated with its key, and each take gets its own result", async (t) => {
  const faults = [problem(503, "unknown_outcome")];
  const failures = [
    { index: 1, status: 429, body: { code: "rate_limited", retry_after_ms: 7 } },
    { index: 2, status: 400, body: { code: "invalid_request", field: "tenant" } },
  ];
  const [cluster, quota] = await connect(t, (body) => faults.pop() ?? results(body, failures));
  const takes = ["a", undefined, "", "d"].map((tenant, at) =>
    quota.tryTake({ tenant, cost: { tokens: at, images: 5 } }).catch((error) => error.field),
  );
  const rate = (remaining) => ({ unit: "tokens", limit: 9, remaining, resetAfterMs: undefined });
  assert.deepEqual(await Promise.all(takes), [
    { ok: true, ...rate(0) },
    { ok: false, retryAfterMs: 7, ...rate(1) },
    "tenant",
    { ok: true, ...rate(3) },
  ]);
  const body = {
    tenants: ["a", null, "", "d"],
    costs: { tokens: [0, 1, 2, 3], images: [5, 5, 5, 5] },
  };
  assert.deepEqual(cluster.bodies("/take"), [body, body]);
  const [first, repeat] = cluster.requests.map(({ headers }) => headers["idempotency-key"]);
  assert.equal(repeat, first);
});

test("many identical takes are still counted, and a burst of others fits the cluster's limit", async (t) => {
  const [cluster, quota] = await connect(t);
  await Promise.all(times(100, (at) => quota.tryTake({ tenant: `t${at % 2}` })));
  assert.deepEqual(
    cluster.bodies("/take"),
    times(2, (at) => ({ count: 50, tenant: `t${at}` })),
  );
  await Promise.all(times(6000, (at) => quota.tryTake({ tenant: `t${at}` })));
  const listed = cluster.exchanges.map(
    ({ body }) => body?.requests.flatMap((item) => item.body.tenants ?? []) ?? [],
  );
  assert.equal(listed.flat().length, 6000);
  assert.ok(listed.every(({ length }) => length <= 2000));
});

test("takes of a list that the cluster cannot read go alone", async (t) => {
  const [cluster, quota] = await connect(t, () => problem(400, "invalid_request"));
  assert.deepEqual(await Promise.all(["a", "b"].map((tenant) => quota.tryTake({ tenant }))), [
    { ok: true },
    { ok: true },
  ]);
  assert.deepEqual(cluster.bodies("/take").slice(1), [{ tenant: "a" }, { tenant: "b" }]);
});

test("aborted take leaves an open list, and does not end one that was sent", async (t) => {
  let isDown = true;
  const [cluster, quota] = await connect(t, (body) =>
    isDown ? problem(503, "no_leader") : results(body),
  );
  const controllers = times(5, () => new AbortController());
  const takes = controllers.map(({ signal }, at) =>
    quota.tryTake({ tenant: `t${at}`, signal }).then(
      ({ ok }) => ok,
      ({ name }) => name,
    ),
  );
  controllers[2].abort();
  const { tenants } = await eventually(() => cluster.bodies("/take").find((body) => body.tenants));
  assert.deepEqual(tenants, ["t3", "t4"]);
  controllers[3].abort();
  await takes[3];
  isDown = false;
  assert.deepEqual(await Promise.all(takes), [true, true, "AbortError", "AbortError", true]);
});

test("identical neighbours in a list get their own results", async (t) => {
  const [, quota] = await connect(t);
  const takes = await Promise.all([..."aabbbc"].map((tenant) => quota.tryTake({ tenant })));
  assert.deepEqual(
    takes.map(({ remaining }) => remaining),
    [0, 1, 2, 3, 4, 5],
  );
});
