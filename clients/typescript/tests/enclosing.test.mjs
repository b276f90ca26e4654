// Permits borrow from the `fermata exec` permits and the worker's job that the process runs under.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { node, problem } from "./stand-in.mjs";

const limited = { timeout: 30_000 };

const PERMIT = { quota: "", tenant: null, lender: "permit", later: 1 };
const JOB = { quota: "q", tenant: "acme", lender: "job", attempt: 2 };
const NONE = [undefined, undefined];
const REFUSAL = problem(400, "invalid_request", { field: "borrows" });

/** A client of a process that runs under `levels`. A `refusal` answers every loan. */
async function under(t, levels, refusal) {
  const cluster = await node(t, ({ body }) => body?.borrows && refusal);
  const warnings = [];
  process.env.FERMATA_ENCLOSING = typeof levels === "string" ? levels : JSON.stringify(levels);
  const fermata = new Fermata({ url: cluster.url, logger: { warn: (it) => warnings.push(it) } });
  delete process.env.FERMATA_ENCLOSING;
  const submissions = () => cluster.bodies("/v1/jobs");
  const loans = () => submissions().map((body) => [body.borrows, body.borrows_attempt]);
  return { fermata, quota: fermata.quota("q"), submissions, loans, warnings };
}

const idOf = (permit) => permit.id;

test("permits borrow from the innermost level that lends", limited, async (t) => {
  const { fermata, loans } = await under(t, [{ ...PERMIT, lender: null }, JOB, PERMIT]);
  await Promise.all(["q", "q", "r"].map((name) => fermata.quota(name).run(idOf)));
  assert.deepEqual(loans(), Array(3).fill(["job", 2]));
});

test("callback lends before the process", limited, async (t) => {
  const { quota, loans } = await under(t, [JOB]);
  const outer = await quota.run(({ id }) => quota.run(() => id));
  assert.deepEqual(loans(), [
    ["job", 2],
    [outer, undefined],
  ]);
});

test("opting out hides the levels", limited, async (t) => {
  const { quota, loans } = await under(t, [JOB], REFUSAL);
  const outer = await quota.run(({ id }) => quota.run(() => id), { borrow: false });
  assert.deepEqual(loans(), [NONE, [outer, undefined], NONE]);
});

test("tenant comes from the level of the same quota, or else from the job", limited, async (t) => {
  const { fermata, quota, submissions } = await under(t, [PERMIT, { ...JOB, lender: null }]);
  await quota.run(idOf, { borrow: false });
  await fermata.quota("r").run(idOf);
  await quota.run(() => quota.run(idOf), { tenant: "own" });
  const tenants = submissions().map(({ tenant }) => tenant);
  assert.deepEqual(tenants, ["acme", "acme", "own", "own"]);
});

for (const field of ["borrows", "borrows_attempt"]) {
  test(`levels refused for ${field} warn and are not tried again`, limited, async (t) => {
    const refusal = problem(400, "invalid_request", { field });
    const { quota, loans, warnings } = await under(t, [PERMIT, JOB], refusal);
    await quota.run(idOf);
    await quota.run(idOf);
    assert.deepEqual(loans(), [["permit", undefined], ["job", 2], NONE, NONE]);
    const lenders = warnings.map((it) => /cannot borrow from job (\w+)/.exec(it)[1]);
    assert.deepEqual(lenders, ["permit", "job"]);
  });
}

test("refused callbacks of a quota warn once", limited, async (t) => {
  const { quota, warnings } = await under(t, [], REFUSAL);
  await Promise.all([1, 2].map(() => quota.run(() => quota.run(idOf))));
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /cannot borrow from the enclosing permit of quota "q"/);
});

test("malformed value has no levels", limited, async (t) => {
  const attempts = ["2", -1, 1.5, true, 2 ** 32].map((attempt) => ({ ...JOB, attempt }));
  const levels = [null, { lender: "job" }, { ...JOB, tenant: 1 }, ...attempts];
  for (const value of ["", "[", "7", JOB, ...levels.map((level) => [JOB, level])]) {
    const { quota, submissions } = await under(t, value);
    await quota.run(idOf);
    const [{ borrows, tenant }] = submissions();
    assert.deepEqual([borrows, tenant], NONE, JSON.stringify(value));
  }
});
