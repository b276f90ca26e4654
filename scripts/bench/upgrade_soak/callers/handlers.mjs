// Runs the jobs of the events that its arguments name, and records each one that finishes.
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";

/** @type {(job: import("fermata-client").RunningJob<{seconds?: number}>) => Promise<void>} */
async function handle(job) {
  await sleep((job.params.seconds ?? 0) * 1000, undefined, { signal: job.signal });
  appendFileSync("handled.jsonl", `${JSON.stringify({ job: job.id, cases: 0 })}\n`);
}

const handlers = Object.fromEntries(process.argv.slice(2).map((event) => [event, handle]));
await new Fermata()
  .worker(handlers, { server: "typescript", groups: ["handlers"], maxJobs: 8 })
  .run();
