// The cases that this package shares with the Python client.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Fermata, presets } from "fermata-client";
import { node } from "./stand-in.mjs";

const cases = JSON.parse(readFileSync(new URL("../../tests/presets.json", import.meta.url)));

for (const { preset, name, body, cost } of cases.estimates) {
  test(`${preset} estimate: ${name}`, () => {
    assert.deepEqual(presets[preset].estimate({ json: () => body ?? undefined }), cost);
  });
}

for (const { preset, name, status, headers, body, refusal } of cases.refusals) {
  test(`${preset} refusal: ${name}`, async (t) => {
    t.mock.method(Date, "now", () => cases.now * 1000);
    const response = { status, headers: new Headers(headers), json: async () => body };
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
    const limited = quota.fetch({ ...presets[preset], estimate: () => estimate }, { fetch });
    assert.equal(await (await limited(cluster.url)).text(), text);
    assert.deepEqual(cluster.bodies("/completed")[0].cost, cost);
  });
}
