// Credits, assignments, reports, and the units that a limited fetch sends.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, fitting, node } from "./stand-in.mjs";

const stored = (definition) => (request) => request.method === "GET" && [200, definition];

function send(quota) {
  const fetch = async () => new Response(null);
  const init = { method: "POST", body: '{"model": "m", "max_tokens": 5000}' };
  return quota.fetch("openai", { fetch })("http://vendor.invalid/v1/responses", init);
}

test("invalid argument is named", async (t) => {
  const cluster = await node(t);
  const quota = new Fermata(cluster.url).quota("q");
  for (const [message, call] of [
    [/invalid rate.*without options/, () => quota.credit("tokens=5/1h")],
    [/invalid rate.*without options/, () => quota.credit("5/month,starts_on=3")],
    [/invalid rate/, () => quota.credit([])],
    [/invalid rate/, () => quota.credit(5)],
    [/invalid note/, () => quota.credit("5/day", { note: 1 })],
    [/invalid tenant/, () => quota.credit("5/day", { tenant: 1 })],
    [/invalid idempotencyKey/, () => quota.credit("5/day", { idempotencyKey: "" })],
    [/invalid idempotencyKey/, () => quota.credit("5/day", { idempotencyKey: "a\n" })],
    [/invalid rate.*microusd\/month/, () => quota.clearCredits("tokens=5/month")],
    [/invalid rate/, () => quota.clearCredits([])],
    [/plan, startsOn or both/, () => quota.assign("acme", {})],
    [/invalid options/, () => quota.assign("acme", "gold")],
    [/invalid plan/, () => quota.assign("acme", { plan: "", startsOn: 1 })],
    [/invalid startsOn.*1 to 31/, () => quota.assign("acme", { startsOn: 32 })],
    [/invalid startsOn/, () => quota.assign("acme", { startsOn: "17" })],
    [/invalid tenant/, () => quota.tenant("")],
    [/invalid month/, () => quota.usage({ month: "2026-13" })],
    [/invalid by/, () => quota.usage({ month: "2026-11", by: "plan" })],
  ]) {
    await assert.rejects(call, message);
  }
  assert.deepEqual(cluster.requests, []);
});

test("credit ignores the context's tenant", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  await fermata.context({ tenant: "acme" }, () => fermata.quota("q").credit("5/day"));
  assert.deepEqual(cluster.bodies("/credits"), [{ rates: [{ count: 5, period: "day" }] }]);
});

test("report has camel case fields, and keeps the names of units", async (t) => {
  const units = { input_tokens: 5 };
  const cluster = await node(t, stored({ tenants: [{ tenant: "a_b", wait_max_ms: 1, units }] }));
  const report = await new Fermata(cluster.url).quota("q").usage({ month: "2026-11" });
  assert.deepEqual(report, { tenants: [{ tenant: "a_b", waitMaxMs: 1, units }] });
});

for (const units of [{}, { microusd: "unlimited" }]) {
  const declared = Object.keys(units).length;
  test(`money without a limit needs no price: ${declared} declared`, async (t) => {
    const cluster = await node(t, fitting(units));
    const warn = t.mock.fn();
    const response = await send(new Fermata({ url: cluster.url, logger: { warn } }).quota("q"));
    assert.equal(response.status, 200);
    await eventually(() => cluster.bodies("/completed").length);
    assert.equal(warn.mock.callCount(), declared);
  });
}

test("tenant without limits or spending", async (t) => {
  const cluster = await node(t, stored({ condition: { state: "ok", severity: "ok" } }));
  const { reasons, limits, denials } = await new Fermata(cluster.url).quota("q").tenant("acme");
  assert.deepEqual([reasons, limits, denials], [[], [], undefined]);
});
