// Quotas and their work on the fixture's cluster.
import assert from "node:assert/strict";
import { cluster } from "./fixture.js";

const path = (name) => `quotas/${encodeURIComponent(name)}`;

/** A zone in which it is about noon, so that no calendar period ends during a test. */
const hoursWest = new Date().getUTCHours() - 12;
const time_zone = `Etc/GMT${hoursWest < 0 ? "" : "+"}${hoursWest}`;

export const tokens = (count, per_seconds = 3600) => ({ unit: "tokens", count, per_seconds });
export const monthly = (count) => ({ unit: "tokens", count, period: "month", time_zone });

export const budget = (dollars) => ({ ...monthly(dollars * 1e6), unit: "microusd" });

export const define = (name, quota) => cluster.api("PUT", path(name), quota);

export const charge = (name, tenant, tokens) =>
  cluster.api("POST", `${path(name)}/charge`, { tenant, cost: { tokens } });

/** Submits a job that keeps its slot for the whole test. */
export const permit = (quota, fields) =>
  cluster.api("POST", "jobs", {
    jobs: [{ quota, executor: "caller", confirm: true, lease_s: 600, ...fields }],
  });

export async function showsNoIds(page) {
  // The state tabs only repeat the filters of the current URL.
  const links = await page
    .locator('a[href^="#"]:not([aria-label="State"] a)')
    .evaluateAll((all) => all.map((a) => a.hash));
  const lines = (await page.locator("body").innerText()).split("\n");
  assert.deepEqual(
    [...lines, ...links].filter((text) => /(cap|quota)(:|%3A)|microusd/.test(text)),
    [],
  );
}
