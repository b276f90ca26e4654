// `take_next` and confirmed offers, with a node whose responses the test decides.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, HANG, node } from "./stand-in.mjs";

const offer = (job, rest) => ({ job, event: "a", attempt: 1, ...rest });
const confirmed = (job) => offer(job, { confirmed: true });
const jobsOf = (list = []) => list.map(({ job }) => job);

/** The first poll gets `first`. `onCompleted` returns fields for the response to a completion. */
async function working(t, { first, onCompleted = () => {}, handler = () => {} }) {
  const respond = ({ path, body }) => {
    if (!path.endsWith("/poll")) return [200, { server: { id: "w" } }];
    if (body.wait_ms) return HANG;
    const results = (list = [], state) => list.map(({ job, attempt }) => ({ job, attempt, state }));
    const [started, completed] = [
      results(body.started, "active"),
      results(body.completed, "complete"),
    ];
    const extra = completed.length > 0 && onCompleted(body.completed);
    const lease = { lease_ms: 150_000, server_timeout_ms: 30_000 };
    return [200, { ...lease, launches: first.splice(0), started, completed, stop: [], ...extra }];
  };
  const headers = { "fermata-members": "http://127.0.0.1:0" };
  const cluster = await node(t, respond, headers);
  const runs = [];
  const a = (job) => (runs.push(job), handler(job));
  const worker = new Fermata({ url: cluster.url, logger: { warn() {} } }).worker({ a });
  const ran = worker.run();
  t.after(() => worker.drain());
  const polls = () => cluster.bodies("/poll");
  const completions = () => polls().flatMap(({ completed = [] }) => completed);
  return {
    runs,
    polls,
    result: (job) => eventually(() => completions().find((it) => it.job === job)),
    /** Drains the worker, and returns the body of its last request. */
    leave: () => (worker.drain(), ran.then(() => cluster.bodies("/leave")[0])),
  };
}

test("confirmed offer runs without a confirmation", async (t) => {
  const next = { launches: [confirmed("b")], traceparents: { b: "trace" } };
  const onCompleted = ([{ job }]) => job === "a" && next;
  const { runs, polls, result, leave } = await working(t, { first: [offer("a")], onCompleted });
  assert.equal((await result("a")).take_next, true);
  await result("b");
  assert.deepEqual((await leave()).holds, []);
  assert.deepEqual([runs.length, runs[1].traceparent], [2, "trace"]);
  assert.deepEqual(
    polls().flatMap((it) => jobsOf(it.started)),
    ["a"],
  );
  const report = polls().find((it) => jobsOf(it.completed).includes("b"));
  assert.deepEqual(jobsOf(report.holds), ["b"]);
});

test("new worker takes one job at a time", async (t) => {
  const first = ["a", "b", "c"].map(confirmed);
  const { polls, result, leave } = await working(t, { first });
  await result("c");
  await leave();
  const counts = polls().map(({ completed = [] }) => completed.filter((it) => it.take_next).length);
  assert.equal(Math.max(...counts), 1);
});

test("result takes no job while another handler blocks the event loop", async (t) => {
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
  // It blocks after the other result was posted, and before the event loop's next turn.
  const handler = async ({ id }) => {
    if (id !== "blocks") return;
    for (let count = 0; count < 100; count++) await undefined;
    block();
  };
  const first = ["ends", "blocks"].map(confirmed);
  const { result, leave } = await working(t, { first, handler });
  assert.equal((await result("ends")).take_next, undefined);
  await leave();
});
