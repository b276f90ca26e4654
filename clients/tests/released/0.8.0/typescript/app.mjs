import { Fermata } from "fermata-client";
import OpenAI from "openai";

const prices = { "gpt-4o": { input: 2.5, output: 10 } }; // dollars per million tokens

const fermata = new Fermata();
export const llm = fermata.quota("llm", {
  max: 20,
  rate: ["tokens=90k/1m", "500usd/month"],
});

// Tests pass a fake fetch.
export function openaiClient(fetch = globalThis.fetch) {
  return new OpenAI({ fetch: llm.fetch("openai", { prices, timeoutMs: 60_000, fetch }) });
}

export async function ask(client, question) {
  const messages = [{ role: "user", content: question }];
  const reply = await client.chat.completions.create({ model: "gpt-4o", messages });
  return reply.choices[0].message.content;
}
