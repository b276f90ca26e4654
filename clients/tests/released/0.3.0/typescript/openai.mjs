import { Fermata } from "fermata-client";
import OpenAI from "openai";

// fermata quota set gpt --max 20 --rate 500/1m --rate tokens=90000/1m
const gpt = new Fermata().quota("gpt");
const client = new OpenAI({ fetch: gpt.fetch("openai", { timeoutMs: 60_000 }) });

const messages = [{ role: "user", content: "Say hello" }];
const reply = await client.chat.completions.create({ model: "gpt-4o", messages, max_tokens: 50 });
console.log(reply.choices[0].message.content);
