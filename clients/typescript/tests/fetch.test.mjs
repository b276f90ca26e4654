import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata, LeaseLost } from "fermata-client";
import { brief, eventually, fitting, node, problem, serve } from "./stand-in.mjs";

const JSON_TYPE = { "content-type": "application/json" };
const REFUSAL = [429, { error: "slow down" }, { "retry-after": "7" }];

async function setUp(t, respond, override) {
  const [vendor, cluster] = await Promise.all([serve(t, respond), node(t, override)]);
  const quota = new Fermata({ url: cluster.url, unavailableTimeoutMs: 50 }).quota("q");
  return { vendor, cluster, quota, completions: () => cluster.bodies("/completed") };
}

const endless = (_, response) => void response.write("first");

test("permit is held until the body is cancelled, aborted or overdue", async (t) => {
  const { vendor, quota, completions } = await setUp(t, endless);
  const cancelled = await quota.fetch()(vendor.url);
  assert.equal(cancelled.url, `${vendor.url}/`);
  assert.deepEqual(completions(), []);
  await cancelled.body.cancel();
  assert.equal(completions().length, 1);

  const controller = new AbortController();
  const aborted = await quota.fetch()(new Request(vendor.url, { signal: controller.signal }));
  controller.abort();
  await eventually(() => completions().length === 2);
  await assert.rejects(aborted.text(), { name: "AbortError" });

  const overdue = quota.fetch("default", { maxHoldMs: 100 })(vendor.url);
  await eventually(() => overdue.catch(() => {}) && completions().length === 3);
  await assert.rejects(async () => (await overdue).text(), /maxHoldMs/);
});

test("maxHoldMs does not count the wait for the headers", async (t) => {
  const { vendor, quota } = await setUp(t, () => sleep(100, [204]));
  assert.equal((await quota.fetch("default", { maxHoldMs: 10 })(vendor.url)).status, 204);
});

test("delay beyond the timeout returns the vendor's refusal", async (t) => {
  const { vendor, cluster, quota, completions } = await setUp(t, () => [
    429,
    "mine",
    { "retry-after": "601" },
  ]);
  const response = await quota.fetch()(vendor.url);
  assert.deepEqual([response.status, await response.json()], [429, "mine"]);
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((it) => it.queue_timeout_s > 590),
    [true],
  );
  assert.deepEqual(completions()[0].throttled, { retry_after_s: 601 });
});

test("overload pauses only its request and keeps its status", async (t) => {
  const overload = () => [529, "busy", { "retry-after-ms": "50" }];
  const { vendor, quota, completions } = await setUp(t, overload);
  const began = performance.now();
  const response = await quota.fetch("anthropic", { maxRetries: 2 })(vendor.url);
  assert.ok(performance.now() - began >= 95);
  assert.deepEqual([response.status, await response.json()], [529, "busy"]);
  assert.deepEqual(
    completions().map(({ throttled }) => throttled),
    [undefined, undefined, undefined],
  );
});

test("clone keeps the URL, and an abort fails a body that was read ahead", async (t) => {
  const { vendor, quota, completions } = await setUp(t, () => [200, "done"]);
  const response = await quota.fetch()(vendor.url);
  assert.equal(response.clone().clone().url, `${vendor.url}/`);
  assert.equal(await response.json(), "done");

  const controller = new AbortController();
  const aborted = await quota.fetch()(vendor.url, { signal: controller.signal });
  await eventually(() => completions().length === 2);
  controller.abort();
  await assert.rejects(aborted.text(), { name: "AbortError" });
});

test("rejection is a final response that names fermata", async (t) => {
  const { vendor, quota } = await setUp(t, endless, () => problem(404, "unknown_pool"));
  const response = await quota.fetch()(vendor.url);
  assert.deepEqual([response.status, response.headers.get("x-should-retry")], [404, "false"]);
  const { error } = await response.json();
  assert.equal(error.code, "fermata_unknown_pool");
  assert.match(error.message, /^fermata, not the vendor.*unknown_pool$/);
});

test("cost option adds to the estimate", async (t) => {
  const { vendor, cluster, quota } = await setUp(t, () => [204]);
  const cost = { images: 2, tokens: 1 };
  await quota.fetch({ estimate: () => ({ tokens: 5 }) }, { cost })(vendor.url);
  assert.deepEqual(cluster.bodies("/v1/jobs")[0].cost, { images: 2, tokens: 5 });
});

test("unit that the estimate lacks is reported once", async (t) => {
  const cluster = await node(t, fitting({ token: "rate", requests: "rate" }));
  const warn = t.mock.fn();
  const quota = new Fermata({ url: cluster.url, logger: { warn } }).quota("q");
  const fetch = async () => new Response();
  const limited = quota.fetch({ estimate: () => ({ tokens: 5 }) }, { fetch });
  for (let count = 0; count < 2; count++) await limited("http://vendor.invalid");
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments[0], /"q" counts token, but the estimate has tokens/);
});

test("short or absent body frees the permit without being read", async (t) => {
  const { vendor, quota, completions } = await setUp(t, ({ path }) => [+path.slice(1), {}]);
  for (const status of [500, 204]) {
    assert.equal((await quota.fetch()(`${vendor.url}/${status}`)).status, status);
  }
  await eventually(() => completions().length === 2);
});

test("lost lease aborts the request", async (t) => {
  const cancel = ({ path }) => path.endsWith("/heartbeat") && [200, { cancel: true }];
  const { vendor, quota, completions } = await setUp(t, () => {}, cancel);
  await assert.rejects(quota.fetch("default", { leaseMs: 1000 })(vendor.url), LeaseLost);
  assert.equal(completions().length, 1);
});

test("refused request keeps its job and is sent again", async (t) => {
  const responses = [REFUSAL, [200, "done"]];
  const { vendor, cluster, quota, completions } = await setUp(t, () => responses.shift());
  const body = JSON.stringify({ model: "m", max_tokens: 40 });
  const request = new Request(vendor.url, { method: "POST", headers: JSON_TYPE, body });
  assert.equal(await (await quota.fetch("openai")(request)).json(), "done");
  assert.deepEqual(vendor.bodies("/"), Array(2).fill({ model: "m", max_tokens: 40 }));
  const [first, second] = cluster.bodies("/v1/jobs");
  assert.deepEqual(first, second);
  const reports = completions().map(({ attempt, description, cost, throttled, refused }) => [
    attempt,
    description,
    cost.tokens,
    throttled,
    refused,
  ]);
  assert.deepEqual(reports, [
    [1, "withdrawn", 0, { retry_after_s: 7 }, {}],
    [2, undefined, 41, undefined, undefined],
  ]);
});

test("retries are bounded, and a streamed request has none", async (t) => {
  const { vendor, quota, completions } = await setUp(t, () => [403, ...REFUSAL.slice(1)]);
  const limited = quota.fetch("github", { maxRetries: 1 });
  const response = await limited(vendor.url);
  assert.deepEqual([response.status, response.headers.get("x-should-retry")], [429, "false"]);
  assert.deepEqual(await response.json(), REFUSAL[1]);
  assert.equal(vendor.requests.length, 2);
  await limited(vendor.url, { method: "POST", body: new Blob(["x"]).stream(), duplex: "half" });
  assert.equal(vendor.requests.length, 3);
  // Only the first refusal of each call starts a backoff.
  assert.equal(completions().filter((it) => it.throttled).length, 2);
});

test("permanent refusal reaches the caller and starts no backoff", async (t) => {
  const body = { error: { code: "insufficient_quota" } };
  const { vendor, quota, completions } = await setUp(t, () => [429, body]);
  const response = await quota.fetch("openai")(vendor.url);
  assert.equal(response.headers.get("x-should-retry"), "false");
  assert.deepEqual(await response.json(), body);
  const [{ code, description, cost, throttled }] = brief(completions());
  assert.deepEqual(
    [code, description, cost, throttled],
    [1, "HTTP 429", { requests: 1, tokens: 0, microusd: 0 }, undefined],
  );
});

test("timeout is a 429 and an outage a 503", async (t) => {
  let refusal = problem(429, "rate_limited", { retry_after_ms: 1200 });
  const { vendor, quota } = await setUp(t, endless, () => refusal);
  const { status, headers } = await quota.fetch()(vendor.url);
  assert.deepEqual([status, headers.get("retry-after")], [429, "2"]);
  refusal = problem(503, "no_leader");
  assert.equal((await quota.fetch()(vendor.url)).status, 503);
  assert.deepEqual(vendor.requests, []);
});
