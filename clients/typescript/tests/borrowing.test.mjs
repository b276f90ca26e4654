// A nested permit uses the slot of an enclosing `run()`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fermata, QuotaTimeout } from "fermata-client";
import { eventually, metered, node, problem, QUEUED, serve } from "./stand-in.mjs";

const limited = { timeout: 30_000 };

const FORMAT_5 = { "fermata-members": "-", "fermata-format": "5" };

/**
 * A quota with `max` slots, on format 4 unless `headers` say otherwise. `jobs` has every launch,
 * with its state and how often it is charged.
 */
async function setUp(t, max, override = () => {}, options = {}, headers = {}) {
  const jobs = new Map();
  const where = (isWanted) => [...jobs.values()].filter(isWanted);
  const inState = (state) => where((job) => job.state === state);
  const view = ({ id, state, attempt }) => ({ id, state, attempt, start_index: { index: 1 } });
  const tryStart = (job) => {
    if (!job.borrows && inState("active").filter((it) => !it.borrows).length >= max) return false;
    Object.assign(job, { state: "active", attempt: job.attempt + 1, charges: job.charges + 1 });
    return true;
  };
  const launch = (body) => {
    if (body.borrows && jobs.get(body.borrows).state !== "active") {
      return problem(400, "invalid_request", { field: "borrows" });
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
    // A throttled job goes on only when its launch is repeated.
    job.state = body?.throttled ? "throttled" : "complete";
    for (const next of inState("queued")) if (tryStart(next)) cluster.report(view(next));
    return [200, { ...view(job), ended_at: body?.throttled ? undefined : "2027" }];
  };
  const cluster = await node(
    t,
    (request) => {
      const { path, body } = request;
      const [, id] = /^\/v1\/jobs\/(.+)\/(completed|cancel)$/.exec(path) ?? [];
      return (
        override(request) || (path === "/v1/jobs" ? launch(body) : id && end(jobs.get(id), body))
      );
    },
    headers,
  );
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

test("cluster that counts borrowers gets them all", limited, async (t) => {
  const { cluster, fermata, quota, jobs, lenderOf } = await setUp(t, 1, undefined, {}, FORMAT_5);
  const fanOut = async (middle) => [
    middle,
    await Promise.all([1, 2, 3].map(() => quota.acquire())),
  ];
  const [middle, inner] = await quota.run(() => fermata.quota("r").run(fanOut));
  assert.deepEqual(inner.map(lenderOf), [middle.id, middle.id, middle.id]);
  assert.deepEqual([jobs.get(middle.id).state, cluster.requests.length], ["complete", 7]);
  for (const permit of inner) await permit.release();
});

test("borrower of another quota names the holder on format 4", limited, async (t) => {
  const { fermata, quota, lenderOf } = await setUp(t, 1);
  await quota.run(async (holder) => {
    assert.equal(await fermata.quota("b").run(() => fermata.quota("c").run(lenderOf)), holder.id);
  });
});

test("lender has one borrower at a time", limited, async (t) => {
  const { quota, inState, charges } = await setUp(t, 1);
  const running = [];
  const work = async () => {
    await quota.tryTake();
    running.push(inState("active").length);
  };
  await quota.run(() => Promise.all([1, 2, 3, 4].map(() => quota.run(work))));
  assert.deepEqual(running, [2, 2, 2, 2]);
  assert.deepEqual([charges(), inState("queued"), inState("active")], [5, [], []]);
});

test("concurrent nested permits also use free slots", limited, async (t) => {
  const { quota, inState, charges } = await setUp(t, 3);
  const done = gate();
  let started = 0;
  const work = () => (++started === 3 ? done.open() : done);
  await quota.run(() => Promise.all([1, 2, 3].map(() => quota.run(work))));
  assert.deepEqual([charges(), inState("complete").length], [4, 4]);
});

test("waiter takes its own slot if that is free first", limited, async (t) => {
  const { quota, inState, lenderOf } = await setUp(t, 2);
  const other = await quota.acquire();
  await quota.run(async () => {
    const borrower = await quota.acquire();
    const waiter = quota.run(lenderOf);
    await eventually(() => inState("queued").length);
    await other.release();
    assert.equal(await waiter, undefined);
    await borrower.release();
  });
});

test("own job that starts while it is withdrawn is settled at zero", limited, async (t) => {
  const startFirst = (request) => {
    if (request.path.endsWith("/cancel"))
      Object.assign(inState("queued")[0], { state: "active", charges: 1 });
    return metered(request);
  };
  const { cluster, quota, inState, charges } = await setUp(t, 1, startFirst);
  await quota.run(async () => {
    const borrower = await quota.acquire();
    const waiter = quota.run(() => {});
    await eventually(() => inState("queued").length);
    await borrower.release();
    await waiter;
  });
  assert.deepEqual([charges(), inState("complete").length], [3, 4]);
  const { cost } = cluster.bodies("/completed").find(({ code }) => code === 1);
  assert.deepEqual(cost, { requests: 0, tokens: 0, microusd: 0 });
});

test("waiter that gives up leaves the slot to the next", limited, async (t) => {
  const { quota, inState, lenderOf } = await setUp(t, 1);
  await quota.run(async (outer) => {
    const borrower = await quota.acquire();
    const controller = new AbortController();
    const aborted = quota.acquire({ signal: controller.signal });
    const late = quota.acquire({ timeoutMs: 50 });
    const last = quota.run(lenderOf);
    await assert.rejects(late, QuotaTimeout);
    controller.abort();
    await assert.rejects(aborted, { name: "AbortError" });
    await borrower.release();
    assert.equal(await last, outer.id);
  });
  assert.deepEqual(inState("queued"), []);
});

test("lender is released after a borrower that outlives the callback", limited, async (t) => {
  const { cluster, quota, jobs, lenderOf } = await setUp(t, 1);
  const ended = gate();
  const [outer, borrower, later] = await quota.run(async (outer) => {
    const later = ended.then(() => quota.run(lenderOf));
    return [outer, await quota.acquire(), later];
  });
  ended.open();
  await eventually(() => jobs.size === 3);
  assert.deepEqual(cluster.bodies("/completed"), []);
  await borrower.release();
  assert.equal(await later, undefined);
  assert.equal(cluster.bodies(`${outer.id}/completed`)[0].code, 0);
});

test("permit that outlives its caller borrows from the next one out", limited, async (t) => {
  const { quota, lenderOf } = await setUp(t, 1);
  await quota.run(async (outer) => {
    const calls = await quota.run(() => [quota.run(lenderOf), quota.run(lenderOf)]);
    assert.equal((await Promise.all(calls))[1], outer.id);
  });
});

test("only the same cluster borrows, unless it opts out", limited, async (t) => {
  const { cluster, fermata, quota, lenderOf } = await setUp(t, 9, undefined, {}, FORMAT_5);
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
  const { quota, lenderOf } = await setUp(t, 9);
  const work = async (middle) => {
    const lenders = await Promise.all([quota.run(lenderOf), quota.run(lenderOf)]);
    assert.equal(lenders[0], middle.id);
    assert.ok([middle.id, undefined].includes(lenders[1]));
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
  const { cluster, quota } = await setUp(t, 1, wait, {}, FORMAT_5);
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

for (const [status, code, field] of [
  [400, "invalid_request", "borrows"],
  [400, "unknown_field", "borrows"],
  [409, "membership_conflict"],
]) {
  test(`borrower that gets ${code} takes an ordinary permit`, limited, async (t) => {
    const refuse = ({ body }) => body?.borrows && problem(status, code, { field });
    const { quota, charges } = await setUp(t, 3, refuse);
    await quota.run(() => Promise.all([1, 2, 3].map(() => quota.run(() => {}))));
    assert.equal(charges(), 4);
  });
}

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

test("throttled fetch that loses its own slot borrows", limited, async (t) => {
  const { quota, inState } = await setUp(t, 2);
  const throttle = gate();
  const responses = [throttle.then(() => [429, "", { "retry-after": "1" }]), [200, "hello"]];
  const vendor = await serve(t, () => responses.shift());
  await quota.run(async () => {
    const borrower = await quota.acquire();
    const response = quota.fetch()(vendor.url);
    await eventually(() => vendor.requests.length);
    const rival = quota.acquire({ borrow: false });
    await eventually(() => inState("queued").length);
    await borrower.release();
    throttle.open();
    assert.equal(await (await response).json(), "hello");
    await (await rival).release();
  });
  assert.deepEqual([inState("active"), inState("throttled")], [[], []]);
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

for (const [format, headers] of [
  [4, {}],
  [5, FORMAT_5],
]) {
  test(`rejected lender is skipped on format ${format}`, limited, async (t) => {
    let rejected;
    const refuse = ({ body }) =>
      body?.borrows &&
      (body.quota === "r" || body.borrows === rejected) &&
      problem(400, "invalid_request", { field: "borrows" });
    const { fermata, quota, lenderOf } = await setUp(t, 2, refuse, {}, headers);
    const work = (middle) => {
      rejected = middle.id;
      return quota.run(lenderOf);
    };
    await quota.run(async (outer) => assert.equal(await fermata.quota("r").run(work), outer.id));
  });
}

test("deadlock is neither retried nor an outage", limited, async (t) => {
  const abort = ({ body }) =>
    body?.borrows && problem(429, "concurrency_limited", { job: { deadlock: "q" } });
  const { cluster, quota } = await setUp(t, 1, abort, { failOpen: true }, FORMAT_5);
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
