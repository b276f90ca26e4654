// The mixed load of harness/billing_load.py, which describes the protocol.
import { createInterface } from "node:readline";
import Anthropic from "@anthropic-ai/sdk";
import { Fermata } from "fermata-client";
import OpenAI from "openai";

const fermata = new Fermata();
const outcomes = {};
let isStopped = false;

const reply = (value) => console.log(JSON.stringify(value));
const camelCase = ({ cached_input, ...price }) => ({ ...price, cachedInput: cached_input });

function invoke(sdk, dottedName, argument) {
  const path = dottedName.split(".");
  const method = path.pop();
  const resource = path.reduce((parent, name) => parent[name], sdk);
  return resource[method](argument);
}

async function send(sdk, call) {
  let response = await invoke(sdk, call.method, call.id ?? call.body);
  for (const [method, field] of call.then ?? []) {
    response = await invoke(sdk, method, response[field]);
  }
  if (response instanceof Response) await response.text();
  if (!response[Symbol.asyncIterator]) return;
  let count = 0;
  for await (const _ of response) {
    if (++count === call.events) break;
  }
}

async function runLane({ vendor, quota, prices, options, calls }, workers) {
  const entries = Object.entries(prices).map(([model, price]) => [model, camelCase(price)]);
  const sdk = new { openai: OpenAI, anthropic: Anthropic }[vendor]({
    baseURL: options.base_url,
    apiKey: options.api_key,
    maxRetries: options.max_retries,
    timeout: options.timeout * 1000,
    fetch: fermata.fetch(vendor, { quota, prices: Object.fromEntries(entries) }),
  });
  const gemini = fermata.fetch("gemini", { quota, prices: Object.fromEntries(entries) });
  sdk.interaction = (body) =>
    gemini(`${options.base_url}/v1beta/interactions`, {
      method: "POST",
      headers: { "x-goog-api-key": options.api_key },
      body: JSON.stringify(body),
    });
  let index = 0;
  async function work() {
    while (!isStopped || index < calls.length) {
      const call = calls[index++ % calls.length];
      let status = 200;
      let message = "";
      try {
        await fermata.context({ tenant: call.tenant }, () => send(sdk, call));
      } catch (error) {
        status = error.status;
        message = `${error} ${error.cause ?? ""}`;
      }
      const outcome = status === call.status ? "expected" : `${call.name}: ${status} ${message}`;
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    }
  }
  await Promise.all(Array.from({ length: workers }, work));
}

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
reply({ ready: true });
const { lanes, workers } = JSON.parse((await lines.next()).value);
lines.next().then(() => (isStopped = true));
await Promise.all(lanes.map((lane) => runLane(lane, workers)));
reply(outcomes);
