// A nested permit uses the slot of an enclosing `run()`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { eventually, node, problem, QUEUED, serve } from "./stand-in.mjs";

const limited = { timeout: 30_000 };
const REJECTION = problem(400, "invalid_request", { field: "borrows" });

/** A quota with `max` slots. `jobs` has every submission, with its state and how often it is charged. */
async function setUp(t, max, override = () => {}, options = {}) {
  const jobs = new Map();
  const where = (isWanted) => [...jobs.values()].filter(isWanted);
  const inState = (state) => where((job) => job.state === state);
  const view = ({ id, state, attempt }) => ({ id, state, attempt, start_index: { index: 1 } });
  const tryStart = (job) => {
    if (!job.borrows && inState("active").filter((it) => !it.borrows).length >= max) return false;
    Object.assign(job, { state: "active", attempt: job.attempt + 1, charges: job.charges + 1 });
    return true;
  };
  const submit = (body) => {
    if (body.borrows && jobs.get(body.borrows).state !== "active") {
      return REJECTION;
    }
    const job = jobs.get(body.id) ?? { ...body, state: "queued", attempt: 0, charges: 0 };
    jobs.set(body.id, job);
    if (job.state === "active" || tryStart(job)) return [201, view(job)];
    if (body.queue_timeout_s !== 0) return QUEUED;
    job.state = "aborted";
    return problem(429, "concurrency_limited");
  };
  const end = (job, body) => {
    if (!job) return undefined;
    if (!body && job.state === "active") return [200, view(job)];
    if (body?.cost?.requests === 0) job.charges--;
    // A throttled job goes on only when its submission is repeated.
    job.state = body?.throttled ? "throttled" : "complete";
    for (const next of inState("queued")) if (tryStart(next)) cluster.report(view(next));
    return [200, { ...view(job), ended_at: body?.throttled ? undefined : "2027" }];
  };
  const cluster = await node(t, (request) => {
    const { path, body } = request;
    const [, id] = /^\/v1\/jobs\/(.+)\/(completed|withdraw)$/.exec(path) ?? [];
    return (
      override(request) || (path === "/v1/jobs" ? submit(body) : id && end(jobs.get(id), body))
    );
  });
  const fermata = new Fermata({ url: cluster.url, ...options });
  const charges = () => where(Boolean).reduce((sum, job) => sum + job.charges, 0);
  const lenderOf = (permit) => jobs.get(permit.id).borrows;
  return { cluster, fermata, quota: fermata.quota("q"), jobs, inState, charges, lenderOf };
}

function gate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

test("nested permits borrow in a chain, and in sequence", limited, async (t) => {
  const { quota, inState, charges, lenderOf } = await setUp(t, 3);
  const call = () =>
    quota.run(async (outer) => {
      for (let round = 0; round < 2; round++) {
        await quota.run(async (middle) => {
          assert.equal(lenderOf(middle), outer.id);
          assert.equal(await quota.run(lenderOf), middle.id);
        });
      }
    });
  await Promise.all([call(), call(), call()]);
  assert.deepEqual([charges(), inState("complete").length], [15, 15]);
});

test("concurrent borrowers name the same lender", limited, async (t) => {
  const { cluster, fermata, quota, jobs, lenderOf } = await setUp(t, 1);
  const fanOut = async (middle) => [
    middle,
    await Promise.all([1, 2, 3].map(() => quota.acquire())),
  ];
  const [middle, inner] = await quota.run(() => fermata.quota("r").run(fanOut));
  assert.deepEqual(inner.map(lenderOf), [middle.id, middle.id, middle.id]);
  assert.deepEqual([jobs.get(middle.id).state, cluster.requests.length], ["complete", 7]);
  for (const permit of inner) await permit.release();
});

test("permit that outlives its caller borrows from the next one out", limited, async (t) => {
  const { quota, lenderOf } = await setUp(t, 1);
  await quota.run(async (outer) => {
    const ended = gate();
    const [later] = await quota.run(() => [ended.then(() => quota.run(lenderOf))]);
    ended.open();
    assert.equal(await later, outer.id);
  });
});

test("only the same cluster borrows, unless it opts out", limited, async (t) => {
  const { cluster, fermata, quota, lenderOf } = await setUp(t, 9);
  const elsewhere = await setUp(t, 9);
  await quota.run(async (outer) => {
    assert.equal(await quota.run(lenderOf, { borrow: false }), undefined);
    assert.equal(await elsewhere.quota.run(elsewhere.lenderOf), undefined);
    await fermata.quota("other").run(async (permit) => {
      assert.equal(lenderOf(permit), outer.id);
      const twin = new Fermata({ url: cluster.url, failOpen: true }).quota("q");
      assert.equal(await twin.run(lenderOf), permit.id);
    });
  });
  await assert.rejects(quota.acquire({ borrow: "no" }), /invalid borrow/);
});

test("one common URL shares the slot and the tenant", limited, async (t) => {
  const { cluster, jobs } = await setUp(t, 9);
  const [first, second] = ["a", "b"].map((prefix) =>
    new Fermata({ url: [cluster.url, `${cluster.url}/${prefix}`] }).quota("q"),
  );
  const nest = async (outer) => {
    const { borrows, tenant } = await second.run(({ id }) => jobs.get(id));
    assert.deepEqual([borrows, tenant], [outer.id, "acme"]);
  };
  await first.run(nest, { tenant: "acme" });
});

test("permit that opts out lends only its own slot", limited, async (t) => {
  const { cluster, quota } = await setUp(t, 9, ({ body }) => body?.borrows && REJECTION);
  const work = async (middle) => {
    await quota.run(() => {});
    const lenders = cluster.bodies("/v1/jobs").map(({ borrows }) => borrows);
    assert.deepEqual(lenders.slice(2), [middle.id, undefined]);
  };
  await quota.run(() => quota.run(work, { borrow: false }));
});

test("borrower does not wait in the process's line", limited, async (t) => {
  const { quota, inState } = await setUp(t, 1);
  const queued = gate();
  const outer = quota.run(() => queued.then(() => quota.run(() => {})));
  await eventually(() => inState("active").length);
  const controller = new AbortController();
  const { signal } = controller;
  const backlog = Promise.allSettled(Array.from({ length: 300 }, () => quota.acquire({ signal })));
  await eventually(() => inState("queued").length > 256);
  queued.open();
  await outer;
  controller.abort();
  for (const { value } of await backlog) await value?.release();
});

test("borrower passes those that wait for its lender", limited, async (t) => {
  let lent;
  const wait = ({ body }) => lent && body?.borrows === lent && QUEUED;
  const { cluster, quota } = await setUp(t, 1, wait);
  const controller = new AbortController();
  const { signal } = controller;
  await quota.run(async (outer) => {
    const started = gate();
    const siblings = () => Array.from({ length: 300 }, () => quota.acquire({ signal }));
    const backlog = started.then(() => Promise.allSettled(siblings()));
    await quota.run(async () => {
      lent = outer.id;
      started.open();
      await eventually(() => cluster.bodies("/v1/jobs").length > 258);
      await quota.run(() => controller.abort());
    });
    await backlog;
  });
});

test("refused borrower takes an ordinary permit", limited, async (t) => {
  const { quota, charges } = await setUp(t, 3, ({ body }) => body?.borrows && REJECTION);
  await quota.run(() => Promise.all([1, 2, 3].map(() => quota.run(() => {}))));
  assert.equal(charges(), 4);
});

test("lost permit lends nothing", limited, async (t) => {
  const cancel = ({ path }) => path.endsWith("/heartbeat") && [200, { cancel: true }];
  const { quota, lenderOf } = await setUp(t, 2, cancel);
  const work = async ({ signal }) => {
    await eventually(() => signal.aborted);
    return quota.run(lenderOf);
  };
  assert.equal(await quota.run(work, { leaseMs: 3000 }), undefined);
});

test("permit that failed open lends nothing", limited, async (t) => {
  let isDown = true;
  const options = { failOpen: true, unavailableTimeoutMs: 50, logger: { warn() {} } };
  const respond = () => isDown && problem(503, "no_leader");
  const { cluster, quota } = await setUp(t, 1, respond, options);
  await quota.run(async (outer) => {
    assert.equal(outer.fencingToken, undefined);
    isDown = false;
    await eventually(() => quota.run((permit) => permit.fencingToken));
  });
  assert.ok(cluster.bodies("/v1/jobs").every(({ borrows }) => !borrows));
});

test("fetch borrows until its body ends, also after a throttle", limited, async (t) => {
  const { quota, jobs, inState } = await setUp(t, 1);
  const statuses = [429, 200];
  const vendor = await serve(t, () => [statuses.shift(), "hello", { "retry-after": "1" }]);
  const response = await quota.run(() => quota.fetch()(vendor.url));
  assert.equal(await response.json(), "hello");
  await eventually(() => inState("complete").length === 2);
  const [outer, request] = jobs.values();
  assert.deepEqual([request.borrows, request.attempt], [outer.id, 2]);

  const own = quota.fetch("default", { borrow: false, timeoutMs: 0 });
  const refused = await quota.run(() => own(vendor.url));
  assert.equal(refused.headers.get("fermata-error"), "QuotaTimeout");
});

test("nested permit without a tenant takes the enclosing one", limited, async (t) => {
  const { fermata, quota, jobs } = await setUp(t, 5);
  const tenantOf = (quota, options) => quota.run(({ id }) => jobs.get(id).tenant, options);
  const ended = gate();
  let late;
  const work = async (permit) => {
    assert.equal(await tenantOf(quota), "acme");
    assert.equal(await tenantOf(quota, { borrow: false }), "acme");
    assert.equal(await tenantOf(fermata.quota("r")), undefined);
    assert.equal(await quota.run(() => tenantOf(quota), { tenant: "own" }), "own");
    assert.equal(await fermata.context({ tenant: "context" }, () => tenantOf(quota)), "context");
    await permit.release();
    assert.equal(await fermata.quota("r").run(() => tenantOf(quota)), "acme");
    late = ended.then(() => tenantOf(quota));
  };
  await quota.run(work, { tenant: "acme" });
  ended.open();
  assert.equal(await late, undefined);
});

test("rejected lender is skipped for the next one out", limited, async (t) => {
  let rejected;
  const refuse = ({ body }) =>
    body?.borrows && (body.quota === "r" || body.borrows === rejected) && REJECTION;
  const { fermata, quota, lenderOf } = await setUp(t, 2, refuse);
  const work = (middle) => {
    rejected = middle.id;
    return quota.run(lenderOf);
  };
  await quota.run(async (outer) => assert.equal(await fermata.quota("r").run(work), outer.id));
});

test("deadlock is neither retried nor an outage", limited, async (t) => {
  const abort = ({ body }) =>
    body?.borrows && problem(429, "concurrency_limited", { job: { deadlock: "q" } });
  const { cluster, quota } = await setUp(t, 1, abort, { failOpen: true });
  await quota.run(async () => {
    await assert.rejects(quota.acquire(), { name: "ApiError", status: 409, code: "deadlock" });
    const response = await quota.fetch()("http://vendor.invalid");
    assert.equal((await response.json()).error.code, "fermata_deadlock");
    assert.equal(response.headers.get("x-should-retry"), "false");
  });
  assert.equal(cluster.bodies("/v1/jobs").length, 3);
});

test("permit inside another quota fails open", limited, async (t) => {
  let isDown = false;
  const options = { failOpen: true, unavailableTimeoutMs: 200, logger: { warn() {} } };
  const { fermata, quota } = await setUp(t, 1, () => isDown && problem(503, "no_leader"), options);
  await quota.run(async () => {
    isDown = true;
    assert.equal(await fermata.quota("r").run((permit) => permit.fencingToken), undefined);
    isDown = false;
  });
});
