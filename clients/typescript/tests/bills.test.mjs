// What budgets reserve and are charged. The Python client shares the cases in presets.json.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { buildSync } from "esbuild";
import { Fermata } from "fermata-client";
import { importSource } from "./sources.mjs";
import { brief, fitting, metered, node, problem } from "./stand-in.mjs";

const cases = JSON.parse(
  readFileSync(new URL("../../tests/presets.json", import.meta.url), "utf8").replaceAll(
    '"cached_input"',
    '"cachedInput"',
  ),
  (_, value) => (value?.$repeat ? "A".repeat(value.$repeat) : value),
);
const RESULTS = "http://vendor.invalid/v1/messages/batches/b/results";
const CHAT = "http://vendor.invalid/v1/chat/completions";
const post = (body) => ({ method: "POST", body: JSON.stringify(body) });
const result = (model) =>
  JSON.stringify({ result: { message: { model, usage: { input_tokens: 10, output_tokens: 5 } } } });

async function connect(t, override = metered) {
  const cluster = await node(t, override);
  const warnings = [];
  const logger = { warn: (message) => warnings.push(message) };
  return { cluster, warnings, quota: new Fermata({ url: cluster.url, logger }).quota("q") };
}

function contentOf({ sse, events, lines, body = {} }) {
  if (lines) return ["application/binary", lines.map((it) => JSON.stringify(it)).join("\n")];
  sse ??= events?.map((it) => `data: ${JSON.stringify(it)}\n\n`).join("");
  return sse ? ["text/event-stream", sse] : ["application/json", JSON.stringify(body)];
}

/** The last bytes come one by one, which splits every line and token. */
function* chunksOf(text) {
  const bytes = Buffer.from(text);
  yield bytes.subarray(0, -1000);
  for (const byte of bytes.subarray(-1000)) yield Uint8Array.of(byte);
}

for (const { preset, name, steps, prices = cases.prices, ...options } of cases.bills) {
  test(`${preset} bill: ${name}`, async (t) => {
    t.mock.method(Date, "now", () => cases.now * 1000);
    const { cluster, warnings, quota } = await connect(t);
    let respond;
    const fetch = async (_, { body }) => respond(JSON.parse(body ?? "{}").stream_options ?? null);
    const limited = quota.fetch(preset, { fetch, prices, reserveMax: options.reserve_max });
    for (const step of steps) {
      const [type, text] = contentOf(step);
      const sent = [];
      respond = (option) => {
        sent.push(option);
        if (option && step.rejects_option) return Response.json({}, { status: 422 });
        const init = { status: step.status, headers: { "content-type": type } };
        return new Response(ReadableStream.from(chunksOf(text)), init);
      };
      cluster.requests.length = 0;
      const init = step.request && { ...post(step.request), headers: step.headers };
      const response = await limited(`http://vendor.invalid${step.path}`, init);
      if (step.refused) {
        assert.deepEqual([response.status, sent], [400, []]);
        assert.match(await response.text(), new RegExp(step.refused));
        continue;
      }
      assert.equal(await response.text(), step.received ?? text);
      const [submission] = cluster.bodies("/jobs");
      const [{ cost, fit, usage_id }] = cluster.bodies("/completed");
      const charges = brief(cluster.bodies("/charge"));
      assert.deepEqual([usage_id, charges], [step.usage_id, step.charges ?? []]);
      const seen = {
        estimate: submission.cost,
        cost_max: submission.cost_max ?? null,
        estimate_fit: submission.fit,
        cost,
        fit,
        stream_options: sent,
      };
      for (const key in seen) if (key in step) assert.deepEqual(brief(seen[key]), step[key]);
    }
    assert.equal(warnings.length, options.warnings?.length ?? 0, warnings.join());
    options.warnings?.forEach((part, at) => assert.match(warnings[at], new RegExp(part)));
  });
}

test("price function gets the usage, and its error fails no read", async (t) => {
  const { cluster, warnings, quota } = await connect(t);
  const prices = ({ model, output, isBatch }) => {
    if (model !== "big") throw new Error("unknown");
    return isBatch ? output / 2 : output;
  };
  const fetch = async () => new Response(["big", "new", "new"].map(result).join("\n"));
  await (await quota.fetch("anthropic", { fetch, prices })(RESULTS)).text();
  assert.equal(cluster.bodies("/charge")[0].cost.microusd, 2_500_000);
  assert.match(warnings[0], /no dollars for the model 'new'/);
});

for (const { preset, name, received, type, end, ...expected } of cases.interruptions) {
  test(`${preset} interruption: ${name}`, async (t) => {
    const { cluster, quota } = await connect(t);
    let body;
    const fetch = async () => {
      const code = end === "unsent" ? "CERT_HAS_EXPIRED" : "UND_ERR_HEADERS_TIMEOUT";
      if (!received) throw new TypeError("fetch failed", { cause: { code } });
      const stream = new ReadableStream({ start: (controller) => (body = controller) });
      body.enqueue(Buffer.from(received));
      return new Response(stream, { headers: { "content-type": type } });
    };
    const limited = quota.fetch(preset, { fetch, prices: cases.prices });
    const request = post({ model: "big", max_tokens: 5000, ...expected.request });
    const call = async () => {
      const reader = (
        await limited("http://vendor.invalid/v1/responses", request)
      ).body.getReader();
      await reader.read();
      if (end === "stop") return reader.cancel();
      body.error(new TypeError("terminated"));
      await reader.read();
    };
    await (end === "stop" ? call() : assert.rejects(call, TypeError));
    assert.deepEqual(
      cluster.bodies("/completed").map((it) => brief([it.cost, it.fit])),
      [[expected.cost, expected.fit]],
    );
  });
}

test("unreserved call without a response is charged by its time", async (t) => {
  const { cluster, quota } = await connect(t);
  const responses = [Response.json({ usage: { total_tokens: 1 } })];
  const fetch = async () => responses.pop() ?? sleep(1100).then(() => assert.fail("timed out"));
  const limited = quota.fetch("openai", { fetch, reserveMax: false });
  await (await limited(CHAT, post({ max_tokens: 80 }))).text();
  await assert.rejects(limited(CHAT, post({ max_tokens: 80 })), /timed out/);
  assert.equal(cluster.bodies("/completed")[1].cost.tokens, 80);
});

test("caller that stops at the finish reason is charged in full", async (t) => {
  const { cluster, quota } = await connect(t);
  async function* events() {
    yield Buffer.from('data: {"choices": [{"finish_reason": "stop"}]}\n\n');
    await sleep(20);
    yield Buffer.from('data: {"usage": {"total_tokens": 2200}}\n\n');
    await new Promise(() => {});
  }
  const headers = { "content-type": "text/event-stream" };
  const fetch = async () => new Response(ReadableStream.from(events()), { headers });
  const response = await quota.fetch("openai", { fetch })(CHAT, post({ stream: true }));
  for await (const chunk of response.body) if (Buffer.from(chunk).includes("stop")) break;
  assert.equal(cluster.bodies("/completed")[0].cost.tokens, 2200);
});

test("worst case beyond a whole budget of money is refused", async (t) => {
  const fields = { field: "cost_max.microusd", detail: "$1 a day" };
  const { quota } = await connect(t, () => problem(400, "invalid_request", fields));
  const prices = { "*": { input: 0, output: 1000 } };
  const limited = quota.fetch("openai", { fetch: assert.fail, prices });
  const response = await limited(CHAT, post({ max_tokens: 1500 }));
  const { error } = await response.json();
  assert.deepEqual([response.status, error.code], [429, "fermata_over_budget"]);
  assert.match(error.message, /worst case of \$1\.50 exceeds a whole budget \(\$1 a day\); lower/);
});

test("worst case that is not reserved is logged once", async (t) => {
  const { quota, warnings } = await connect(t, fitting({}, ["tokens"]));
  const limited = quota.fetch("openai", { fetch: async () => new Response() });
  for (let count = 0; count < 2; count++) await limited(CHAT, post({ max_tokens: 1500 }));
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /a whole budget of tokens, so only its estimate is reserved/);
});

test("money is shown as dollars", async () => {
  const { formatDollars } = await importSource("vendors/metered-cost");
  const { dollars } = JSON.parse(readFileSync(new URL("../../tests/rates.json", import.meta.url)));
  assert.deepEqual(Object.values(dollars).map(formatDollars), Object.keys(dollars));
});

test("deletion is free without prices, and ends the reservation", async (t) => {
  const { cluster, quota } = await connect(t);
  const limited = quota.fetch("openai", { fetch: async () => new Response() });
  await limited("http://vendor.invalid/v1/responses/r", { method: "DELETE" });
  assert.deepEqual(brief(cluster.bodies("/jobs")[0].cost_max), { tokens: 0, microusd: 0 });
  const [{ cost, if_known }] = cluster.bodies("/charge");
  assert.deepEqual([cost, if_known], [{}, true]);
});

test("failed charge fails no read", async (t) => {
  const refuse = ({ path }) => path.endsWith("/charge") && problem(403, "forbidden");
  const { warnings, quota } = await connect(t, refuse);
  const fetch = async () => new Response(result("big"));
  assert.equal(await (await quota.fetch("anthropic", { fetch })(RESULTS)).text(), result("big"));
  assert.match(warnings.join(), /until it is read again/);
});

test("missing or old price package says how to install it", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "fermata-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const contents = `import { Fermata } from "fermata-client";
    new Fermata().quota("q").fetch("openai", { prices: "auto" });`;
  const outfile = join(cwd, "app.mjs");
  const stdin = { contents, resolveDir: import.meta.dirname };
  buildSync({ stdin, outfile, bundle: true, platform: "node", format: "esm" });
  const run = () => spawnSync(process.execPath, [outfile], { cwd, encoding: "utf8" }).stderr;
  assert.match(run(), /npm install @pydantic\/genai-prices/);
  const old = join(cwd, "node_modules/@pydantic/genai-prices");
  mkdirSync(join(old, "dist"), { recursive: true });
  writeFileSync(join(old, "dist/index.cjs"), "");
  writeFileSync(join(old, "package.json"), '{"version": "0.1.9", "main": "dist/index.cjs"}');
  assert.match(run(), /0\.1\.13 or later, found 0\.1\.9/);
});

test("final response keeps Gemini's SDK from sleeping", async (t) => {
  const { quota } = await connect(t);
  const fetch = async () => new Response("", { status: 429, headers: { "retry-after": "3000" } });
  const limited = quota.fetch("gemini", { fetch, prices: cases.prices, timeoutMs: 60_000 });
  const delay = async (model, headers) => {
    const url = "http://vendor.invalid/v1beta/interactions";
    return (await limited(url, { ...post({ model }), headers })).headers.get("retry-after-ms");
  };
  const sdk = { "X-Goog-Api-Client": "1" };
  assert.deepEqual([await delay("big", sdk), await delay("other", sdk)], ["1000", "1"]);
  assert.deepEqual([await delay("big"), await delay("other")], [null, null]);
});
