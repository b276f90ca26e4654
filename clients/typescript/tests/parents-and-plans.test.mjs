// Parents, plans, and what a completion reports of the vendor's limits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { node } from "./stand-in.mjs";

const headers = { "X-RateLimit-Limit-Minute": "60", "Retry-After": "0" };
const READINGS = [{ unit: "requests", limit: 60, per_seconds: 60 }];

function send(quota, statuses, options) {
  const fetch = async () => new Response(null, { status: statuses.shift(), headers });
  const init = { method: "POST", body: '{"max_tokens": 5000}' };
  return quota.fetch("openai", { fetch, ...options })("http://vendor.invalid/v1/responses", init);
}

for (const tenantAccounts of [false, true]) {
  test(`limits are reported only for a shared account: ${tenantAccounts}`, async (t) => {
    const cluster = await node(t);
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

test("only named fields are sent, and invalid ones are named", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  await fermata.defineQuota("q", { parents: [], units: [], plans: {}, followVendor: false });
  assert.deepEqual(cluster.bodies("/define"), [
    { parents: [], units: [], plans: {}, follow_vendor: false },
  ]);
  for (const [field, value] of Object.entries({
    parents: [1],
    units: [1],
    plans: [],
    followVendor: 1,
  })) {
    assert.throws(() => fermata.quota("q", { [field]: value }), new RegExp(`invalid ${field}`));
  }
});

test("plan lifts limits with none", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  const rate = ["tokens=none/month", "none/1m", "5/s"];
  const plans = { gold: { max: "none", queue: Infinity, rate }, free: { max: 1 } };
  await fermata.defineQuota("q", { plans });
  const none = ["max", "queue", "tokens/month", "requests/60s"];
  assert.deepEqual(cluster.bodies("/define"), [
    { plans: { gold: { rates: [{ count: 5, per_seconds: 1 }], none }, free: { max: 1 } } },
  ]);
  assert.throws(() => fermata.quota("q", { rate: "none/1m" }), /invalid rate/);
  assert.throws(() => fermata.quota("q", { perTenant: { max: "none" } }), /perTenant.max/);
});
