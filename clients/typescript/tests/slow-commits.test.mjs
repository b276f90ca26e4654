// A cluster that commits slowly is not reported as failing.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, node, problem } from "./stand-in.mjs";

const ENDED = [200, { state: "complete", ended_at: "2027" }];

/** Requests to `route` get `early`, or no response, until `commit` is called. */
async function setUp(t, route, early) {
  let resolve;
  const committed = new Promise((it) => (resolve = it));
  const cluster = await node(t, ({ path }) => route.test(path) && (early ?? committed));
  const warn = t.mock.fn();
  const commit = async () => {
    const count = cluster.requests.length + (early ? 1 : 0);
    early = undefined;
    resolve(ENDED);
    await eventually(() => cluster.requests.length >= count);
    await quota.charge();
  };
  const quota = new Fermata({ url: cluster.url, logger: { warn } }).quota("q");
  return { quota, warn, commit };
}

describe("slow commits", { concurrency: true }, () => {
  for (const failure of [undefined, problem(503, "no_leader")]) {
    test(`late release warns only after a failure: ${Boolean(failure)}`, async (t) => {
      const { quota, warn, commit } = await setUp(t, /completed/, failure);
      await quota.run(() => {});
      assert.equal(warn.mock.callCount(), failure ? 1 : 0);
      await commit();
    });
  }

  test("short timeout is named as the cause", async (t) => {
    const { quota, commit } = await setUp(t, /take/);
    await assert.rejects(quota.take({ timeoutMs: 500 }), /Unavailable: the call's timeout ended/);
    await commit();
  });
});
