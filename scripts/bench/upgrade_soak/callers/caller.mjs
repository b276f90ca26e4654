// Makes the calls on each line of stdin concurrently, and prints their outcomes.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { ApiError, Fermata, LeaseLost, QuotaTimeout, Unavailable } from "fermata-client";

/**
 * @typedef {{id: string, kind: string, quota: string, tenant: string, estimate: number,
 *   actual: number, timeout_s: number, padding: number, event: string, action: string}} Call
 */

const DAY_MS = 86_400_000;
// Short, because a queue timeout counts from the original due time.
const PROMOTED_DELAY_MS = 5000;

const fermata = new Fermata();

/** @type {(call: Call) => Promise<string>} */
async function perform(call) {
  const quota = fermata.quota(call.quota);
  const timeoutMs = call.timeout_s * 1000;
  const options = { tenant: call.tenant, cost: { tokens: call.estimate } };
  switch (call.kind) {
    case "try_take":
      return (await quota.tryTake(options)).ok ? "granted" : "denied";
    case "take":
      await quota.take({ ...options, timeoutMs });
      break;
    case "permit":
      await quota.run(
        async (permit) => {
          await sleep(200);
          permit.settle({ tokens: call.actual });
        },
        { ...options, timeoutMs },
      );
      break;
    case "job":
      return runJob(call, { ...options, quota: call.quota, queueTimeoutMs: timeoutMs });
  }
  return "granted";
}

/**
 * Returns whether the job is no longer delayed. During a fault, it may finish first.
 * @type {(job: import("fermata-client").Job) => Promise<boolean>}
 */
async function promote(job) {
  try {
    return (await job.promote()).state !== "delayed";
  } catch (error) {
    if (error instanceof ApiError && error.code === "final") return true;
    throw error;
  }
}

/** @type {(call: Call, options: import("fermata-client").SubmitOptions) => Promise<string>} */
async function runJob({ event, id, action, padding }, options) {
  let replaced;
  if (action === "replace") {
    options.dedupKey = id;
    const params = { call: `replaced-${id}` };
    replaced = await fermata.submit(event, { ...options, params, delayMs: DAY_MS });
    options.replace = true;
  } else if (action === "promote") {
    options.delayMs = PROMOTED_DELAY_MS;
  }
  const params = { call: id, padding: "x".repeat(padding) };
  const submitted = await fermata.submit(event, { ...options, params });
  if (action === "promote" && !(await promote(submitted))) return "not promoted";
  if (replaced && (await replaced.wait()).replacedBy !== submitted.id) return "not replaced";
  const job = await submitted.wait();
  return job.reason ?? job.result;
}

/** @type {(call: Call) => Promise<void>} */
async function report(call) {
  const outcome = await perform(call).catch((error) => {
    if (error instanceof QuotaTimeout) return "denied";
    console.warn(`${new Date().toISOString()} ${call.id}: ${error}`);
    if (error instanceof Unavailable || error instanceof LeaseLost) return "unknown";
    return error.code ?? String(error);
  });
  console.log(JSON.stringify([call.id, outcome]));
}

for await (const line of createInterface({ input: process.stdin })) {
  JSON.parse(line).forEach(report);
}
