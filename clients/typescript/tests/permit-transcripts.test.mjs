// Runs the permit's state machine through the transcripts that all clients share.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { importSource } from "./sources.mjs";

const { PermitMachine } = await importSource("quotas/permit-machine");

const DIRECTORY = new URL("../../tests/transcripts/permit/", import.meta.url);
const FILES = readdirSync(DIRECTORY).filter((name) => name.endsWith(".json"));

const problem = ({ outage_at, ...fields }) => ({ ...fields, outageAt: outage_at });

const EVENTS = {
  acquire: (machine, now, it) => machine.acquire(now, it.deadline, it.may_queue, it.may_replace),
  requeue: (machine, now, it) => machine.requeue(now, it.delay_ms),
  release: (machine, _, it) => machine.release(it.is_used),
  fail_open: (machine) => machine.failOpen(),
  response: (machine, now, it) => machine.response(now, it.job, it.sent_at ?? now),
  error: (machine, now, it) => machine.error(now, problem(it)),
  report: (machine, now, it) => machine.report(now, it.job),
  explanation: (machine, _, it) => machine.explanation(it.message, it.retry_after_ms, it.times_out),
  watch_error: (machine, _, it) => machine.watchError(problem(it)),
  renewal_due: (machine) => machine.renewalDue(),
  wake: (machine, now, it) => machine.wake(now, it.is_watch_failing),
};

/** An order in the notation of the transcripts. */
function written({ type, job, ...rest }) {
  const fields = Object.entries({ attempt: job?.attempt, ...rest })
    .filter(([, value]) => value !== undefined && value !== Infinity)
    .map(([name, value]) => [name.replace(/[A-Z]/g, (it) => `_${it.toLowerCase()}`), value]);
  return fields.length > 0 ? { [type]: Object.fromEntries(fields) } : type;
}

test("permit transcripts are found", () => assert.ok(FILES.length > 0));

for (const file of FILES) {
  test(`permit transcript: ${file}`, () => {
    const { settings = {}, steps } = JSON.parse(readFileSync(new URL(file, DIRECTORY)));
    const { lease_ms = 30_000, usable_ms = 25_000, fail_open = false } = settings;
    const machine = new PermitMachine({
      leaseMs: lease_ms,
      usableMs: usable_ms,
      failOpen: fail_open,
    });
    let state = "idle";
    for (const [at, step] of steps.entries()) {
      const { event } = step;
      const [name, fields] = typeof event === "string" ? [event, {}] : Object.entries(event)[0];
      const orders = EVENTS[name](machine, step.at, fields).map(written);
      state = step.state ?? state;
      assert.deepEqual([at + 1, orders, machine.state], [at + 1, step.orders, state]);
    }
  });
}
