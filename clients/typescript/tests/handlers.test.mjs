// What a worker and its job check by themselves. clients/tests runs workers against real nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, RunningJob } from "fermata-client";

const a = async () => {};

test("bad worker names the field", () => {
  for (const [handlers, options, message] of [
    [a, {}, /invalid handlers: expected functions/],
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

test("made-up job stops with its signal", () => {
  const controller = new AbortController();
  const job = new RunningJob({ signal: controller.signal });
  job.check();
  controller.abort();
  assert.throws(() => job.check(), { name: "AbortError" });
});
