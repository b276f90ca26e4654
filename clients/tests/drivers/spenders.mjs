// Runs a worker whose handlers spend as their params say: `node spenders.mjs OPTIONS`.
// The README describes the steps.
import { AsyncLocalStorage } from "node:async_hooks";
import { appendFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { Fermata, NO_TENANT } from "fermata-client";

const options = JSON.parse(process.argv[2]);
const fermata = new Fermata({ apiKey: options.permit_key });
const customer = new AsyncLocalStorage();

const note = (what, step, fields) =>
  appendFileSync(options.journal, `${JSON.stringify({ [what]: step.id, ...fields })}\n`);

async function spend(step, way = step.way) {
  const quota = fermata.quota(step.quota);
  const spec = { cost: { tokens: step.tokens } };
  if ("tenant" in step) spec.tenant = step.tenant ?? NO_TENANT;
  switch (way) {
    case "permit":
      return quota.run(() => note("made", step), { ...spec, leaseMs: step.lease_s * 1000 });
    case "executor":
    case "thread":
      return setImmediate().then(() => spend(step, way === "thread" ? "take" : "permit"));
    case "submit": {
      const { dedup_key: dedupKey, delay = 0 } = step.options;
      const options = { ...spec, params: { step }, dedupKey, delayMs: delay * 1000 };
      return note("submitted", step, { job: (await fermata.submit(step.event, options)).id });
    }
    case "background":
      await startAndRead(quota, step);
      break;
    default:
      await quota[way === "try_take" ? "tryTake" : way](spec);
  }
  note("made", step);
}

async function startAndRead(quota, step) {
  const work = { id: step.id, background: true, created_at: Date.now() / 1000, status: "queued" };
  const result = { ...work, status: "completed", usage: { output_tokens: step.tokens } };
  const vendor = async (_, init) => Response.json(init.method === "POST" ? work : result);
  const fetch = quota.fetch("openai", { fetch: vendor, leaseMs: step.lease_s * 1000 });
  const url = "http://vendor.invalid/v1/responses";
  const body = JSON.stringify({ model: "test", background: true, max_output_tokens: 1 });
  await (await fetch(url, { method: "POST", body })).text();
  for (const tenant of ["reader", undefined]) {
    await fermata.context({ tenant }, async () => (await fetch(`${url}/${step.id}`)).text());
  }
}

async function handle(job) {
  if (customer.getStore()) throw new Error(`it runs as ${customer.getStore()}`);
  customer.enterWith(job.id);
  if (job.params.step) note("made", job.params.step);
  for (const step of job.params.steps ?? []) {
    note("began", step);
    await spend(step);
  }
  await Promise.all((job.params.at_once ?? []).map((step) => spend(step)));
}

// The package starts its thread in the context of the first call, which must not reach the jobs.
await fermata.context({ tenant: "first-caller" }, () => fermata.job("unknown").catch(() => {}));
const handlers = Object.fromEntries(options.events.map((event) => [event, handle]));
await new Fermata().worker(handlers, { maxJobs: options.max_jobs }).run();
