// The quota, tenant and price of each request.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Fermata } from "fermata-client";
import { eventually, metered, node, QUEUED } from "./stand-in.mjs";

const URL = "http://vendor.invalid/v1/messages";
const fetch = async () => Response.json({ usage: { output_tokens: 40 } });

async function setUp(t, override) {
  const [cluster, warnings] = [await node(t, override), []];
  const fermata = new Fermata({ url: cluster.url, logger: { warn: (it) => warnings.push(it) } });
  const client = (options) => {
    const limited = fermata.fetch("anthropic", { quota: "q", fetch, ...options });
    return (body, url = URL) => limited(url, { method: "POST", body: JSON.stringify(body) });
  };
  return { cluster, fermata, warnings, client };
}

test("quota follows the model or a function", async (t) => {
  const { cluster, client } = await setUp(t);
  const byModel = client({ quota: { big: "a", "*": "b" } });
  for (const model of ["big", "big-20270101", "big-mini"]) await (await byModel({ model })).text();
  await (await client({ quota: (request) => request.json().to })({ to: "c" })).text();
  assert.equal(
    cluster
      .bodies("/v1/jobs")
      .map((it) => it.quota)
      .join(),
    "a,a,b,c",
  );
  const response = await client({ quota: { big: "a" } })({ model: "small" });
  assert.deepEqual(
    [response.status, (await response.json()).error.code],
    [400, "fermata_no_quota"],
  );
});

test("context gives defaults to every call", async (t) => {
  const { cluster, fermata, client } = await setUp(t);
  const [quota, send] = [fermata.quota("q"), client()];
  await fermata.context({ tenant: "acme" }, () =>
    fermata.context({ priority: -1 }, async () => {
      await (await send({})).text();
      await fermata.submit("e");
      await quota.take();
      await quota.tryTake({ tenant: "own", priority: 0 });
    }),
  );
  await quota.take();
  const bodies = [...cluster.bodies("/v1/jobs"), ...cluster.bodies("/take")];
  assert.deepEqual(
    bodies.map(({ tenant, priority }) => `${tenant} ${priority}`),
    ["acme -1", "acme -1", "acme -1", "own 0", "undefined undefined"],
  );
});

test("estimate follows recent outputs, and uncounted money and batches warn once", async (t) => {
  const { cluster, client, warnings } = await setUp(t, metered);
  const send = client();
  for (const url of [URL, URL, `${URL}/batches`])
    await (await send({ max_tokens: 128_000 }, url)).text();
  assert.deepEqual(
    cluster.bodies("/v1/jobs").map((it) => it.cost.tokens),
    [1000, 40, 0],
  );
  assert.equal(warnings.length, 2);
  assert.match(warnings.join("\n"), /counts microusd.*give prices\n.*a batch is charged/);
});

test("model without a price fails only if money is counted", async (t) => {
  const { client } = await setUp(t, (it) => it.body?.quota === "q" && metered(it));
  const prices = { big: { input: 1 } };
  assert.ok((await (await client({ prices, quota: "free" })({ model: "small" })).json()).usage);
  const { error } = await (await client({ prices })({ model: "small" })).json();
  assert.equal(error.code, "fermata_no_price");
  assert.throws(() => client({ prices: { big: { input: 1, ouput: 2 } } }), /prices\.big/);
});

test("only a request that was not sent is refunded", async (t) => {
  const { cluster, client } = await setUp(t, metered);
  for (const code of ["ECONNREFUSED", "ECONNRESET"]) {
    const fail = () => Promise.reject(new TypeError("fetch failed", { cause: { code } }));
    await assert.rejects(client({ fetch: fail })({ max_tokens: 500 }), /fetch failed/);
  }
  assert.deepEqual(
    cluster.bodies("/completed").map((it) => [it.cost.tokens, it.fit.incomplete]),
    [
      [0, undefined],
      [500, true],
    ],
  );
});

test("unread response is released when it ends, or else when it is dropped", async (t) => {
  const { cluster, client } = await setUp(t);
  const kept = await client({ fetch: async () => new Response(new Uint8Array(5e6)) })({});
  await eventually(() => cluster.bodies("/completed").length === 1);
  assert.equal((await kept.arrayBuffer()).byteLength, 5e6);

  const endless = new ReadableStream({ pull: (it) => it.enqueue(new Uint8Array(1e6)) });
  await client({ fetch: async () => new Response(endless) })({});
  setFlagsFromString("--expose-gc");
  await eventually(() => runInNewContext("gc")() ?? cluster.bodies("/completed").length === 2);
});

test("wait that outlasts the timeout fails early", async (t) => {
  const wait = {
    message: "no tokens",
    retry_after_ms: 9e7,
    times_out: true,
    cost_max_too_high: true,
  };
  const { cluster, client } = await setUp(t, ({ path, body }) => {
    if (path === "/v1/jobs") return QUEUED;
    return body?.explain && [200, { waits: [{ id: body.explain[0], ...wait }] }];
  });
  const response = await client()({});
  assert.deepEqual([response.status, response.headers.get("retry-after")], [429, "90000"]);
  assert.match(await response.text(), /granted no permit: no tokens; lower .* reserveMax: false/);
  assert.equal(cluster.bodies("/withdraw").length, 1);
});
