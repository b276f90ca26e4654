// How the workers of a process share its signals.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { eventually } from "./stand-in.mjs";
import { working } from "./working.mjs";

const hangUp = () => process.kill(process.pid, "SIGHUP");

/** Its job runs until `end()`. */
async function busy(t) {
  let end;
  const it = await working(t, { a: () => new Promise((resolve) => (end = resolve)) });
  await eventually(() => end);
  t.after(() => end());
  return { ...it, end, draining: () => eventually(() => it.polls().at(-1).draining) };
}

test("SIGHUP drains twelve workers, which cause no warning of a leak", async (t) => {
  const onWarning = t.mock.fn();
  process.on("warning", onWarning);
  const workers = await Promise.all(Array.from({ length: 12 }, () => busy(t)));
  hangUp();
  for (const { draining } of workers) await draining();
  // As a write to a terminal that has gone does.
  process.stderr.emit("error", new Error("write EIO"));
  for (const { end, result, ran } of workers) {
    end();
    assert.equal((await result("a")).code, 0);
    await ran;
  }
  assert.equal(onWarning.mock.callCount(), 0);
  assert.equal(process.listenerCount("SIGHUP"), 0);
});

test("SIGHUP is left to an application that listens for it", async (t) => {
  const { end, result, polls, ran } = await busy(t);
  await Promise.all([once(process, "SIGHUP"), hangUp()]);
  end();
  await result("a");
  assert.ok(polls().every((poll) => !poll.draining));
  hangUp();
  await ran;
});

test("SIGHUP drains if a library raises it again", async (t) => {
  const { end, draining, ran } = await busy(t);
  // As signal-exit does.
  process.on("SIGHUP", function onHangup() {
    if (process.listenerCount("SIGHUP") > 1) return;
    process.off("SIGHUP", onHangup);
    hangUp();
  });
  hangUp();
  await draining();
  end();
  await ran;
});
