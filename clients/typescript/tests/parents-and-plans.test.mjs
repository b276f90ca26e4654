// Parents, plans, and what a completion reports of the vendor's limits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, metered, node, problem } from "./stand-in.mjs";

const headers = { "X-RateLimit-Limit-Minute": "60", "Retry-After": "0" };
const READINGS = [{ unit: "requests", limit: 60, per_seconds: 60 }];

const stored = (definition) => (request) => request.method === "GET" && [200, definition];

function send(quota, statuses, options) {
  const fetch = async () => new Response(null, { status: statuses.shift(), headers });
  const init = { method: "POST", body: '{"max_tokens": 5000}' };
  return quota.fetch("openai", { fetch, ...options })("http://vendor.invalid/v1/responses", init);
}

test("new parent is charged and followed", async (t) => {
  const ancestors = [];
  const cluster = await node(t, (request) => {
    if (request.path.endsWith("/org"))
      return [200, { ...metered(request)[1], follow_vendor: true }];
    if (request.path.endsWith("/deleted")) return problem(404, "unknown_pool");
    return stored({ usage: { ancestors } })(request);
  });
  const quota = new Fermata(cluster.url).quota("q");
  await send(quota, [200]);
  ancestors.push("deleted", "org");
  const cost = await eventually(async () => {
    await send(quota, [200], { prices: { "*": { input: 2 } } });
    const { cost } = cluster.bodies("/v1/jobs").at(-1);
    return cost.tokens && cost;
  });
  assert.deepEqual(cost, { tokens: 1000, microusd: 2000, "cap:q": 5000 });
  const reports = cluster.bodies("/completed");
  assert.deepEqual([reports[0].vendor, reports.at(-1).vendor], [undefined, READINGS]);
});

for (const tenantAccounts of [false, true]) {
  test(`limits are reported only for a shared account: ${tenantAccounts}`, async (t) => {
    const cluster = await node(t, stored({ follow_vendor: true }));
    const quota = new Fermata(cluster.url).quota("q");
    await send(quota, [429, 200], { tenantAccounts });
    await quota.run((permit) => {
      permit.reportLimits(headers);
      permit.throttled(0, { tenantOnly: tenantAccounts });
    });
    const throttled = { retry_after_s: 0, ...(tenantAccounts && { tenant: true }) };
    const sent = (field) => cluster.bodies("/completed").map((body) => body[field]);
    assert.deepEqual(sent("throttled"), [throttled, undefined, throttled]);
    assert.deepEqual(sent("vendor"), Array(3).fill(tenantAccounts ? undefined : READINGS));
  });
}

test("unused fields are not sent, and invalid ones are named", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  await fermata.defineQuota("q", { parents: [], units: [], plans: {}, followVendor: false });
  assert.deepEqual(cluster.bodies("/v1/quotas/q"), [{ rates: [] }]);
  for (const [field, value] of Object.entries({
    parents: [1],
    units: [1],
    plans: [],
    followVendor: 1,
  })) {
    assert.throws(() => fermata.quota("q", { [field]: value }), new RegExp(`invalid ${field}`));
  }
});

test("declared fields are compared", async (t) => {
  const cluster = await node(t, stored({ plans: { gold: { weight: 2 } } }));
  const warnings = [];
  const fermata = new Fermata({
    url: cluster.url,
    logger: { warn: (text) => warnings.push(text) },
  });
  const declared = { followVendor: true, parents: "org", units: "tokens", plans: { gold: {} } };
  await fermata.quota("q", declared).take();
  assert.match(await eventually(() => warnings[0]), /followVendor and parents and units and plans/);
});
