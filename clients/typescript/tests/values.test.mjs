// What a handler returns, and how a job's value is read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { Fermata } from "fermata-client";
import { eventually, node, serve } from "./stand-in.mjs";
import { working } from "./working.mjs";

const ENDED = { id: "j", state: "complete", result: "succeeded", code: 0, ended_at: "2027" };

const returning = (values) => Object.fromEntries(values.map((value, at) => [at, () => value]));
const unreadable = (error) => ({
  get field() {
    throw error;
  },
});
const nested = (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth));

test("returned JSON is the value", async (t) => {
  const shared = { a: 1 };
  const values = [
    ...[0, false, "", 'é"\n\ud800', -1.5, [], {}, nested(64), "a".repeat(65_534)],
    { rows: [shared, shared], absent: undefined },
    new (class {
      rows = 12;
    })(),
    Object.create(null),
    runInNewContext("({ empty: {} })"),
    JSON.parse('{"__proto__": 1}'),
  ];
  const { result, finish } = await working(t, returning(values));
  for (const [at, value] of values.entries()) {
    assert.deepEqual((await result(`${at}`)).value, JSON.parse(JSON.stringify(value)));
  }
  await finish();
});

test("a bigint keeps its digits in both directions", async (t) => {
  const { cluster, result, finish } = await working(t, { a: () => ({ id: 2n ** 64n + 1n }) });
  await result("a");
  await finish();
  const value = '"value":{"id":18446744073709551617}';
  assert(cluster.requests.some(({ text }) => text.includes(value)));
  const { url } = await serve(t, (_, response) => {
    response.end(`${JSON.stringify(ENDED).slice(0, -1)},${value}}`);
  });
  assert.deepEqual((await new Fermata(url).job("j")).value, { id: 2n ** 64n + 1n });
});

test("a value that is no JSON becomes a value_error, and the job succeeds", async (t) => {
  const cycle = { list: [] };
  cycle.list.push(cycle);
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const cases = [
    [cycle, /^invalid value.list\[0\]: got a circular reference, expected JSON$/],
    [NaN, /^invalid value: got NaN/],
    [{ mean: -Infinity }, /value.mean: got -Infinity/],
    [() => {}, /a function/],
    [[Symbol("a")], /a symbol/],
    [{ seen: new Set([1]) }, /value.seen: got an object of type Set/],
    [{ at: new Date(0) }, /type Date/],
    [[undefined], /got undefined/],
    [Object.assign(new Map([[1, 2]]), { name: "a" }), /type Map/],
    [Object.assign(new Error("gone"), { code: 1 }), /type Error/],
    [[Promise.resolve()], /type Promise/],
    [Buffer.alloc(3), /type Buffer/],
    [unreadable(new Error("gone")), /^gone$/],
    [unreadable(new Error("\ud800")), /^\ufffd$/],
    [unreadable(proxy), /threw/],
    [[proxy], /revoked/],
    ["a".repeat(65_535), /more than 65536 bytes/],
    ["é".repeat(40_000), /more than 65536 bytes/],
    [Array(1e5).fill(Array(1e5).fill(0)), /more than 65536 bytes/],
    [nested(65), /more than 64 levels/],
  ];
  const { result, finish } = await working(t, returning(cases.map(([value]) => value)));
  for (const [at, [, cause]] of cases.entries()) {
    const { code, value, value_error } = await result(`${at}`);
    assert.deepEqual([code, value], [0, undefined]);
    assert.match(value_error, cause);
  }
  await finish();
});

test("no value is sent for nothing, or for a refused attempt", async (t) => {
  const throttled = (job) => (job.report({ throttled: 1 }), 1);
  const handlers = { ...returning([undefined, null]), throttled };
  const { completions, result, finish } = await working(t, handlers);
  for (const job of Object.keys(handlers)) await result(job);
  await finish();
  assert.doesNotMatch(JSON.stringify(completions()), /value/);
});

test("large values are spread over polls", async (t) => {
  const values = Array(32).fill("€".repeat(21_000));
  const { cluster, completions, finish } = await working(t, returning(values));
  await eventually(() => completions().length === values.length);
  await finish();
  assert(completions().every((it) => it.value === values[0]));
  assert(cluster.requests.every(({ text }) => Buffer.byteLength(text) < 1024 * 1024));
});

test("a 413 loses the value, but neither the success nor the children", async (t) => {
  const respond = ({ body }) => body?.completed?.[0]?.value && [413, {}];
  const a = (job) => (job.spawn("b"), 1);
  const { completions, result, finish } = await working(t, { a }, { respond });
  await result("a");
  await finish();
  const { code, children, value_error } = completions().at(-1);
  assert.deepEqual([code, children], [0, 1]);
  assert.match(value_error, /rejected/);
});

test("reading a missing value throws its cause, but logging the job does not", async (t) => {
  for (const [fields, cause] of [
    [{ value_error: "it is too large" }, /value of job j was not stored: it is too large/],
    [{ result: "failed", code: 1, error: "Error: gone" }, /job j did not succeed: Error: gone/],
    [{ state: "aborted", reason: "cancelled", code: undefined }, /did not succeed: cancelled/],
    [{ state: "active", ended_at: undefined }, /has not ended/],
  ]) {
    const cluster = await node(t, () => [200, { ...ENDED, ...fields }]);
    const job = await new Fermata(cluster.url).job("j");
    assert.throws(() => job.value, { name: "FermataError", message: cause });
    for (const text of [inspect(job), JSON.stringify(job), inspect({ ...job })]) {
      assert.match(text, /state/);
    }
  }
});

test("wait returns the value, or null", async (t) => {
  const cluster = await node(t);
  for (const [id, value] of Object.entries({ a: { rows: 12 }, b: false, c: undefined })) {
    const job = await new Fermata(cluster.url).submit("sync", { id });
    cluster.report({ ...ENDED, id, value });
    assert.deepEqual((await job.wait()).value, value ?? null);
  }
});

test("submit returns the job's tenant, and a job that has failed", async (t) => {
  const jobs = {
    a: { state: "queued", tenant: "acme inc" },
    b: { ...ENDED, code: 1, error: "gone" },
  };
  const cluster = await node(t, ({ body }) => [200, jobs[body.id]]);
  const submit = (id) => new Fermata(cluster.url).submit("sync", { id });
  const { state, tenant } = await submit("a");
  assert.deepEqual({ state, tenant }, jobs.a);
  assert.equal((await submit("b")).error, "gone");
});
