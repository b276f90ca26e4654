// The trial call of a model's name that has no price. Names are remembered for the whole process.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Fermata } from "fermata-client";
import { metered, node } from "./stand-in.mjs";

async function connect(t, override, options) {
  const cluster = await node(t, override);
  const quota = new Fermata({ url: cluster.url, logger: { warn() {} } }).quota("q");
  const limited = quota.fetch("openai", { prices: "auto", ...options });
  const body = JSON.stringify({ model: randomUUID(), max_tokens: 100 });
  const call = (init) =>
    limited("http://vendor.invalid/v1/responses", { method: "POST", body, ...init });
  return { cluster, call };
}

test("stream reveals its model before it ends", async (t) => {
  const start = (controller) => controller.enqueue(Buffer.from('data: {"model": "gpt-5"}\n\n'));
  const headers = { "content-type": "text/event-stream" };
  const fetch = async () => new Response(new ReadableStream({ start }), { headers });
  const { cluster, call } = await connect(t, metered, { fetch });
  for (const response of await Promise.all([call(), call()])) await response.body.cancel();
  const accepted = cluster.bodies("/jobs").filter((it) => !it.fit.unknown);
  assert.deepEqual(
    accepted.map((it) => "microusd" in it.cost_max),
    [false, true],
  );
});

test("call waits for the trial only if money is limited", async (t) => {
  for (const [override, status] of [
    [metered, 429],
    [undefined, 200],
  ]) {
    const fetch = async (_, { headers }) =>
      headers ? new Response() : Response.json((await call({ headers: {} })).status);
    const { call } = await connect(t, override, { fetch, timeoutMs: 0 });
    assert.equal(await (await call()).json(), status);
  }
});

test("trial is repeated at once only if it cannot have been billed", async (t) => {
  for (const prices of ["auto", () => undefined]) {
    for (const [code, status] of [
      ["ECONNREFUSED", 200],
      ["UND_ERR_HEADERS_TIMEOUT", 400],
    ]) {
      const errors = [new TypeError("fetch failed", { cause: { code } })];
      const fetch = async () => (errors.length > 0 ? Promise.reject(errors.pop()) : new Response());
      const { call } = await connect(t, metered, { fetch, prices });
      const [first, second] = await Promise.allSettled([call(), call()]);
      assert.deepEqual([first.status, second.value.status], ["rejected", status]);
    }
  }
});
