// An application's unit tests of its tasks, on a real test node.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { startNode } from "fermata-client/testing";

const HOUR_MS = 3_600_000;
const noop = () => {};

/** As in a module of the application, which a test imports before it starts a node. */
const app = new Fermata();
const nightly = app.task("nightly", { schedule: "* * * * *", timeZone: "UTC", max: 1 }, () => 1);

async function start(t) {
  const { url, client, stop } = await startNode();
  t.after(() => stop());
  const api = async (method, path, body) => {
    const headers = { "content-type": "application/json" };
    return (await fetch(url + path, { method, headers, body: JSON.stringify(body) })).json();
  };
  const fermata = new Fermata({ logger: { warn: noop } });
  return { api, client, fermata, run: (options) => fermata.worker(options).runUntilIdle() };
}

const values = (jobs) => jobs.map((job) => (job.succeeded ? job.value : job.error));

test("test node has the events without schedules, and each run returns its own jobs", async (t) => {
  const { api, client } = await start(t);
  const { max, schedule = [] } = await api("GET", "/v1/events/nightly");
  assert.deepEqual([max, schedule], [1, []]);
  assert.deepEqual(await app.worker().runUntilIdle(), []);
  for (const submit of [() => client.submit("nightly"), () => nightly.submit()]) {
    const { id } = await submit();
    const jobs = await app.worker().runUntilIdle();
    assert.deepEqual([jobs.map((job) => job.id), values(jobs)], [[id], [1]]);
  }
});

test("node's client can submit a task that was declared after its start", async (t) => {
  const { client, fermata, run } = await start(t);
  fermata.task("late", () => "ran");
  await client.submit("late");
  assert.deepEqual(values(await run()), ["ran"]);
});

test("delays of jobs, retries and children are skipped, even under fake timers", async (t) => {
  const { fermata, run } = await start(t);
  t.mock.timers.enable();
  const options = { retries: 2, retryDelayMs: HOUR_MS, retryOn: [RangeError] };
  const flaky = fermata.task("flaky", options, (_, { attempt }) => {
    if (attempt < 3) throw new RangeError("later");
    return attempt;
  });
  const parent = fermata.task("parent", () => (flaky.spawn({}, { delayMs: HOUR_MS }), "parent"));
  await parent.submit({}, { delayMs: HOUR_MS });
  assert.deepEqual(values(await run()).sort(), [3, "parent"]);
});

test("error outside retryOn ends the job at once, and its notification runs", async (t) => {
  const { fermata, run } = await start(t);
  const notify = fermata.task("alert", () => "alerted");
  const options = { retries: 5, retryOn: [RangeError], notify };
  const broken = fermata.task("broken", options, (_, { attempt }) => {
    throw new TypeError(`attempt ${attempt}`);
  });
  await broken.submit();
  assert.deepEqual(values(await run()), ["TypeError: attempt 1", "alerted"]);
});

test("params that a child cannot have fail the parent, even if it catches the error", async (t) => {
  const { fermata, run } = await start(t);
  const child = fermata.task("child", noop);
  const parent = fermata.task("parent", () => {
    child.spawn();
    assert.throws(() => child.spawn({ day: new Date() }));
  });
  await parent.submit();
  assert.match(values(await run()).join("|"), /^TypeError: invalid params\.day[^|]*$/);
});

test("rates and backoffs are reset", async (t) => {
  const { fermata, run } = await start(t);
  const quota = fermata.quota("crm", { rate: "1/1h", perTenant: { rate: "1/1h" } });
  const throttled = new Set();
  const handler = ({ n, tenantOnly }, job) => {
    if (!throttled.has(n)) job.report({ throttled: 3600, tenantOnly });
    throttled.add(n);
    return n;
  };
  await fermata.task("rated", { rate: "1/1h" }, handler).submitMany([{ n: 1 }, { n: 2 }]);
  const synced = fermata.task("synced", { quota }, handler).options({ tenant: "acme" });
  await synced.submitMany([{ n: 3 }, { n: 4, tenantOnly: true }]);
  await fermata.task("free", handler).submit({ n: 5 });
  assert.deepEqual(values(await run()).sort(), [1, 2, 3, 4, 5]);
});

test("handler that waits for a permit does not wait out its rate", async (t) => {
  const { fermata, run } = await start(t);
  const quota = fermata.quota("crm", { rate: "1/1h" });
  const sync = fermata.task("sync", async () => [
    await quota.run(() => 1),
    await quota.run(() => 2),
  ]);
  await sync.submit();
  assert.deepEqual(values(await run()), [[1, 2]]);
});

test("handler that waits for a spent budget is an error", async (t) => {
  const { fermata, run } = await start(t);
  const quota = fermata.quota("crm", { rate: "1/month" });
  await fermata.task("spend", async () => (await quota.take(), quota.take())).submit();
  await assert.rejects(run(), /waits for a permit.*month/);
});

test("jobs that cannot start are an error with each cause", async (t) => {
  const { api, fermata } = await start(t);
  const quota = fermata.quota("budget", { rate: "1/month" });
  const [paused, spent] = [fermata.task("paused", noop), fermata.task("spent", { quota }, noop)];
  await fermata.task("foreign", noop).submit();
  await spent.submitMany([{}, {}]);
  await paused.submit();
  await api("PUT", "/v1/pauses/event:paused", {});
  await assert.rejects(fermata.worker([paused, spent]).runUntilIdle(), ({ message }) => {
    assert.match(message, /"foreign" \(this worker has no handler for it\)/);
    assert.match(message, /"spent": [^;]*month/);
    assert.match(message, /"paused": [^;]*paused/i);
    return true;
  });
});

test("a chain of submissions runs to its end, and an endless one is an error", async (t) => {
  const { fermata, run } = await start(t);
  const page = fermata.task("page", async ({ left }) => {
    if (left !== 0) await page.submit({ left: left - 1 }, { delayMs: left % 2 ? HOUR_MS : 0 });
    return left;
  });
  await page.submit({ left: 5 });
  assert.deepEqual(values(await run({ maxJobs: 1 })), [5, 4, 3, 2, 1, 0]);
  await page.submit({ left: -1 });
  await assert.rejects(run(), /without end.*"page"/);
});
