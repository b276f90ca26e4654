// Law 15: params and values arrive equal, or are refused before anything is sent.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Fermata, RunningJob } from "fermata-client";
import { startNode } from "fermata-client/testing";

const SEED = Number(process.env.SEED ?? 132);
const CASES = 80;

const nested = (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth));
const circular = [];
circular.push(circular);

const KEYS = [
  "a",
  "",
  "0",
  "__proto__",
  "constructor",
  "toJSON",
  "params",
  "value",
  "result",
  "é\n",
  "\ud800",
];
const VALID = [
  ...[
    null,
    true,
    false,
    0,
    -0,
    -1.5,
    5e-324,
    Number.MAX_VALUE,
    2 ** 53 - 1,
    2 ** 53,
    1.5e18,
    -(2 ** 63),
    1e21,
  ],
  ...[2n ** 53n, 15n * 10n ** 17n, -(2n ** 64n) - 1n, 10n ** 400n, nested(59)],
  ...["", "12345678901234567890", '"params":', "\0\\ud800\u2028", "😀", "\ud800", "a\udc00"],
];
const INVALID = [
  ...[NaN, Infinity, -Infinity, Symbol("a"), () => {}, [undefined], Array(2), circular, nested(64)],
  ...[
    new Set([1]),
    new Map([[1, 2]]),
    new Date(0),
    /a/,
    new Error("a"),
    new URL("http://a.invalid"),
  ],
  ...[new Uint8Array(1), Buffer.from("a"), new ArrayBuffer(1), Object(1), Object("a"), Object(1n)],
  ...[
    { toJSON: () => 1 },
    Object.defineProperty({}, "toJSON", { value: () => 1 }),
    JSON.rawJSON("1"),
  ],
  ...[{ [Symbol("a")]: 1 }, Object.create({ a: 1 }), "a".match(/a/), new WeakRef({}), [].values()],
];

function generate(seed) {
  const below = (count) => (seed = (seed * 48_271) % 2_147_483_647) % count;
  const oneOf = (list) => list[below(list.length)];
  const some = (make) => Array.from({ length: below(4) }, make);
  let isValid;
  const item = (depth) => {
    const kind = below(depth < 3 ? 12 : 6);
    if (kind > 8)
      return Object.fromEntries(
        [...new Set(some(() => oneOf(KEYS)))].map((key) => [key, item(depth + 1)]),
      );
    if (kind > 5) return some(() => item(depth + 1));
    if (kind > 3) return (below(2e6) - 1e6) * 10 ** (below(40) - 15);
    if (kind > 0) return oneOf(VALID);
    isValid = false;
    return oneOf(INVALID);
  };
  return [
    ...VALID.map((data) => ({ data, isValid: true })),
    ...INVALID.map((data) => ({ data, isValid: false })),
    ...Array.from({ length: CASES }, () => ((isValid = true), { data: item(0), isValid })),
  ];
}

test(`params and values arrive equal or are refused (SEED=${SEED})`, async (t) => {
  const node = await startNode();
  t.after(() => node.stop());
  const fermata = new Fermata();
  const cases = generate(SEED);
  const arrived = new Map();
  const echo = fermata.task("echo", ({ id, data }) => void arrived.set(id, data));
  const give = fermata.task("give", ({ at }) => ({ data: cases[at].data }));
  const submissions = [
    (params) => echo.submit(params),
    (params) => echo.options({ priority: 1 }).submit(params),
    (params) => echo.submitMany([params]),
    (params) => fermata.submit("echo", { params }),
    (params) => fermata.submitMany([{ event: "echo", params }]),
  ];
  const spawns = [(params) => echo.spawn(params), (params, job) => job.spawn("echo", { params })];
  const spawn = ({ at, way }, job) =>
    spawns[way]({ id: `${at} spawn ${way}`, data: cases[at].data }, job);
  const parent = fermata.task("parent", spawn);
  await fermata.defineTasks();

  const expected = new Map();
  const send = async ({ data, isValid }, at) => {
    const refusal = /^(Type|Range)Error: .*invalid params/;
    for (const [way, submit] of submissions.entries()) {
      const id = `${at} submit ${way}`;
      if (!isValid) await assert.rejects(submit({ id, data }), refusal, inspect(data));
      else await submit({ id, data }).then(() => expected.set(id, data));
    }
    for (const way of spawns.keys()) {
      if (!isValid) assert.throws(() => parent({ at, way }, new RunningJob()), refusal);
      else await parent.submit({ at, way }).then(() => expected.set(`${at} spawn ${way}`, data));
    }
    return give.submit({ at });
  };
  const givers = await Promise.all(cases.map(send));
  await fermata.worker({ maxJobs: 200 }).runUntilIdle();

  for (const [id, data] of expected)
    assert.deepEqual(arrived.get(id), data, `${id}: ${inspect(data)}`);
  assert.equal(arrived.size, expected.size);
  for (const [at, { data, isValid }] of cases.entries()) {
    for (const job of [await givers[at].wait(), await fermata.job(givers[at].id)]) {
      if (isValid) assert.deepEqual(job.value, { data });
      else assert.throws(() => job.value, /was not stored: invalid value/);
    }
  }
});
