// Runs the worker's state machine through the transcripts that all clients share. See their README.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { importSource } from "./sources.mjs";

const TRANSCRIPTS = new URL("../../tests/transcripts/worker/", import.meta.url);
const { Machine } = await importSource("worker/protocol/machine");

const SETTINGS = { events: ["e"], graceMs: 10_000, drainTimeoutMs: Infinity, requeue: true };
const LEASE = { lease_ms: 60_000, server_timeout_ms: 30_000 };

const reference = (id) => ({ job: id.split(":")[0], attempt: Number(id.split(":")[1]) });
const idOf = ({ job, attempt }) => `${job}:${attempt}`;
const mapEntries = (fields, change) => Object.fromEntries(Object.entries(fields).flatMap(change));
const inCamelCase = (fields) =>
  mapEntries(fields, ([name, it]) => [[name.replace(/_(.)/g, (_, c) => c.toUpperCase()), it]]);
const withoutDefaults = (fields) =>
  mapEntries(fields, ([name, it]) => (it && it.length !== 0 ? [[name, it]] : []));

function machineOf(given = {}) {
  const settings = { ...SETTINGS, lingerMs: 0, canKill: false, ...inCamelCase(given) };
  return new Machine({ ...settings, events: new Set(settings.events) });
}

function responseOf(event) {
  const response = { ...LEASE, launches: [], started: [], completed: [], stop: [], ...event };
  for (const name of ["launches", "started", "completed", "no_retry", "stop", "follow"]) {
    const defaults = name === "launches" && { event: "e" };
    response[name] &&= response[name].map((it) => ({ ...defaults, ...reference(it.id), ...it }));
  }
  return response;
}

function feed(machine, time, event) {
  const feeds = {
    response: (kind) => machine.onResponse(time, kind, responseOf(event)),
    failed: (kind) => machine.onFailed(time, kind, ""),
    rejected: (kind) => machine.onRejected(time, kind, { ...event, cause: "" }),
    registered: (kind) => machine.onRegistered(time, kind),
    fatal: () => machine.onFatal(time, ""),
    drain: ({ failure }) => machine.onDrain(time, failure),
    shut_down: () => machine.onShutDown(time),
    stop: ({ grace_ms, report_ms }) => machine.onStop(time, "", grace_ms, report_ms),
    room: (it) => machine.onRoom({ offers: Infinity, nextJobs: Infinity, ...inCamelCase(it) }),
    admit: (width) => machine.onAdmit(width),
    progress: () => machine.onProgress(),
    declined: (id) => machine.onDeclined(id),
    ended: (id) => {
      const [completion, resultBytes] = [{ ...reference(id), ...event.result }, event.bytes ?? 0];
      machine.onEnded(time, id, { ...inCamelCase(event), completion, resultBytes });
    },
    abandoned: (id) => machine.onAbandoned(time, id),
    uploaded: (id) => machine.onUploaded(id, event.error),
    last_poll: () => machine.orders.push(machine.lastPoll(time)),
  };
  const name = Object.keys(feeds).find((name) => name in event);
  assert.ok(name, `unknown event: ${JSON.stringify(event)}`);
  feeds[name](event[name]);
}

function shownItem({ job, attempt, ...fields }) {
  return { id: idOf({ job, attempt }), ...fields, value_error: fields.value_error && true };
}

function shownPoll({ kind, body, mustListProgress, timeoutMs }, withTimeout) {
  const shown = withoutDefaults({
    ...body,
    poll: kind,
    holds: body.holds.map(idOf).sort(),
    started: body.started?.map(idOf),
    completed: body.completed?.map(shownItem),
    no_retry: body.no_retry?.map(idOf),
    returned: body.returned?.map(idOf),
    output: body.output?.map(shownItem).sort((a, b) => (a.id < b.id ? -1 : 1)),
    progress: mustListProgress,
    timeout_ms: withTimeout && Math.round(timeoutMs),
  });
  return { ...shown, requeue: body.requeue ? undefined : false };
}

function shown(order, withTimeouts) {
  const { type, key, reason, traceparent, isStored, completion, cause } = order;
  if (key) return { [type]: key, reason, traceparent, is_stored: isStored, code: completion?.code };
  if (type === "poll") return shownPoll(order, withTimeouts);
  if (type === "exit") return { exit: cause, ids: cause === "overdue" ? order.keys : undefined };
  if (type !== "finish") return { [type]: order.kind ?? order.topic };
  if (order.outcome === "rejected") return { finish: "rejected" };
  return withoutDefaults({
    finish: order.outcome,
    holds: order.holds?.map(idOf).sort(),
    omits_holds: !order.holds,
    has_failed: Boolean(order.failure),
    not_requeued: order.notRequeued,
    unreported: order.unreported,
  });
}

const files = readdirSync(TRANSCRIPTS).filter((file) => file.endsWith(".json"));

test("transcripts are found", () => assert.ok(files.length > 0));

for (const file of files) {
  test(file, () => {
    const { settings, steps, shows_timeouts } = JSON.parse(
      readFileSync(new URL(file, TRANSCRIPTS)),
    );
    const machine = machineOf(settings);
    for (const [number, { at, events = [], orders = [] }] of steps.entries()) {
      // The nanoseconds make a deadline due despite rounding.
      const time = at + number * 1e-6;
      if (number > 0 && events.length === 0) assert.equal(Math.round(machine.wakeAt), at);
      for (const event of events) feed(machine, time, event);
      if (!events.some((event) => "last_poll" in event)) machine.tick(time);
      const given = machine.orders.splice(0).map((order) => shown(order, shows_timeouts));
      // JSON drops the fields that are undefined.
      assert.deepEqual({ at, orders: JSON.parse(JSON.stringify(given)) }, { at, orders });
    }
  });
}
