import assert from "node:assert/strict";
import { readFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { Fermata, LeaseLost, QueueFull, Unavailable } from "fermata-client";
import { eventually, HANG, node, problem, QUEUED } from "./stand-in.mjs";

const isSubmission = ({ path }) => path === "/v1/jobs";

test("counts are read as by the CLI and the Python client", async (t) => {
  const cases = JSON.parse(readFileSync(new URL("../../tests/rates.json", import.meta.url)));
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  for (const [rate, fields] of Object.entries({ ...cases.valid, ...cases.valid_money })) {
    await fermata.defineQuota("q", { rate });
    const [sent] = cluster.bodies("/v1/quotas/q/define").at(-1).rates;
    assert.deepEqual(sent, { ...sent, ...fields });
  }
  for (const [rate, advice] of Object.entries(cases.invalid_money)) {
    await assert.rejects(fermata.defineQuota("q", { rate }), new RegExp(advice));
  }
  for (const rate of cases.invalid) {
    await assert.rejects(fermata.defineQuota("q", { rate }), /invalid rate/);
  }
});

test("rates use the CLI's syntax", async (t) => {
  const cluster = await node(t);
  const fermata = new Fermata(cluster.url);
  const rate = ["5/min", "tokens=90/1h30m,burst=20", "7/month,time_zone=Europe/Berlin"];
  await fermata.defineQuota("a/b", { max: 2, rate, perTenant: { rate: "1/60,style=fixed" } });
  assert.deepEqual(cluster.bodies("/v1/quotas/a%2Fb/define"), [
    {
      max: 2,
      rates: [
        { count: 5, per_seconds: 60 },
        { unit: "tokens", count: 90, per_seconds: 5400, style: "token_bucket", burst: 20 },
        { count: 7, period: "month", time_zone: "Europe/Berlin" },
      ],
      per_tenant: { rates: [{ count: 1, per_seconds: 60, style: "fixed" }] },
    },
  ]);
  for (const rate of ["5", "5/", "5/1y", "x/1m", "5/0", "5/1m,size=1"]) {
    await assert.rejects(fermata.defineQuota("q", { rate }), /invalid rate/);
  }
});

test("invalid input is named and never sent", async (t) => {
  const cluster = await node(t);
  const quota = new Fermata(cluster.url).quota("q");
  await assert.rejects(quota.take({ tokens: 5 }), /unknown option "tokens"/);
  await assert.rejects(quota.take({ cost: 5 }), /invalid cost/);
  await assert.rejects(quota.charge({ cost: { tokens: NaN } }), /invalid cost.tokens/);
  await assert.rejects(quota.acquire({ timeoutMs: -1 }), /invalid timeoutMs/);
  await assert.rejects(quota.acquire({ leaseMs: 30 }), /invalid leaseMs/);
  await assert.rejects(quota.acquire({ lease: 5 }), /unknown option "lease".*leaseMs/);
  await assert.rejects(quota.take({ timeoutMs: "5" }), /got '5'/);
  await assert.rejects(quota.take({ tenant: 42 }), /invalid tenant: got 42/);
  await assert.rejects(quota.take({ priority: () => 1 }), /invalid priority/);
  const define = (definition) => new Fermata(cluster.url).defineQuota("q", definition);
  await assert.rejects(define(), /invalid definition/);
  await assert.rejects(define({ perTenant: { max: "5" } }), /invalid perTenant.max: got '5'/);
  assert.throws(() => new Fermata({ apiKeyFile: "no.key" }), /API key file "no.key": ENOENT/);
  assert.throws(() => new Fermata({ caCert: "no.pem" }), /CA file "no.pem": ENOENT/);
  assert.throws(() => new Fermata({ apiKeyFile: "k".repeat(40) }), /^(?!.*kkk).*expected a path/);
  assert.throws(() => quota.fetch("opnai"), /unknown preset/);
  assert.throws(() => quota.fetch({ tenant: "acme" }), /options come second/);
  assert.throws(() => new Fermata("http://me:secret@127.0.0.1"), /invalid URL "…@127.0.0.1"/);
  assert.throws(() => new Fermata(`${cluster.url}/v1`), /invalid URL/);
  assert.deepEqual(cluster.requests, []);
});

test("rejected key is reread from its file and never printed", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "fermata-client-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const apiKeyFile = join(directory, "key");
  const cluster = await node(
    t,
    ({ headers }) => headers.authorization !== "Bearer new-key" && problem(401, "invalid_request"),
  );
  writeFileSync(apiKeyFile, "old-key\n");
  const fermata = new Fermata({ url: cluster.url.replace("http://", ""), apiKeyFile });
  await assert.rejects(fermata.quota("q").take(), { name: "ApiError", status: 401 });
  writeFileSync(apiKeyFile, "new-key\n");
  await fermata.quota("q").take();
  assert.doesNotMatch(inspect(fermata.quota("q"), { depth: 9, showHidden: true }), /-key/);
});

test("requests follow the leader hint and name the cluster", async (t) => {
  const leader = await node(t);
  const headers = { "fermata-leader": leader.url, "fermata-cluster": "c1" };
  const follower = await node(t, () => [200, {}, headers]);
  const quota = new Fermata(follower.url).quota("q");
  await quota.charge();
  await eventually(() => quota.charge().then(() => leader.bodies("/charge").length));
  assert.equal(leader.requests[0].path, "/v1/cluster/leader");
  assert.equal(leader.requests.at(-1).headers["fermata-cluster"], "c1");
});

test("server errors are retried with the same key, unless they are final", async (t) => {
  const codes = ["no_leader", "code_of_a_later_release", undefined, "cluster_full"];
  const cluster = await node(t, () => codes[0] && problem(503, codes.shift()));
  const quota = new Fermata(cluster.url).quota("q");
  await quota.charge();
  const keys = cluster.requests.map((it) => it.headers["idempotency-key"]).filter(Boolean);
  assert.deepEqual(keys, Array(3).fill(keys[0]));
  codes.shift();
  await assert.rejects(quota.charge(), { name: "ApiError", code: "cluster_full" });
});

test("only an outage fails open, also if the wait times out first", async (t) => {
  let response = problem(503, "no_leader");
  const cluster = await node(t, () => response);
  const warnings = [];
  const options = { url: cluster.url, unavailableTimeoutMs: 50 };
  await assert.rejects(new Fermata(options).quota("q").take(), Unavailable);
  const logger = { warn: (message) => warnings.push(message) };
  const quota = new Fermata({ ...options, failOpen: true, logger }).quota("q");
  assert.equal(await quota.run((permit) => permit.fencingToken, { timeoutMs: 10 }), undefined);
  assert.match(warnings.join(), /failing open.*"q".*no_leader/);
  response = problem(429, "queue_full");
  await eventually(async () => !(await quota.tryTake()).ok);
  await assert.rejects(quota.acquire(), QueueFull);
  await assert.rejects(quota.take(), QueueFull);
  response = problem(429, "rate_limited");
  await assert.rejects(quota.take(), { name: "QuotaTimeout" });
});

test("later calls fail open at once until a probe succeeds", async (t) => {
  let isDown = true;
  const cluster = await node(t, () => isDown && problem(503, "no_leader"));
  const warn = t.mock.fn();
  const options = { url: cluster.url, unavailableTimeoutMs: 50, failOpen: true, logger: { warn } };
  const quota = new Fermata(options).quota("q");
  await quota.charge();
  const writes = () => cluster.requests.filter(({ isItem }) => isItem).length;
  const before = writes();
  await Promise.all([quota.take(), quota.charge(), quota.run(() => {})]);
  assert.deepEqual([writes(), warn.mock.callCount()], [before, 1]);
  isDown = false;
  await eventually(() => quota.run((permit) => permit.fencingToken));
});

test("one silent node does not use up a timeout", async (t) => {
  const working = await node(t);
  const quota = async (options) => {
    const silent = await node(t, () => HANG);
    return new Fermata({ url: [silent.url, working.url], ...options }).quota("q");
  };
  await Promise.all([
    quota({ unavailableTimeoutMs: 500 }).then((it) => it.charge()),
    quota().then((it) => it.run(() => {}, { timeoutMs: 1000 })),
    quota().then((it) => it.take({ timeoutMs: 100 })),
  ]);
  assert.equal(working.bodies("/completed").length, 1);
});

test("waiting take whose lease expired is submitted again", async (t) => {
  const ids = ["first", "second"];
  const queue = ({ path }) => path.endsWith("/take") && [202, { id: ids.shift(), state: "queued" }];
  const cluster = await node(t, queue);
  cluster.report({ id: "first", state: "aborted", reason: "lease_expired", ended_at: "2027" });
  cluster.report({ id: "second", state: "complete", ended_at: "2027" });
  await new Fermata(cluster.url).quota("q").take({ timeoutMs: 600_000 });
  const takes = cluster.requests.filter(({ path }) => path.endsWith("/take"));
  assert.equal(takes.length, 2);
  assert.ok(takes.every(({ url }) => /timeout_s=(600|5\d\d)$/.test(url)));
  assert.equal(takes[0].headers["idempotency-key"], takes[1].headers["idempotency-key"]);
});

test("cancelled waiter is an ApiError, and gives up a slot that it just got", async (t) => {
  let job = { state: "aborted", reason: "cancelled", ended_at: "2027" };
  const cluster = await node(t, ({ path }) => {
    if (path.endsWith("/take")) return problem(409, "final");
    return !path.endsWith("/withdraw") && [200, job];
  });
  const quota = new Fermata(cluster.url).quota("q");
  const cancelled = { name: "ApiError", status: 409, code: "final" };
  await assert.rejects(quota.take(), cancelled);
  await assert.rejects(quota.acquire(), cancelled);
  job = { state: "active", attempt: 1, cancel: true };
  await assert.rejects(quota.acquire(), cancelled);
  assert.equal(cluster.bodies("/withdraw").length, 1);
});

test("permit's timeout has the quota and the cluster's cause and delay", async (t) => {
  const denial = problem(429, "rate_limited");
  const cluster = await node(t, (request) => {
    if (!isSubmission(request)) return undefined;
    if (cluster.bodies("/v1/jobs").length > 1) return denial;
    const { id, queue_timeout_s } = request.body;
    const job = { id, state: "aborted", reason: "rate_limited", ended_at: "2027" };
    setTimeout(cluster.report, queue_timeout_s * 1000, { ...job, retry_after_ms: 9000 });
    return QUEUED;
  });
  const fermata = new Fermata(cluster.url);
  // Starting the worker thread would use up a part of the timeout.
  await fermata.quota("q").charge();
  await assert.rejects(fermata.quota("q").acquire({ timeoutMs: 1000 }), {
    name: "QuotaTimeout",
    message: /quota "q".*rate_limited/,
    retryAfterMs: 9000,
  });
});

test("negative throttle counts as 0", async (t) => {
  const cluster = await node(t);
  await new Fermata(cluster.url).quota("q").run((permit) => permit.throttled(-1));
  assert.deepEqual(cluster.bodies("/completed")[0].throttled, { retry_after_s: 0 });
});

test("rejected field is named", async (t) => {
  const cluster = await node(t, () => problem(400, "invalid_json", { field: "priority" }));
  await assert.rejects(new Fermata(cluster.url).quota("q").take({ priority: 1.5 }), {
    message: "priority: invalid_json",
    detail: "invalid_json",
  });
});

test("abort withdraws a submission that has not arrived", async (t) => {
  const cluster = await node(t, (request) => isSubmission(request) && HANG);
  const controller = new AbortController();
  const permit = new Fermata(cluster.url).quota("q").acquire({ signal: controller.signal });
  const { id } = await eventually(() => cluster.bodies("/v1/jobs")[0]);
  controller.abort(new Error("mine"));
  await assert.rejects(permit, /mine/);
  assert.deepEqual(cluster.bodies(`/${id}/withdraw`), [{ quota: "q" }]);
});

test("cancelling a job that has ended returns it", async (t) => {
  const view = { id: "j", state: "complete", code: 0, ended_at: "2027" };
  const cluster = await node(t, ({ path }) =>
    /cancel/.test(path) ? problem(409, "final") : [200, view],
  );
  const job = await new Fermata(cluster.url).job("j");
  assert.ok((await job.cancel()).succeeded);
});

test("blocked work sees the end of its lease", async (t) => {
  const cluster = await node(t);
  // The stand-in shares this thread, so it answers no heartbeat.
  const work = (permit) => {
    for (;;) permit.signal.throwIfAborted();
  };
  await assert.rejects(new Fermata(cluster.url).quota("q").run(work, { leaseMs: 1000 }), LeaseLost);
});

test("throttled permit leaves no job in the queue", async (t) => {
  const cluster = await node(t);
  const permit = await new Fermata(cluster.url).quota("q").acquire();
  permit.throttled(1500);
  await Promise.all([permit.release(), permit[Symbol.asyncDispose]()]);
  const throttled = { retry_after_s: 1.5 };
  assert.deepEqual(cluster.bodies("/completed"), [
    { attempt: 1, code: 0, throttled, lenient: true },
  ]);
  assert.equal(cluster.bodies("/withdraw").length, 1);
  assert.throws(() => permit.settle({ tokens: 1 }), /already released/);
});

test("leader's warning about a settlement is logged", async (t) => {
  const completed = [200, { state: "complete", warnings: ["dropped typo"] }];
  const cluster = await node(t, ({ body }) => body?.lenient && completed);
  const warn = t.mock.fn();
  const quota = new Fermata({ url: cluster.url, logger: { warn } }).quota("q");
  await quota.run((permit) => permit.settle({ tokens: 1.5, typo: 1 }));
  assert.deepEqual(
    cluster.bodies("/completed").map((it) => it.cost),
    [{ tokens: 2, typo: 1 }],
  );
  assert.match(warn.mock.calls[0].arguments[0], /releasing permit \S+: dropped typo/);
});

for (const [status, code, hasHint] of [
  [400, "unknown_field", true],
  [404, "not_found", true],
  [405, "method_not_allowed", true],
  [404, "unknown_pool", false],
  [409, "membership_conflict", false],
]) {
  test(`${code} is final, and ${hasHint ? "states" : "omits"} the upgrade order`, async (t) => {
    const cluster = await node(t, ({ body }) => body?.borrows && problem(status, code));
    const quota = new Fermata(cluster.url).quota("q");
    const hint = "; the node may be older than this client: upgrade nodes before clients";
    const expected = { code, detail: code, message: hasHint ? code + hint : code };
    await quota.run(() => assert.rejects(quota.acquire(), expected));
    assert.equal(cluster.bodies("/v1/jobs").length, 2);
  });
}
