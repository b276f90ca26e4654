import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { compileFunction } from "node:vm";
import { eventually, node, problem, QUEUED } from "./stand-in.mjs";

const LONG_WAIT_MS = 500;
const INTERVAL_MS = 1000;

/** The package, with its 30 s and 60 s shortened. */
function loadShortened() {
  const source = readFileSync(new URL("../dist/index.js", import.meta.url), "utf8")
    .replace("var LONG_WAIT_MS = 3e4", `var LONG_WAIT_MS = ${LONG_WAIT_MS}`)
    .replace("var WARNING_INTERVAL_MS = 6e4", `var WARNING_INTERVAL_MS = ${INTERVAL_MS}`);
  const module = {};
  compileFunction(source, ["module", "require"])(module, createRequire(import.meta.url));
  return module.exports;
}

const { Fermata } = loadShortened();
const state = "queued";
const summary = "no slot is free";
const gates = [
  { gate: "slot", open: false },
  { gate: "rate", open: false },
];

/** Every permit waits, unless it has a priority. */
async function setUp(t, why, override = () => {}) {
  const cluster = await node(t, (request) => {
    if (request.path.endsWith("/why")) return why;
    if (request.url.includes("/take?")) return [202, { id: "take", state: "queued" }];
    return override(request) || (request.path === "/v1/jobs" && !request.body.priority && QUEUED);
  });
  const warnings = [];
  const logger = { warn: (message) => warnings.push({ message, at: performance.now() }) };
  const controller = new AbortController();
  t.after(() => controller.abort());
  const fermata = new Fermata({ url: cluster.url, logger });
  const wait = (name, method, options) => {
    const quota = fermata.quota(name);
    return quota[method]({ signal: controller.signal, ...options }).catch(() => {});
  };
  return { cluster, warnings, wait, controller };
}

test("long waits log the cluster's explanation, rarely for each quota", async (t) => {
  const why = { state, gates, summary };
  const { cluster, warnings, wait, controller } = await setUp(t, [200, why]);
  const began = performance.now();
  const calls = [wait("takes", "take"), ...Array.from({ length: 300 }, () => wait("q", "acquire"))];
  const about = (quota) => warnings.filter(({ message }) => message.includes(`quota "${quota}"`));
  await eventually(() => about("q").length >= 3 && about("takes").length > 0);
  controller.abort();
  await Promise.all(calls);
  const [{ id }] = cluster.bodies("/v1/jobs");
  const counts = "waiting calls: 300, in the cluster's queue: 257";
  assert.match(about("q")[0].message, /^fermata: still waiting for quota "q" after \d+ s \(/);
  assert.ok(about("q").at(-1).message.endsWith(`(${counts}); job ${id}: ${summary}`));
  assert.ok(about("takes")[0].message.endsWith(`job take: ${summary}`));
  about("q").forEach(({ at }, count) =>
    assert.ok(at - began >= LONG_WAIT_MS + count * INTERVAL_MS),
  );
});

test("call in the process's line is explained by a job in the cluster", async (t) => {
  const isFull = ({ body }) => body?.tenant === "late" && problem(429, "queue_full");
  const { cluster, warnings, wait, controller } = await setUp(t, [200, { state, summary }], isFull);
  const calls = [wait("q", "acquire", { tenant: "late" }), wait("q", "acquire")];
  await eventually(() => warnings.length);
  controller.abort();
  await Promise.all(calls);
  const { id } = cluster.bodies("/v1/jobs").find(({ tenant }) => !tenant);
  assert.match(warnings[0].message, new RegExp(`calls: 2, .*queue: 1\\); job ${id}: no slot`));
});

for (const [response, cause] of [
  [problem(403, "forbidden"), /quota "q".*cannot explain job \S+: forbidden/],
  [[200, { state: "aborted" }], /job \S+: it is now aborted$/],
]) {
  test(`long wait is logged even without an explanation: ${response[0]}`, async (t) => {
    const { warnings, wait, controller } = await setUp(t, response);
    const call = wait("q", "acquire");
    await eventually(() => warnings.length);
    controller.abort();
    await call;
    assert.match(warnings[0].message, cause);
  });
}

for (const gate of gates) {
  test(`only a wait for a slot counts this process's permits: ${gate.gate}`, async (t) => {
    const why = { state, summary, gates: [gate] };
    const { cluster, warnings, wait, controller } = await setUp(t, [200, why]);
    const other = new Fermata({ url: cluster.url, unavailableTimeoutMs: 20_000 });
    const hold = (name) => other.quota(name).acquire({ priority: 1 });
    const permits = await Promise.all(["q", "q", "q", "r"].map(hold));
    await permits[0].release();
    const call = wait("q", "acquire");
    const explained = () => warnings.find(({ message }) => message.includes("; job "));
    await eventually(explained);
    controller.abort();
    await Promise.all([call, ...permits.map((permit) => permit.release())]);
    const hint =
      "; this process holds 2 of the quota's permits, so the call may be waiting for its own " +
      "caller: finish the open stream or permit first, or raise `max`";
    assert.equal(explained().message.endsWith(hint), gate.gate === "slot");
  });
}
