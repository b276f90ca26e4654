// The tenant of work that names none. clients/tests has the cases with real handlers.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { test } from "node:test";
import { Fermata, NO_TENANT } from "fermata-client";
import { eventually, node } from "./stand-in.mjs";
import { working } from "./working.mjs";

const JOB = { quota: "", tenant: "acme", attempt: 1 };
const ACME = { tenant: "acme", tenant_inherited: true };
const times = (length, value) => Array(length).fill(value);

async function under(t, levels) {
  const cluster = await node(t);
  process.env.FERMATA_ENCLOSING = JSON.stringify(levels);
  const fermata = new Fermata(cluster.url);
  delete process.env.FERMATA_ENCLOSING;
  const fields = (body) => Object.entries(body).filter(([name]) => name.includes("tenant"));
  const sent = () =>
    cluster.requests
      .filter(({ path }) => /\/(jobs|take|charge|backoff|credits)$/.test(path))
      .map(({ body }) => Object.fromEntries(fields(body)));
  return { fermata, quota: fermata.quota("q"), sent };
}

/** Makes three submissions, and then three takes and charges. */
async function spend(fermata, options) {
  const quota = fermata.quota("q");
  await quota.run(() => {}, options);
  const fetch = async () => new Response();
  await quota.fetch("default", { fetch, ...options })("http://vendor.invalid");
  await fermata.submit("sync", options);
  for (const use of ["take", "tryTake", "charge"]) await quota[use](options);
}

test("every call inherits the job's tenant", async (t) => {
  const { fermata, sent } = await under(t, [JOB]);
  await spend(fermata);
  await spend(fermata, { tenant: null });
  assert.deepEqual(sent(), times(12, ACME));
});

for (const inContext of [false, true]) {
  test(`tenant or none of a ${inContext ? "context" : "call"} replaces the job's`, async (t) => {
    const { fermata, sent } = await under(t, [JOB]);
    for (const tenant of ["globex", NO_TENANT]) {
      const [outer, own] = inContext ? [tenant, null] : ["other", tenant];
      await fermata.context({ tenant: outer }, () => spend(fermata, { tenant: own }));
    }
    const none = [...times(3, { no_tenant: true }), ...times(3, {})];
    assert.deepEqual(sent(), [...times(6, { tenant: "globex" }), ...none]);
  });
}

test("callback gives its tenant or none to its own quota", async (t) => {
  const { fermata, quota, sent } = await under(t, [JOB]);
  for (const tenant of ["globex", NO_TENANT]) {
    await quota.run(() => quota.take().then(() => fermata.quota("r").take()), { tenant });
  }
  const globex = [{ tenant: "globex" }, { ...ACME, tenant: "globex" }, ACME];
  assert.deepEqual(sent(), [...globex, { no_tenant: true }, {}, ACME]);
});

test("backoff and credit inherit nothing", async (t) => {
  const { quota, sent } = await under(t, [JOB]);
  await quota.backoff(1000);
  await quota.credit("5/day");
  await assert.rejects(quota.backoff(1000, { tenant: NO_TENANT }), /invalid tenant/);
  assert.deepEqual(sent(), [{}, {}]);
});

test("levels give the quota's tenant, then the job's, then any", async (t) => {
  for (const [tenant, other] of [
    ["acme", "acme"],
    [null, "globex"],
  ]) {
    const inner = [{ quota: "" }, { quota: "q" }, { quota: "r", tenant: "globex" }];
    const { fermata, sent } = await under(t, [...inner, { ...JOB, tenant }]);
    for (const quota of "qrs") await fermata.quota(quota).charge();
    await fermata.submit("sync");
    assert.deepEqual(
      sent().map((it) => it.tenant),
      [undefined, "globex", other, other],
    );
  }
});

test("request for many takes has only inherited or only named tenants", async (t) => {
  const { quota, sent } = await under(t, [JOB]);
  await Promise.all(
    [undefined, "acme", undefined, "acme"].map((tenant) => quota.tryTake({ tenant })),
  );
  assert.deepEqual(sent(), [ACME, { tenant: "acme" }]);
});

for (const tenant of ["acme", undefined]) {
  test(`work that outlives a job of ${tenant ?? "no tenant"}`, async (t) => {
    let later;
    const first = () => void (later = AsyncLocalStorage.snapshot());
    const { cluster, fermata, result, finish } = await working(t, { first }, { offer: { tenant } });
    await result("first");
    const quota = fermata.quota("q");
    const calls = [
      () => quota.run(() => {}),
      () => quota.take(),
      () => quota.tryTake(),
      () => quota.charge(),
      () => quota.fetch("default", { fetch: async () => new Response() })("http://vendor.invalid"),
      () => fermata.submit("sync"),
      () => fermata.submitMany([{ event: "sync" }]),
      () => fermata.quota("other").run(() => quota.take(), { tenant: "globex" }),
    ];
    const refusal = { name: "FermataError", message: /'acme' has ended.*NO_TENANT/ };
    for (const call of calls) await (tenant ? assert.rejects(later(call), refusal) : later(call));
    if (tenant) assert.equal(cluster.bodies("/jobs").length, 1);
    for (const named of ["globex", NO_TENANT]) {
      await later(() => spend(fermata, { tenant: named }));
      await later(() => fermata.context({ tenant: named }, () => spend(fermata)));
      await later(() => quota.run(() => quota.take(), { tenant: named }));
    }
    await finish();
  });
}

test("a promise leaves its job when that ends, also after a cancellation", async (t) => {
  const hasEnded = Promise.withResolvers();
  let batcher;
  const first = async (job) => {
    batcher = hasEnded.promise.then(async () => {
      await fermata.quota("q").run(() => {}, { tenant: NO_TENANT });
      assert.throws(() => fermata.currentJob(), /needs a running job/);
      assert.equal(fermata.task("plain", {}, (_, own) => own.tenant)(), undefined);
    });
    await once(job.signal, "abort");
  };
  const offer = { tenant: "acme" };
  const { cluster, fermata, update, result, finish } = await working(t, { first }, { offer });
  await eventually(() => Boolean(batcher));
  await update({ stop: [{ job: "first", attempt: 1, reason: "cancelled" }] });
  await result("first");
  hasEnded.resolve();
  await batcher;
  await finish();
  const [permit] = cluster.bodies("/jobs");
  assert.deepEqual([permit.tenant, permit.borrows], [undefined, undefined]);
});
