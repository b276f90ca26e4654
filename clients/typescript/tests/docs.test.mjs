// clients/tests/test_typescript_docs.py runs the other examples, and compares all with the manual.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { salesforce } from "../examples/own-preset.mjs";
import { node, serve } from "./stand-in.mjs";

test("own preset starts a backoff only for its error code", async (t) => {
  const codes = ["REQUEST_LIMIT_EXCEEDED", "FORBIDDEN"];
  const vendor = await serve(t, () => [403, [{ errorCode: codes.shift() }]]);
  const cluster = await node(t);
  const response = await new Fermata(cluster.url).quota("q").fetch(salesforce)(vendor.url);
  assert.deepEqual(await response.json(), [{ errorCode: "FORBIDDEN" }]);
  assert.deepEqual(
    cluster.bodies("/completed").map(({ throttled }) => throttled),
    [{ retry_after_s: 60 }, undefined],
  );
});
