// Makes the calls on each line of stdin concurrently, and prints their outcomes.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata, LeaseLost, QuotaTimeout, Unavailable } from "fermata-client";

/**
 * @typedef {{id: string, kind: string, quota: string, tenant: string, estimate: number,
 *   actual: number, timeout_s: number, padding: number}} Call
 */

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
    case "job": {
      const submitted = await fermata.submit("soak", {
        ...options,
        id: call.id,
        quota: call.quota,
        queueTimeoutMs: timeoutMs,
        params: { padding: "x".repeat(call.padding) },
      });
      const job = await submitted.wait();
      return job.reason ?? job.result;
    }
  }
  return "granted";
}

/** @type {(call: Call) => Promise<void>} */
async function report(call) {
  const outcome = await perform(call).catch((error) => {
    if (error instanceof QuotaTimeout) return "denied";
    console.warn(`${new Date().toISOString()} ${call.id}: ${error}`);
    return error instanceof Unavailable || error instanceof LeaseLost ? "unknown" : String(error);
  });
  console.log(JSON.stringify([call.id, outcome]));
}

for await (const line of createInterface({ input: process.stdin })) {
  JSON.parse(line).forEach(report);
}
