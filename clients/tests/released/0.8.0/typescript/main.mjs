import { ask, openaiClient } from "./app.mjs";

console.log(await ask(openaiClient(), "Say hello"));
