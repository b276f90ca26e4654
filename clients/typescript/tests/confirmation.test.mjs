// A permit that has waited is used only after its confirmation.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, HANG, node, problem, QUEUED } from "./stand-in.mjs";

/** The permit waits, and then starts unconfirmed. Repeats of its submission get `repeats`. */
async function offered(t, confirm, repeats = [], options = {}) {
  const submissions = [QUEUED, ...repeats];
  const cluster = await node(t, ({ path, body }) => {
    if (path.endsWith("/started")) return confirm(body);
    if (path !== "/v1/jobs") return undefined;
    const [status, job] = submissions.shift();
    return [status, { id: body.id, ...job }];
  });
  const permit = new Fermata(cluster.url).quota("q").acquire(options);
  const { id } = await eventually(() => cluster.bodies("/v1/jobs")[0]);
  cluster.report({ id, state: "starting", attempt: 1 });
  return { cluster, permit };
}

test("immediate grant needs no confirmation", async (t) => {
  const cluster = await node(t);
  await new Fermata(cluster.url).quota("q").run(() => {});
  const [submission] = cluster.bodies("/v1/jobs");
  assert.ok(submission.confirm_immediate && !("confirm" in submission));
  assert.deepEqual(cluster.bodies("/started"), []);
});

test("requeued start is confirmed again", async (t) => {
  const confirm = ({ attempt }) =>
    attempt === 1 ? problem(409, "stale_attempt") : [200, { state: "active", attempt }];
  const { cluster, permit } = await offered(t, confirm, [[200, { state: "starting", attempt: 2 }]]);
  await (await permit).release();
  assert.deepEqual(cluster.bodies("/started"), [{ attempt: 1 }, { attempt: 2 }]);
  assert.equal(cluster.bodies("/completed")[0].attempt, 2);
});

test("caller that leaves during the confirmation withdraws the job", async (t) => {
  const controller = new AbortController();
  const { cluster, permit } = await offered(t, () => HANG, [], { signal: controller.signal });
  await eventually(() => cluster.bodies("/started").length);
  controller.abort(new Error("mine"));
  await assert.rejects(permit, /mine/);
  assert.equal(cluster.bodies("/withdraw").length, 1);
});
