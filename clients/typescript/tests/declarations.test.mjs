// The limits that the code declares reach the cluster before their quota is used.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, Unavailable } from "fermata-client";
import { eventually, HANG, node, problem } from "./stand-in.mjs";

const USES = ["take", "tryTake", "charge", "acquire"];
const FORBIDDEN = problem(403, "invalid_request", { detail: "max must be lowered" });

const use = async (quota, name, options) => (await quota[name](options))?.release?.();
const onDeclare = (respond) => (request) => request.path.endsWith("/declare") && respond(request);

async function setUp(t, override, options) {
  const cluster = await node(t, override);
  const warnings = [];
  const logger = { warn: (text) => warnings.push(text) };
  const fermata = new Fermata({ url: cluster.url, logger, ...options });
  const routes = () => cluster.requests.map(({ path }) => path.replace("/v1/quotas/", ""));
  return { cluster, fermata, warnings, routes };
}

for (const name of USES) {
  test(`declaration precedes the first ${name}`, async (t) => {
    const { cluster, fermata, routes } = await setUp(t);
    fermata.quota("org", { max: 9 });
    const quota = fermata.quota("q", { max: 5, parents: "org" });
    assert.deepEqual(routes(), []);
    await Promise.all([use(quota, name), use(quota, name)]);
    assert.deepEqual(routes().slice(0, 2), ["org/declare", "q/declare"]);
    assert.deepEqual(cluster.bodies("/declare"), [{ max: 9 }, { max: 5, parents: ["org"] }]);
  });

  test(`outage during the declaration fails open like ${name}`, async (t) => {
    const down = () => problem(503, "no_leader");
    const closed = await setUp(t, down, { unavailableTimeoutMs: 100 });
    await assert.rejects(use(closed.fermata.quota("q", { max: 5 }), name), Unavailable);
    const open = await setUp(t, down, { unavailableTimeoutMs: 100, failOpen: true });
    await use(open.fermata.quota("q", { max: 5 }), name);
    assert.match(open.warnings.join(), /failing open/);
  });
}

test("each distinct declaration is sent and logged once", async (t) => {
  const stored = [200, { usage: { warnings: [{ message: "not applied" }] } }];
  const { cluster, fermata, warnings } = await setUp(
    t,
    onDeclare(() => stored),
  );
  fermata.quota("q", { queue: 7 });
  for (const max of [5, 3, 5, 3]) await fermata.quota("q", { max }).take();
  assert.deepEqual(cluster.bodies("/declare"), [{ queue: 7 }, { max: 5 }, { max: 3 }]);
  assert.deepEqual(warnings, ['fermata: quota "q": not applied']);
});

test("abort ends the wait for a declaration", async (t) => {
  const { cluster, fermata } = await setUp(
    t,
    onDeclare(() => HANG),
  );
  const controller = new AbortController();
  const take = fermata.quota("q", { max: 5 }).take({ signal: controller.signal });
  await eventually(() => cluster.requests.length);
  controller.abort(new Error("mine"));
  await assert.rejects(take, /mine/);
});

test("deleted quota gets the declaration again", async (t) => {
  const missing = [];
  const { fermata, routes } = await setUp(t, () => missing.pop());
  const quota = fermata.quota("q", { max: 5 });
  await quota.take();
  missing.push(problem(404, "unknown_pool"));
  await quota.take();
  const writes = routes().filter((it) => it.startsWith("q/"));
  assert.deepEqual(writes, ["q/declare", "q/take", "q/take", "q/declare", "q/take"]);
});

test("replaced cluster gets the declaration again", async (t) => {
  let id = "old";
  const respond = ({ headers }) => {
    const isOurs = (headers["fermata-cluster"] ?? id) === id;
    return [isOurs ? 200 : 421, {}, { "fermata-cluster": id, "fermata-members": "-" }];
  };
  const { cluster, fermata } = await setUp(t, respond, { unavailableTimeoutMs: 1000 });
  const quota = fermata.quota("q", { max: 5 });
  await quota.charge();
  id = "new";
  await eventually(async () => {
    await quota.charge().catch(() => {});
    return cluster.bodies("/declare").length === 2;
  });
});

test("rejection fails every use but a charge until a declaration succeeds", async (t) => {
  let response = FORBIDDEN;
  const { cluster, fermata } = await setUp(
    t,
    onDeclare(() => response),
  );
  const quota = fermata.quota("q", { max: 5 });
  for (const name of USES.filter((it) => it !== "charge"))
    await assert.rejects(use(quota, name), /max must be lowered/);
  await quota.charge();
  assert.equal(cluster.bodies("/charge").length, 1);
  assert.ok(cluster.bodies("/declare").length < USES.length);
  await quota.assignPlan("acme", "gold");
  response = undefined;
  await eventually(() => quota.tryTake().catch(() => {}));
});

test("new declaration replaces a rejected one", async (t) => {
  const { fermata } = await setUp(t, ({ body }) => body?.max === 5 && FORBIDDEN);
  await assert.rejects(fermata.quota("q", { max: 5 }).take());
  await fermata.quota("q", { max: 50 }).take();
});

test("definition supersedes an earlier declaration, and may replace a revision", async (t) => {
  const { fermata, routes } = await setUp(t);
  const quota = fermata.quota("q", { max: 5 });
  await fermata.defineQuota("q", { max: 50 });
  await quota.take();
  await fermata.defineQuota("q", { max: 50, revision: 3 });
  assert.deepEqual(
    routes().filter((it) => it.startsWith("q")),
    ["q/define", "q/take", "q"],
  );
});
