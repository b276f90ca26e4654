// The TypeScript worker. Its arguments name the events that only sleep and record their end.
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";

/** @typedef {import("fermata-client").RunningJob<any>} Job */

/** @type {(file: string, record: object) => void} */
function append(file, record) {
  appendFileSync(file, `${JSON.stringify(record)}\n`);
}

/** @type {(job: Job, fields: object) => void} */
function recordRun({ event, id, attempt }, fields) {
  append("fan-outs.jsonl", { event, job: id, attempt, language: "typescript", ...fields });
}

/** @type {(key: string, number: number) => object} */
function value(key, number) {
  return { square: number * number, text: `${key} é `.repeat(number % 12) };
}

/** @type {(job: Job) => Promise<void>} */
async function handle(job) {
  await sleep((job.params.seconds ?? 0) * 1000, undefined, { signal: job.signal });
  append("handled.jsonl", { job: job.id, cases: 0 });
}

/** @type {(job: Job) => Promise<object>} */
async function parent(job) {
  const { count, failing_attempts: failingAttempts } = job.params;
  for (let number = 0; number < count; number++) {
    job.spawn("child", { params: { parent: job.id, parent_attempt: job.attempt, number } });
  }
  recordRun(job, { count });
  // Lets a fault strike between the spawning and the result.
  await sleep(2000);
  if (job.attempt <= failingAttempts) throw new Error("planned failure");
  return value(job.id, count);
}

/** @type {(job: Job) => Promise<object>} */
async function child(job) {
  const { number } = job.params;
  recordRun(job, job.params);
  await sleep(500);
  if (number % 50 === 49 || (number % 20 === 3 && job.attempt === 1)) {
    throw new Error("planned failure");
  }
  return value(job.params.parent, number);
}

/** @type {(job: Job) => Promise<void>} */
async function summary(job) {
  const step = (await job.steps).parent;
  const valueOf = (source) => (source.succeeded ? source.value : null);
  const children = await Array.fromAsync(step.children(), (it) => [it.id, it.result, valueOf(it)]);
  recordRun(job, { run: job.firstRun, value: valueOf(step), children });
}

/** @type {(job: Job) => Promise<object>} */
async function print(job) {
  for (let number = 0; number < job.params.lines; number++) {
    await sleep(100);
    try {
      job.check();
    } catch (error) {
      job.log(`stopped before line ${number}`);
      throw error;
    }
    job.log(`line ${number} of attempt ${job.attempt} of ${job.id}.`);
  }
  return value(job.id, job.params.number);
}

const sleepers = Object.fromEntries(process.argv.slice(2).map((event) => [event, handle]));
const handlers = { parent, child, summary, print, ...sleepers };
await new Fermata()
  .worker(handlers, { server: "typescript", groups: ["handlers"], maxJobs: 12 })
  .run();
