// What a worker says about its attempts, so that each runs at least once and a result is true.
// clients/tests runs this against real nodes.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Fermata, RunningJob } from "fermata-client";
import { eventually, HANG, node, problem, QUEUED } from "./stand-in.mjs";
import { working } from "./working.mjs";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));
const ATTEMPT = { job: "a", attempt: 1 };
const PROXY_RESPONSES = [[429], [429, { code: "TooManyRequests" }], [502], [504, { message: "" }]];

/**
 * Runs one job in another process, because a handler that blocks this thread would block the node too.
 * `onPoll` returns fields for a response. Returns the polls and the output once that process has ended.
 */
async function inProcess(t, source, onPoll, lease_ms = 150_000) {
  const launches = [{ ...ATTEMPT, event: "a", confirmed: true }];
  const cluster = await node(t, ({ path, body }) => {
    if (!path.startsWith("/v1/servers/")) return undefined;
    if (!path.endsWith("/poll")) return [200, { server: { id: "w" } }];
    const fields = onPoll(body);
    if (body.wait_ms && !fields) return HANG;
    const completed = (body.completed ?? []).map(() => ({ ...ATTEMPT, state: "queued" }));
    const usual = { launches: launches.splice(0), started: [], completed, stop: [] };
    const drain = completed.length > 0;
    return [200, { lease_ms, server_timeout_ms: 30_000, ...usual, drain, ...fields }];
  });
  const code = `import { Fermata } from "fermata-client"; const fermata = new Fermata(); ${source}`;
  const options = {
    cwd: PACKAGE,
    env: { FERMATA_URL: cluster.url },
    timeout: 60_000,
    killSignal: "SIGKILL",
  };
  const stdout = await new Promise((resolve) =>
    execFile(process.execPath, ["--input-type=module", "-e", code], options, (_, it) =>
      resolve(it),
    ),
  );
  const polls = cluster.bodies("/poll");
  return { cluster, stdout, polls, completions: polls.flatMap((it) => it.completed ?? []) };
}

const DECLINING = `
  await fermata.worker({ a(job) {
    try {
      job.report({ retry: false });
      job.report({ retry: false });
      return Date.now();
    } catch (error) {
      console.log(error.name, error.message);
    }
  } }).run();`;

for (const requeueInterrupted of [true, false]) {
  test(`every poll says whether lost jobs are requeued: ${requeueInterrupted}`, async (t) => {
    const { polls, result, finish } = await working(t, { a() {} }, { requeueInterrupted });
    await result("a");
    await finish();
    assert(polls().every((poll) => poll.requeue === (requeueInterrupted || undefined)));
  });
}

test("declining a retry returns once it is stored", async (t) => {
  const times = [];
  const { polls, completions } = await inProcess(t, DECLINING, ({ no_retry }) => {
    if (!no_retry) return undefined;
    const error = times.push(Date.now()) < 3 ? "unknown_outcome" : undefined;
    return { no_retry: [{ ...ATTEMPT, error }] };
  });
  const declines = polls
    .filter((it) => it.no_retry)
    .map((it) => [it.no_retry, it.holds, it.wait_ms]);
  assert.deepEqual(declines, Array(3).fill([[ATTEMPT], [ATTEMPT], 0]));
  assert(completions[0].value >= times.at(-1));
  assert.equal(completions[0].retry, false);
});

test("a decline of a stale attempt stops the handler", async (t) => {
  const stale = { no_retry: [{ ...ATTEMPT, error: "stale_attempt" }], drain: true };
  const { stdout, completions } = await inProcess(t, DECLINING, (it) => it.no_retry && stale);
  assert.match(stdout, /^JobStopped .* no longer current/);
  assert.deepEqual(completions, []);
});

test("a decline that outlasts the lease stops the handler", async (t) => {
  // A response with no lease renews nothing.
  const onPoll = ({ number, completed }) => number > 1 && !completed?.length && { lease_ms: 0 };
  const { stdout, completions } = await inProcess(t, DECLINING, onPoll, 6000);
  assert.match(stdout, /^JobStopped .* lease/);
  const { code, retry, finished } = completions[0];
  assert.deepEqual([code, retry, finished], [75, false, undefined]);
});

test("a decline throws after the handler has returned, and cannot be taken back", async (t) => {
  let ended;
  const { result, finish } = await working(t, { a: (job) => void (ended = job) });
  await result("a");
  await finish();
  assert.throws(() => ended.report({ retry: false }), /its handler has returned/);
  const job = new RunningJob();
  job.report({ retry: false });
  job.report({ retry: true, cost: { tokens: 1 } });
  assert.deepEqual(job.reported, { retry: false, cost: { tokens: 1 } });
});

test("a crash is no drain, so that its jobs count as lost", async (t) => {
  const source = `
    const { promise, resolve } = Promise.withResolvers();
    promise.then(() => process.exit(3));
    await fermata.worker({ a: () => new Promise(() => resolve()) }).run();`;
  const { cluster, polls, completions } = await inProcess(t, source, () => {});
  assert(polls.every((poll) => poll.requeue && !poll.draining));
  assert.deepEqual([completions, cluster.bodies("/leave")[0].holds], [[], undefined]);
});

for (const execPath of [process.execPath, "/opt/packaged-app"]) {
  test(`an overrun that blocks the event loop is reported by ${execPath}`, async (t) => {
    const source = `
      process.execPath = ${JSON.stringify(execPath)};
      await fermata.worker({ a() { for (;;); } }, { graceMs: 0 }).run();`;
    const orders = [{ stop: [{ ...ATTEMPT, reason: "time_limit" }] }];
    const { cluster } = await inProcess(t, source, (it) => it.wait_ms && orders.pop());
    const find = () => cluster.bodies("/poll").find((it) => it.completed?.length);
    const [{ description, requeue }] = (await eventually(find)).completed;
    assert.deepEqual(
      [description, requeue],
      ["the handler did not stop, so its worker exited", undefined],
    );
  });
}

/** Runs a handler that gets `told`, a promise for the worker's receipt of a time limit. */
async function stopped(t, handler, options) {
  const told = Promise.withResolvers();
  let hasBegun = false;
  const a = async (job) => {
    hasBegun = true;
    await handler(job, told.promise, work.fermata);
    job.spawn("child");
    return "value";
  };
  const work = await working(t, { a }, options);
  await eventually(() => hasBegun);
  await work.update({ stop: [{ ...ATTEMPT, reason: "time_limit" }] });
  // The next long poll follows the order.
  await work.update({});
  told.resolve();
  const { code, finished, value, children } = await work.result("a");
  await work.finish();
  return { outcome: [code, finished, value, children], warnings: work.warnings };
}

test("a time limit that the handler notices is logged as a failure", async (t) => {
  const { warnings } = await stopped(t, (job, told) => told.then(() => job.check()));
  assert.match(warnings.join(), /failed: "it exceeded its time limit"/);
});

test("a return without noticing a stop is finished", async (t) => {
  const { outcome, warnings } = await stopped(t, (job, told) => (job.check(), told));
  assert.deepEqual(outcome, [0, true, "value", 1]);
  assert.match(warnings.join(), /is reported as finished: it exceeded its time limit/);
});

for (const [name, handler] of Object.entries({
  check: (job, told) => told.then(() => job.check()).catch(() => {}),
  signal: (job) => once(job.signal, "abort"),
  permit: (job, told, fermata) => assert.rejects(fermata.quota("q").acquire(), /must stop/),
  steps: (job) => assert.rejects(job.steps, /must stop/),
})) {
  test(`a return after noticing a stop through ${name} is not finished`, async (t) => {
    const respond = ({ path }) =>
      (path === "/v1/jobs" && QUEUED) || (path.endsWith("/steps") && problem(503, "no_leader"));
    const offer = { first_run: "run", has_earlier_steps: true };
    const { outcome } = await stopped(t, handler, { respond, offer });
    assert.deepEqual(outcome, [75, undefined, undefined, undefined]);
  });
}

test("a return after a lost permit or a refusal is not finished", async (t) => {
  const respond = ({ path }) => path.endsWith("/heartbeat") && problem(404, "unknown_job");
  const work = await working(
    t,
    {
      lost: () =>
        work.fermata.quota("q").run(({ signal }) => once(signal, "abort"), { leaseMs: 2000 }),
      refused: (job) => job.report({ throttled: 1 }),
    },
    { respond },
  );
  for (const job of ["lost", "refused"]) assert.equal((await work.result(job)).finished, undefined);
  await work.finish();
});

test("the calls of an attempt outlast a proxy's errors", async (t) => {
  const failures = new Map();
  const respond = ({ method, path, body }) => {
    const route = `${method} ${path} ${Boolean(body?.completed?.length)}`;
    if (!failures.has(route)) failures.set(route, [...PROXY_RESPONSES]);
    const failure = /\/jobs\/|true$|PUT/.test(route) && failures.get(route).shift();
    if (failure || method !== "GET") return failure;
    if (path.endsWith("/steps")) return [200, { steps: { sync: { result: "succeeded" } } }];
    return path.endsWith("/children") && [200, { items: [{ id: "c" }] }];
  };
  const a = async (job) => {
    job.spawn("child");
    return Array.fromAsync((await job.steps).sync.children(), (child) => child.id);
  };
  const offer = { first_run: "run", has_earlier_steps: true };
  const { completions, result, finish } = await working(t, { a }, { offer, respond });
  const { value, children } = await result("a");
  await finish();
  assert.deepEqual([value, children, completions().length], [["c"], 1, PROXY_RESPONSES.length + 1]);
});

test("the cluster's own 429 fails the upload", async (t) => {
  const respond = ({ path }) => path.endsWith("/children") && problem(429, "queue_full");
  const { result, finish } = await working(t, { a: (job) => job.spawn("child") }, { respond });
  const { description, finished } = await result("a");
  await finish();
  assert.deepEqual([description, finished], ["cannot spawn: queue_full", undefined]);
});

test("the repeat of a chosen ID is marked, and warns unless its job succeeds", async (t) => {
  for (const [id, state, result, warning] of [
    ["a", "complete", "failed", /job a was submitted before and has failed.*job rerun a/],
    ["a", "aborted", "cancelled", /job a was submitted before and was cancelled.*job rerun a/],
    ["a", "queued", undefined, undefined],
    [undefined, "complete", "failed", undefined],
  ]) {
    const job = { id: "a", state, result };
    const cluster = await node(t, ({ path }) => [201, { ...job, repeated: path === "/v1/jobs" }]);
    const logged = [];
    const fermata = new Fermata({ url: cluster.url, logger: { warn: (it) => logged.push(it) } });
    const jobs = [
      await fermata.submit("e", { id }),
      ...(await fermata.submitMany([{ event: "e", id }])),
      await fermata.task("e", () => {}).submit({}, { id }),
    ];
    assert(jobs.every((job) => job.repeated === Boolean(id)));
    assert.equal((await jobs[0].cancel()).repeated, Boolean(id));
    const warnings = [...logged, ...jobs.flatMap((job) => job.warnings)];
    assert.equal(warnings.length, warning ? 6 : 0);
    for (const text of warnings) assert.match(text, warning);
  }
});
