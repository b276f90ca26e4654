// The README's picture: the pools, with limits on events and one small quota.
import assert from "node:assert/strict";
import { join } from "node:path";
import { button, cells, logIn, newPage, row, see } from "../tests/harness/browser.js";
import { pastClock } from "../tests/harness/clock.js";
import { Cluster } from "../tests/harness/cluster.js";

const IMAGE = join(import.meta.dirname, "../../../../docs/images/dashboard.png");

const SALESFORCE = { amount: 5, rate: 100, window: 3600, cap_key: "salesforce" };

// ID, job limit, jobs that end at once, jobs that keep running or waiting.
const EVENTS = [
  ["crm-sync", SALESFORCE, 100, 28],
  ["crm-export", SALESFORCE, 0, 14],
  ["deploy", { amount: 1, rate: 4, window: 3600 }, 1, 3],
  ["geocode", { amount: 4, rate: 250, window: 86400 }, 58, 2],
  ["send-email", { amount: 8, rate: 120, window: 60, style: "sliding" }, 68, 6],
];

async function seed(cluster) {
  await cluster.worker("worker-1", "true", ["--max-jobs=32"]);
  for (const [event, limit, short, long] of EVENTS) {
    await cluster.event(event, limit);
    if (short) {
      await cluster.submit(event, short - 1);
      await cluster.submit(event, 1, { id: event });
      await cluster.api("GET", `jobs/${event}?wait=end`);
    }
    await cluster.submit(event, long, { executor: "caller", confirm: true, lease_s: 600 });
  }
  await cluster.api("PUT", "quotas/github", {
    max: 10,
    rates: [{ count: 5000, per_seconds: 3600 }],
  });
  await cluster.api("POST", "quotas/github/charge", { cost: { requests: 1240 } });
}

export async function writeReadmeImage(browser) {
  const cluster = new Cluster();
  try {
    // At 20 past the hour, no fixed window ends before the picture is taken.
    await cluster.start({ env: pastClock((Date.now() / 1000 - 1200) % 3600) });
    await seed(cluster);
    const { page, errors } = await newPage(browser, { colorScheme: "dark" });
    await page.goto(`${cluster.nodes[0].url}/#/pools`);
    await see(page, "API key");
    await logIn(page, await cluster.key("oncall", "admin"));
    await see(cells(row(page, "cap:salesforce"), "Usage"), "100 / 100");
    await see(row(page, "github"), "1,240");
    await button(page, "Use the light theme").waitFor();
    await page.locator("#app").screenshot({ path: IMAGE, caret: "initial" });
    await page.close();
    assert.deepEqual(errors, []);
  } finally {
    cluster.stop();
  }
}
