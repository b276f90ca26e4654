// What a worker and its job check by themselves. clients/tests runs workers against real nodes.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Fermata, RunningJob } from "fermata-client";
import { eventually, HANG, node } from "./stand-in.mjs";

const a = async () => {};

test("bad worker names the field", () => {
  for (const [handlers, options, message] of [
    [a, {}, /invalid handlers: expected functions/],
    [{ a: undefined }, undefined, /handlers\.a/],
    [{ a: 1 }, {}, /handlers\.a/],
    [{ *a() {} }, {}, /does not yield/],
    [{ a }, { maxJobs: 0 }, /maxJobs/],
    [{ a }, { graceMs: -1 }, /graceMs/],
    [{ a }, { concurrency: 2 }, /expected maxJobs/],
  ]) {
    assert.throws(() => new Fermata().worker(handlers, options), message);
  }
});

test("later report replaces only what it sets, and a bad one records nothing", () => {
  const job = new RunningJob();
  job.report({ cost: { tokens: 1.2, images: 1 }, throttled: "30\r", window: "rate:crm" });
  job.report({ cost: { tokens: 900 }, retry: false });
  for (const bad of [{ throttled: "soon 1" }, { tenantOnly: true }, { retry: "no" }]) {
    assert.throws(() => job.report({ cost: { tokens: 1 }, ...bad }), RegExp(Object.keys(bad)[0]));
  }
  assert.deepEqual(job.reported, {
    cost: { tokens: 900, images: 1 },
    throttled: { retry_after_s: 30, window: "rate:crm" },
    retry: false,
  });
});

test("a bigint in params is submitted as a number", async (t) => {
  const cluster = await node(t, () => [200, { id: "j", state: "queued" }]);
  const params = { id: 2n ** 60n, negative: [-(2n ** 70n)], text: "12345678901234567890" };
  await new Fermata({ url: cluster.url }).submit("a", { params });
  const [body] = cluster.bodies("/v1/jobs");
  assert.deepEqual(body.params, { id: 2 ** 60, negative: [-(2 ** 70)], text: params.text });
});

test("made-up job stops with its signal", () => {
  const controller = new AbortController();
  const job = new RunningJob({ signal: controller.signal });
  job.check();
  controller.abort();
  assert.throws(() => job.check(), { name: "AbortError" });
});

/** Runs a worker whose node offers one job for each handler, and ends the jobs in `state`. */
async function working(t, handlers, { state = "complete", ...options } = {}) {
  const offers = Object.keys(handlers).map((event) => ({ job: event, event, attempt: 1 }));
  const respond = ({ path, body }) => {
    if (!path.endsWith("/poll")) return [200, { server: { id: "w" } }];
    const results = (list = [], state) => list.map(({ job, attempt }) => ({ job, attempt, state }));
    const [started, completed] = [results(body.started, "active"), results(body.completed, state)];
    const lease = { lease_ms: 150_000, server_timeout_ms: 30_000 };
    const response = [200, { ...lease, launches: offers.splice(0), started, completed, stop: [] }];
    return body.wait_ms ? HANG : response;
  };
  const headers = { "fermata-members": "http://127.0.0.1:0" };
  const cluster = await node(t, respond, headers);
  const logger = { warn() {} };
  const worker = new Fermata({ url: cluster.url, logger }).worker(handlers, options);
  const polls = () => cluster.bodies("/poll");
  const completions = () => polls().flatMap(({ completed = [] }) => completed);
  const result = (job) => eventually(() => completions().find((it) => it.job === job));
  t.after(() => worker.drain());
  return { worker, ran: worker.run(), polls, result };
}

test("a handler that did not return fails, and the worker goes on", async (t) => {
  const throwing = (value) => () => {
    throw value;
  };
  const broken = (field) =>
    Object.defineProperty(new RangeError("gone"), field, { get: throwing(new Error("getter")) });
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const cases = [
    [throwing(broken("stack")), /^RangeError: gone$/],
    [throwing(broken("message")), /^RangeError/],
    [throwing(broken("cause")), /^RangeError: gone$/],
    [throwing(broken("constructor")), /Error: gone$/],
    [throwing({ stack: "", toString: throwing(1) }), /^Object$/],
    [throwing({ [Symbol.for("nodejs.util.inspect.custom")]: throwing(1) }), /^Object/],
    [throwing(proxy), /Revoked Proxy/],
    [throwing(undefined), /^undefined$/],
    [throwing(Symbol("odd")), /^Symbol\(odd\)$/],
    [throwing(new Error("\ud800")), /^Error: \ufffd$/],
    [() => (function* () {})(), /does not yield/],
    [async () => (async function* () {})(), /does not yield/],
  ];
  const handlers = Object.fromEntries(cases.map(([handler], at) => [at, handler]));
  const { worker, ran, result } = await working(t, { ...handlers, a });
  for (const [at, [, line]] of cases.entries()) {
    const { code, description } = await result(String(at));
    assert.equal(code, 1);
    assert.match(description.split("\n").at(-1), line);
    assert(description.isWellFormed());
  }
  assert.equal((await result("a")).code, 0);
  worker.drain();
  await ran;
});

test("a child's error is an interruption, however late it is thrown", async (t) => {
  const cause = await promisify(execFile)("false").catch((error) => error);
  let drained;
  const late = async () => {
    await new Promise((resolve) => (drained = resolve));
    throw new Error("cleaned up", { cause });
  };
  const { worker, ran, result } = await working(t, { late }, { state: "queued" });
  await eventually(() => drained);
  worker.drain();
  drained();
  await ran;
  assert.equal((await result("late")).requeue, true);
});
