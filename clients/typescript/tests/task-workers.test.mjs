// Declares and runs tasks on a real node, as an application does in production.
import assert from "node:assert/strict";
import { test } from "node:test";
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
  return { api, connect, warnings, event: (id) => api("GET", `/v1/events/${id}`) };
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

test("worker only lowers limits, and defineTasks applies the rest", async (t) => {
  const { connect, event, warnings } = await start(t);
  const deploy = (options) => {
    const fermata = connect();
    const sync = fermata.task("sync", options, noop);
    return { fermata, work: () => fermata.worker().runUntil(() => sync.submit()) };
  };
  const old = deploy({ max: 5, schedule: "0 2 1 1 *" });
  old.fermata.task("gone", noop);
  await old.work();
  await deploy({ max: 3, schedule: "0 2 1 1 *" }).work();
  await old.work();
  assert.equal((await event("sync")).max, 3);

  const { fermata, work } = deploy({ max: 8 });
  warnings.length = 0;
  await work();
  assert.match(warnings.join(), /schedule/);
  const preview = await fermata.defineTasks({ dryRun: true });
  assert.match(`${preview}`, /^sync: updated\n(.*\n)* {2}max: 3 -> 8\n(.*\n)*warning: .*gone/);
  assert.equal((await event("sync")).max, 3);
  assert.deepEqual((await fermata.defineTasks()).tasks, preview.tasks);
  const { max, schedule = [] } = await event("sync");
  assert.deepEqual([max, schedule, (await event("gone")).id], [8, [], "gone"]);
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

test("submitMany creates the event, and returns each outcome in order", async (t) => {
  const { api, connect } = await start(t);
  const fermata = connect();
  const list = Array.from({ length: 2500 }, (_, n) => ({ n }));
  list[7].tooLarge = "x".repeat(70_000);
  const outcomes = await fermata.task("send", noop).submitMany(list, { tenant: "acme" });
  const failed = outcomes.flatMap((outcome, at) => (outcome instanceof Error ? [at] : []));
  assert.deepEqual([outcomes.length, failed], [2500, [7]]);
  for (const n of [0, 8, 2499]) {
    const { params, tenant } = await api("GET", `/v1/jobs/${outcomes[n].id}`);
    assert.deepEqual([params, tenant], [{ n }, "acme"]);
  }
  const [job, error] = await fermata.submitMany([{ event: "send", id: "own" }, { event: "typo" }]);
  assert.deepEqual([job.id, error.code], ["own", "event_missing"]);
});

test("runUntilIdle refuses any other node", async (t) => {
  const { connect, event } = await start(t);
  const fermata = connect();
  fermata.task("send", noop);
  await assert.rejects(fermata.worker().runUntilIdle(), /needs a test node/);
  assert.equal((await event("send")).code, "event_missing");
});
