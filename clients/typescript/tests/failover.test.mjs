import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, HANG, node } from "./stand-in.mjs";

test("late response makes the client ask another node, and follow a new leader", async (t) => {
  let isFrozen = false;
  // It still answers probes, so only the other node can end the wait.
  const old = await node(t, ({ isItem }) => isFrozen && isItem && HANG);
  let leader = { term: 1, url: old.url };
  const next = await node(t, ({ method }) => method === "GET" && [200, { leader }]);
  const quota = new Fermata(`${old.url},${next.url}`).quota("q");
  await quota.tryTake();
  isFrozen = true;
  const taken = quota.tryTake();
  await eventually(() => next.requests.some(({ url }) => url.endsWith("after_term=1")));
  assert.deepEqual(next.bodies("/take"), []);
  leader = { term: 2, url: next.url };
  assert.deepEqual(await taken, { ok: true });
  assert.equal(next.bodies("/take").length, 1);
});
