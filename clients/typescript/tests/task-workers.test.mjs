// Declares and runs tasks on a real node, as an application does in production.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";
import { startNode } from "fermata-client/testing";
import { eventually } from "./stand-in.mjs";

const noop = () => {};

async function start(t) {
  const { url, stop } = await startNode();
  t.after(() => stop());
  const api = async (method, path, body) => {
    const headers = { "content-type": "application/json" };
    return (await fetch(url + path, { method, headers, body: JSON.stringify(body) })).json();
  };
  // The node's sample worker would take the jobs.
  await api("PUT", "/v1/servers/dev", { enabled: false });
  const warnings = [];
  // With a list of URLs, a client does not know that this is a test node.
  const connect = () => new Fermata({ url: [url], logger: { warn: (it) => warnings.push(it) } });
  return { api, url, connect, warnings, event: (id) => api("GET", `/v1/events/${id}`) };
}

test("task submitted before its first worker waits for it, and returns its value", async (t) => {
  const { connect, event } = await start(t);
  const fermata = connect();
  const quota = fermata.quota("mail", { max: 3 });
  const send = fermata.task("send", { quota }, async ({ id }, job) => {
    return { id, tenant: fermata.currentJob().tenant, attempt: job.attempt };
  });
  const job = await send.submit({ id: 2n ** 60n }, { tenant: "acme" });
  assert.equal((await event("send")).quota, "mail");
  const { value } = await fermata.worker().runUntil(() => job);
  assert.deepEqual(value, { id: 2n ** 60n, tenant: "acme", attempt: 1 });
});

test("worker runs 1,024 tasks, and a list only its own", async (t) => {
  const { connect, event, warnings } = await start(t);
  const fermata = connect();
  const tasks = Array.from({ length: 1024 }, (_, at) => fermata.task(`t${at}`, () => at));
  assert.equal((await fermata.worker([tasks[1]]).runUntil(() => tasks[1].submit())).value, 1);
  assert.equal((await event("t2")).code, "event_missing");
  const last = await fermata.worker({ maxJobs: 1 }).runUntil(() => tasks[1023].submit());
  assert.deepEqual([last.value, (await event("t2")).id, warnings], [1023, "t2", []]);
});

test("event follows the newest code that runs, and what defineTasks declares", async (t) => {
  const { connect, event, warnings } = await start(t);
  const deploy = (options) => {
    const fermata = connect();
    const sync = fermata.task("sync", options, noop);
    return { fermata, sync, work: () => fermata.worker().runUntil(() => sync.submit()) };
  };
  const old = deploy({ max: 5, schedule: "0 2 1 1 *" });
  await old.sync.submit();
  assert.equal((await event("sync")).schedule, undefined, "a submitter adds no schedule");
  old.fermata.task("gone", noop);
  await old.work();
  assert.deepEqual((await event("sync")).schedule, ["0 2 1 1 *"]);

  const { fermata, sync } = deploy({ max: 8 });
  const worker = fermata.worker();
  const ran = worker.run();
  await (await sync.submit()).wait();
  await old.work();
  assert.match(warnings.join(), /newer code that worker \S+ runs/);
  const { max, schedule } = await event("sync");
  assert.deepEqual([max, schedule], [8, undefined]);
  worker.drain();
  await ran;
  await old.work();
  assert.equal((await event("sync")).max, 5, "a rollback");

  const preview = await fermata.defineTasks({ dryRun: true });
  assert.match(`${preview}`, /^sync: updated\n(.*\n)* {2}max: 5 -> 8\n(.*\n)*warning: .*gone/);
  assert.equal((await event("sync")).max, 5);
  assert.deepEqual((await fermata.defineTasks()).tasks, preview.tasks);
  await old.work();
  assert.deepEqual([(await event("sync")).max, (await event("gone")).id], [8, "gone"]);
});

test("disabled event and an admin's field stay, and do not stop a worker", async (t) => {
  const { api, connect, event } = await start(t);
  await api("PUT", "/v1/events/off", { enabled: false, priority: 7 });
  const fermata = connect();
  fermata.task("off", { max: 1 }, noop);
  fermata.task("on", noop);
  assert.ok((await fermata.worker().runUntil(() => fermata.submit("on"))).succeeded);
  await fermata.defineTasks();
  const { enabled, priority, max } = await event("off");
  assert.deepEqual([enabled, priority, max], [false, 7, 1]);
});

test("jobs over the task's rate wait, and a submission's own rate wins", async (t) => {
  const { api, connect } = await start(t);
  const fermata = connect();
  const send = fermata.task("send", { rate: "1/1h" }, noop);
  const worker = fermata.worker();
  const ran = worker.run();
  await (await send.submit()).wait();
  const held = await send.submit();
  const why = () => api("GET", `/v1/jobs/${held.id}/why`);
  await eventually(async () => /rate|used_up/.test((await why()).cause?.code));
  await held.cancel();
  assert.ok((await (await send.submit({}, { rate: "5/1h" })).wait()).succeeded);
  worker.drain();
  await ran;
});

test("submitMany creates the event, and its error has each outcome in order", async (t) => {
  const { api, connect } = await start(t);
  const fermata = connect();
  const list = Array.from({ length: 2500 }, (_, n) => ({ n }));
  list[7].tooLarge = "x".repeat(70_000);
  const submitted = fermata.task("send", noop).submitMany(list, { tenant: "acme" });
  const { outcomes } = await submitted.catch((error) => error);
  const failed = outcomes.flatMap((outcome, at) => (outcome instanceof Error ? [at] : []));
  assert.deepEqual([outcomes.length, failed], [2500, [7]]);
  for (const n of [0, 8, 2499]) {
    const { params, tenant } = await api("GET", `/v1/jobs/${outcomes[n].id}`);
    assert.deepEqual([params, tenant], [{ n }, "acme"]);
  }
  const jobs = [{ event: "send", id: "own" }, { event: "typo" }];
  const [job, error] = (await fermata.submitMany(jobs).catch((error) => error)).outcomes;
  assert.deepEqual([job.id, error.code], ["own", "event_missing"]);
});

test("submitMany throws for the jobs that a full queue or a rate drops", async (t) => {
  const { connect } = await start(t);
  const fermata = connect();
  for (const [name, ...limits] of [
    ["full", { type: "job", amount: 1 }, { type: "queue", amount: 1 }],
    ["skips", { type: "rate", key: "skips", count: 1, perSeconds: 3600 }],
  ]) {
    const task = fermata.task(name, { limits }, () => sleep(100));
    const worker = fermata.worker([task]);
    const ran = worker.run();
    await (await task.submit()).wait();
    const error = await task.submitMany(Array(5).fill({})).catch((error) => error);
    worker.drain();
    await ran;
    assert.equal(error.name, "SubmitManyError");
    assert.ok(error.outcomes.every((it) => it instanceof Error || !it.ended));
  }
});

test("progress is fresh while a handler blocks the event loop", async (t) => {
  const { connect, url } = await start(t);
  const fermata = connect();
  const reader = `const read = async () => (await (await fetch(process.argv[1])).json()).progress;
    while ((await read())?.done !== Number(process.argv[2])) await new Promise((it) => setTimeout(it, 50));`;
  const slow = fermata.task("slow", (_, job) => {
    for (const done of [1, 2]) {
      job.progress(done, 3);
      // An idle worker's long poll would take 10 s.
      const args = ["--input-type=module", "-e", reader, `${url}/v1/jobs/${job.id}`, `${done}`];
      execFileSync(process.execPath, args, { timeout: 5000 });
    }
  });
  assert.equal((await fermata.worker().runUntil(() => slow.submit())).error, undefined);
});

test("runUntilIdle refuses any other node", async (t) => {
  const { connect, event } = await start(t);
  const fermata = connect();
  fermata.task("send", noop);
  await assert.rejects(fermata.worker().runUntilIdle(), /needs a test node/);
  assert.equal((await event("send")).code, "event_missing");
});
