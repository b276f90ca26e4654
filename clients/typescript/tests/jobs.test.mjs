// Replacing, joining and promoting jobs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { node, problem } from "./stand-in.mjs";

const QUEUED = { id: "a", state: "queued", attempt: 0 };

test("replace is sent only when true", async (t) => {
  const cluster = await node(t);
  const submit = (replace) =>
    new Fermata(cluster.url).submit("deploy", { dedupKey: "prod", replace });
  for (const replace of [true, false]) assert.deepEqual((await submit(replace)).warnings, []);
  await assert.rejects(submit("no"), /invalid replace: got 'no', expected true or false/);
  assert.deepEqual(
    cluster.bodies("/jobs").map(({ replace }) => replace),
    [true, undefined],
  );
});

test("warnings of a join are logged and exposed", async (t) => {
  const warnings = ["its params differ"];
  const cluster = await node(t, () => [200, { ...QUEUED, deduplicated: true, warnings }]);
  const logged = [];
  const fermata = new Fermata({ url: cluster.url, logger: { warn: (it) => logged.push(it) } });
  assert.deepEqual((await fermata.submit("deploy", { dedupKey: "prod" })).warnings, warnings);
  assert.deepEqual(logged, ['fermata: event "deploy": its params differ']);
});

test("a repeated submission of a running job names its replacement", async (t) => {
  const cluster = await node(t, () => [200, { ...QUEUED, state: "active", replaced_by: "b" }]);
  assert.equal((await new Fermata(cluster.url).submit("deploy", { id: "a" })).replacedBy, "b");
});

test("promote sends only a valid priority", async (t) => {
  const cluster = await node(t, () => [200, QUEUED]);
  const job = await new Fermata(cluster.url).job("a");
  assert.equal((await job.promote()).state, "queued");
  for (const options of [10, { priority: NaN }, { priority: "1" }, { priorty: 1 }])
    await assert.rejects(job.promote(options), TypeError);
  await job.promote({ priority: 0 });
  assert.deepEqual(cluster.bodies("/jobs/a/promote"), [{}, { priority: 0 }]);
});

test("promoting an ended job returns it", async (t) => {
  const cluster = await node(t, ({ method, path }) => {
    if (path.endsWith("/promote")) return problem(409, "final");
    return method === "GET" && [200, { ...QUEUED, state: "complete", code: 0 }];
  });
  const job = await new Fermata(cluster.url).submit("deploy", { id: "a" });
  assert((await job.promote()).succeeded);
});

test("only generated IDs are marked, in a batch or alone", async (t) => {
  for (const size of [1, 100_000]) {
    const cluster = await node(t);
    const fermata = new Fermata(cluster.url);
    for (const id of [undefined, "import-monday"])
      await fermata.submit("import", { id, params: { text: "a".repeat(size) } });
    await fermata.quota("q").charge();
    const marked = cluster.exchanges.map(({ headers }) => /generated-ids/.test(headers.prefer));
    assert.deepEqual(marked, [true, false, true]);
  }
});

test("a batch with a chosen ID is not marked", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  await Promise.all([undefined, "a", undefined].map((id) => fermata.submit("import", { id })));
  assert.deepEqual(
    cluster.exchanges.map(({ headers }) => headers.prefer),
    ["return=minimal"],
  );
});
