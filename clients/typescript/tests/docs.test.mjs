// clients/tests/test_typescript_docs.py runs the examples that need a real cluster.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { salesforce } from "../examples/own-preset.mjs";
import { node, serve } from "./stand-in.mjs";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");

test("page shows exactly the files in examples/", () => {
  // clients/tests/test_testing.py runs the examples of the last section.
  const [page] = read("../../../docs/typescript.md").split("## Test your code");
  const blocks = page.matchAll(/^```(?:js|ts)\n(.*?)^```/gms);
  const names = readdirSync(new URL("../examples", import.meta.url));
  assert.deepEqual(
    [...blocks].map(([, code]) => code).sort(),
    names.map((name) => read(`../examples/${name}`)).sort(),
  );
});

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
