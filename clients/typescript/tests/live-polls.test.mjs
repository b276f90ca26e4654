// Output and progress in a worker's polls, with a node whose responses the test decides.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, RunningJob } from "fermata-client";
import { eventually, node, problem } from "./stand-in.mjs";
import { working } from "./working.mjs";

const KIB = 1024;
const follow = (job, offset = 0) => ({ job, attempt: 1, offset });
const entry = (job, offset, text) => ({ job, attempt: 1, offset, text });

/** Runs a job of each name until `end(name)`. `ask` returns the poll that answers a `follow`. */
async function running(t, names, options) {
  const [jobs, ends] = [{}, {}];
  const handler = (job) => new Promise((end) => ([jobs[job.id], ends[job.id]] = [job, end]));
  t.after(() => Object.values(ends).forEach((end) => end()));
  const it = await working(t, Object.fromEntries(names.map((name) => [name, handler])), options);
  const longPolls = () => it.polls().filter((poll) => poll.wait_ms);
  await eventually(() => names.every((name) => jobs[name]) && longPolls().length);
  const ask = async (...follows) => {
    const count = longPolls().length;
    await it.update({ follow: follows });
    return eventually(() => longPolls()[count]);
  };
  const reports = () => it.polls().filter((poll) => poll.completed?.length);
  return { ...it, jobs, ask, reports, end: (name, value) => ends[name](value) };
}

test("made-up job records its log and progress", () => {
  const job = new RunningJob();
  assert.equal(job.log("%d rows of", 12, { a: 1 }, "\ud800"), undefined);
  job.log();
  job.log("a\nb");
  assert.deepEqual(job.logged, ["12 rows of { a: 1 } \ufffd", "", "a", "b"]);
  for (const [given, done] of [
    [100 / 3, 33],
    [0.5, 1],
    [-1, 0],
    [-0.2, 0],
    [5n, 5],
    [Infinity, 2 ** 53 - 1],
  ]) {
    job.progress(given, given);
    assert.deepEqual(job.reportedProgress, { done, total: done });
  }
});

test("unusable progress or log is ignored with one warning", async (t) => {
  const a = (job) => {
    for (const bad of [NaN, "1", undefined, null, Symbol("a")]) job.progress(bad, bad);
    for (const bad of [1n, 2n]) job.log("%j", bad);
  };
  const { result, warnings, polls, finish } = await working(t, { a });
  assert.equal((await result("a")).code, 0);
  await finish();
  assert.match(
    warnings.join("\n"),
    /^.*progress\(\) is ignored: got NaN.*\n.*log\(\) is ignored.*$/,
  );
  assert.ok(polls().every((poll) => !poll.progress));
});

test("changed progress is sent without a reader, until the cluster has it", async (t) => {
  let rejections = 0;
  const respond = ({ body }) => body?.progress && rejections++ === 0 && problem(503, "no_leader");
  const { jobs, polls, end, finish } = await running(t, ["a"], { respond });
  const sent = () => polls().flatMap((poll) => poll.progress?.map((it) => it.done) ?? []);
  jobs.a.progress(1, 2);
  await eventually(() => sent().length === 2);
  jobs.a.progress(2, 2);
  await eventually(() => sent().includes(2));
  assert.deepEqual(sent(), [1, 1, 2]);
  end("a");
  await finish();
});

test("text of a job forges no line in the worker's log", async (t) => {
  const forged = "x\nfermata: forged\r\u001b[2K\u2028\u009b";
  const handlers = {
    thrown: () => Promise.reject(new Error(forged, { cause: new Error(forged) })),
    param: (job) => job.spawn("child", { params: { [forged]: NaN } }),
    upload: (job) => job.spawn("child"),
  };
  const respond = ({ path }) =>
    path.endsWith("/children") && problem(400, "bad", { detail: forged });
  const { result, warnings, finish } = await working(t, handlers, { respond });
  for (const job of Object.keys(handlers)) await result(job);
  await finish();
  assert.equal(warnings.length, 3);
  for (const warning of warnings) assert.match(warning, /^fermata: job [ -~]+(\n {2}\| [ -~]*)*$/);
});

test("submitted job shows its progress", async (t) => {
  const views = [{}, { progress: { done: 1, total: 3 } }];
  const cluster = await node(t, () => [200, { id: "a", state: "active", ...views.shift() }]);
  const fermata = new Fermata(cluster.url);
  assert.equal((await fermata.job("a")).progress, undefined);
  assert.deepEqual((await fermata.job("a")).progress, { done: 1, total: 3 });
});

test("output is sent once for each follow, and again with the completion", async (t) => {
  const { jobs, ask, end, reports, result, finish } = await running(t, ["a"]);
  assert.deepEqual((await ask(follow("a"), follow("unknown"))).output, [entry("a", 0, "")]);
  jobs.a.log("\ud800");
  jobs.a.log("two");
  await eventually(async () => (await ask(follow("a"))).output[0].text);
  assert.deepEqual((await ask(follow("a", 4))).output, [entry("a", 4, "two\n")]);
  assert.equal((await ask()).output, undefined);
  jobs.a.log("three");
  end("a");
  assert.equal((await result("a")).description, "\ufffd\ntwo\nthree");
  assert.deepEqual(reports()[0].output, [entry("a", 4, "two\nthree\n")]);
  jobs.a.log("late");
  jobs.a.progress(1, 1);
  await finish();
});

test("follow applies to an offer of the same response", async (t) => {
  const { update, end, polls, result, finish } = await running(t, ["a"]);
  await update({ launches: [{ job: "b", event: "a", attempt: 1 }], follow: [follow("b")] });
  assert.deepEqual(await eventually(() => polls().find((it) => it.output)?.output), [
    entry("b", 0, ""),
  ]);
  await update({ stop: [{ job: "b", attempt: 1, reason: "stale" }] });
  end("a");
  assert.equal((await result("a")).description, undefined);
  await finish();
});

test("large outputs share what the small ones leave, and send their newest bytes", async (t) => {
  const names = ["a", "b", "c", "quiet"];
  const { jobs, ask, end, finish } = await running(t, names);
  for (const name of ["a", "b", "c"]) jobs[name].log("x".repeat(300 * KIB - 1));
  jobs.quiet.log("y".repeat(2 * KIB - 1));
  const output = await eventually(async () => {
    const { output } = await ask(...names.map((name) => follow(name)));
    return output.every((it) => it.text) && output;
  });
  assert.deepEqual(
    Object.fromEntries(output.map((it) => [it.job, [it.offset / KIB, it.text.length / KIB]])),
    { quiet: [0, 2], a: [130, 170], b: [130, 170], c: [130, 170] },
  );
  names.forEach((name) => end(name));
  await finish();
});

for (const status of [413, 503]) {
  test(`completion is repeated whole after a ${status} for a poll with output`, async (t) => {
    let rejections = 0;
    const respond = ({ body }) =>
      body?.completed?.length && rejections++ === 0 && problem(status, "invalid_request");
    const { jobs, ask, end, reports, finish } = await running(t, ["a"], { respond });
    await ask(follow("a"));
    jobs.a.log("line");
    jobs.a.report({ cost: { tokens: 1 } });
    end("a", 12);
    const repeat = await eventually(() => reports()[1]);
    const { cost, value, description } = repeat.completed[0];
    assert.deepEqual([cost, value, description], [{ tokens: 1 }, 12, "line"]);
    assert.deepEqual(repeat.output, status === 503 ? [entry("a", 0, "line\n")] : undefined);
    await finish();
  });
}

test("answer to a follow lists the progress of all running attempts", async (t) => {
  const { jobs, ask, end, result, finish } = await running(t, ["a", "b", "c"]);
  jobs.a.progress(1, 2);
  jobs.b.progress(2 ** 53 - 1, 0);
  jobs.a.progress(2, 2);
  const expected = [
    { job: "a", attempt: 1, done: 2, total: 2 },
    { job: "b", attempt: 1, done: 2 ** 53 - 1, total: 0 },
  ];
  await eventually(async () => (await ask(follow("c"))).progress?.length === 2);
  assert.deepEqual((await ask(follow("c"))).progress, expected);
  end("a");
  await result("a");
  assert.deepEqual((await ask(follow("c"))).progress, expected.slice(1));
  // Without a reader, a poll lists it again after a second.
  await eventually(async () => (await ask()).progress);
  ["b", "c"].forEach((name) => end(name));
  await finish();
});

test("rejected children are the last line after the log", async (t) => {
  const respond = ({ path }) => path.endsWith("/children") && problem(400, "invalid_request");
  const parent = (job) => (job.log("spawning"), job.spawn("child"));
  const { result, finish } = await working(t, { parent }, { respond });
  assert.match((await result("parent")).description, /^spawning\ncannot spawn: .*$/);
  await finish();
});

test("long descriptions are spread over polls of under 1 MiB", async (t) => {
  const names = Array.from({ length: 30 }, (_, index) => `job${index}`);
  const { jobs, end, cluster, result, finish } = await running(t, names);
  // JSON has 6 bytes for each of these.
  for (const name of names) jobs[name].log("\x01".repeat(16 * KIB));
  for (const name of names) end(name, Promise.reject(new Error("boom")));
  for (const name of names) await result(name);
  assert.ok(cluster.exchanges.every(({ text }) => Buffer.byteLength(text) < KIB * KIB));
  await finish();
});
