// The cases that this package shares with the Python client.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Fermata, presets } from "fermata-client";
import { metered, node } from "./stand-in.mjs";

const cases = JSON.parse(
  readFileSync(new URL("../../tests/presets.json", import.meta.url)),
  (_, value) => (value?.$repeat ? "A".repeat(value.$repeat) : value),
);

for (const { preset, name, body, cost } of cases.estimates) {
  test(`${preset} estimate: ${name}`, () => {
    assert.deepEqual(presets[preset].estimate({ json: () => body ?? undefined }), cost);
  });
}

for (const { preset, name, status, headers, body, refusal } of cases.refusals) {
  test(`${preset} refusal: ${name}`, async (t) => {
    t.mock.method(Date, "now", () => cases.now * 1000);
    const response = {
      status,
      url: "http://vendor.invalid/graphql",
      headers: new Headers(headers),
      json: async () => body,
    };
    const expected = typeof refusal === "number" ? refusal * 1000 : (refusal ?? undefined);
    assert.equal(await presets[preset].refusal(response), expected);
  });
}

for (const { preset, name, estimate, body, sse, cost } of cases.usage) {
  test(`${preset} usage: ${name}`, async (t) => {
    const cluster = await node(t);
    const text = sse ?? JSON.stringify(body);
    const headers = { "content-type": sse ? "text/event-stream" : "application/json" };
    // One byte per chunk splits every line and character.
    const bytes = [...Buffer.from(text)].map((byte) => Uint8Array.of(byte));
    const fetch = async () => new Response(ReadableStream.from(bytes), { headers });
    const quota = new Fermata(cluster.url).quota("q");
    const own = { estimate: () => estimate, usage: (cost) => presets[preset].usage(cost) };
    const limited = quota.fetch(own, { fetch });
    assert.equal(await (await limited(cluster.url)).text(), text);
    assert.deepEqual(cluster.bodies("/completed")[0].cost, cost);
  });
}

for (const { preset, name, method, headers, models = ["a"], ...rest } of cases.reactions) {
  test(`${preset} reaction: ${name}`, async (t) => {
    const cluster = await node(t);
    const responses = [...rest.responses];
    const vendor = async () => {
      const { body = null, ...init } = responses.shift();
      return Response.json(body, init);
    };
    const fetch = new Fermata(cluster.url)
      .quota("q")
      .fetch(preset, { fetch: vendor, maxRetries: rest.retries });
    let response;
    for (const model of models) {
      response = await fetch("http://vendor.invalid/v1/responses", {
        method,
        headers,
        body: JSON.stringify({ model }),
      });
      await response.text();
    }
    const reports = cluster.bodies("/completed").map(({ throttled, refused }) => ({
      ...(throttled && { throttled }),
      ...(refused && { refused }),
    }));
    assert.deepEqual([response.status, reports], [rest.status, rest.reports]);
  });
}

for (const { preset, name, headers, vendor } of cases.readings) {
  test(`${preset} readings: ${name}`, async (t) => {
    t.mock.method(Date, "now", () => cases.now * 1000);
    const cluster = await node(t);
    const fetch = async () => new Response(null, { headers });
    await new Fermata(cluster.url).quota("q").fetch(preset, { fetch })("http://vendor.invalid");
    assert.deepEqual(cluster.bodies("/completed")[0].vendor ?? null, vendor);
  });
}

const { cached_input: cachedInput, ...price } = cases.prices.big;

for (const { preset, name, method, path, request, status, body, sse, ...expected } of cases.calls) {
  test(`${preset} call: ${name}`, async (t) => {
    const cluster = await node(t, metered);
    const headers = { "content-type": sse ? "text/event-stream" : "application/json" };
    const fetch = async () => new Response(sse ?? JSON.stringify(body), { status, headers });
    const options = { quota: "q", fetch, prices: { big: { ...price, cachedInput } } };
    const limited = new Fermata(cluster.url).fetch(preset, options);
    const init = { method, body: request && JSON.stringify(request) };
    const response = await limited(`http://vendor.invalid${path}`, init);
    await response.text();
    const [{ cost, fit, throttled }] = cluster.bodies("/completed");
    assert.deepEqual(
      [
        response.status,
        fit.short_term?.tokens ?? cost.tokens,
        cost.tokens,
        cost.microusd,
        throttled?.retry_after_s,
      ],
      [status, expected.short, expected.month, expected.microusd, expected.backoff],
    );
  });
}
