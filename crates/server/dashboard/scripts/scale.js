// Loads a cluster with pools and queued jobs, and measures how quickly the page responds.
// Usage: node scripts/scale.js [--pools 10000] [--jobs 1000000] [--nodes 3]
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import {
  button,
  card,
  launchBrowser,
  logIn,
  newPage,
  row,
  see,
  visit,
} from "../tests/harness/browser.js";
import { Cluster } from "../tests/harness/cluster.js";

const STEP_MS_MAX = 3000;
const TASK_MS_MAX = 500;
const BATCH = 1000;

const defaults = { pools: "10000", jobs: "1000000", nodes: "3" };
const { values } = parseArgs({
  options: Object.fromEntries(
    Object.entries(defaults).map(([name, value]) => [name, { type: "string", default: value }]),
  ),
});
const [pools, jobs, size] = Object.keys(defaults).map((name) => {
  assert.match(values[name], /^[1-9]\d*$/, `--${name} must be a positive integer`);
  return Number(values[name]);
});

const key = (pool) => `tenant-${String(pool).padStart(7, "0")}`;
const submission = (pool) => ({
  executor: "caller",
  lease_s: 86400,
  limits: [
    { type: "job", cap_key: key(pool), rate: 1, window: 86400, style: "sliding", mode: "wait" },
  ],
});

async function load(cluster) {
  // The first job of each pool takes its only start and keeps it unconfirmed.
  await cluster.api("PUT", "settings", { start_timeout_s: 86400 });
  // Half of the queued jobs go to the last pool, and the rest are spread evenly.
  const poolOf = (job) => (job < pools + Math.floor(jobs / 2) ? job % pools : pools - 1);
  for (let first = 0; first < pools + jobs; first += BATCH) {
    const length = Math.min(BATCH, pools + jobs - first);
    const { results } = await cluster.api("POST", "jobs", {
      jobs: Array.from({ length }, (_, index) => submission(poolOf(first + index))),
    });
    assert.equal(
      results.find((result) => result.problem),
      undefined,
    );
  }
  assert.equal((await cluster.api("GET", "stats")).jobs.queued, jobs);
}

function steps(page, cluster) {
  const largest = `cap:${key(pools - 1)}`;
  return {
    async "log in and list pools"() {
      await logIn(page, cluster.adminKey);
      await see(page, key(0));
    },
    async "sort by queue length"() {
      await button(page, "Queued").click();
      await see(page.locator("tbody tr").first(), largest);
    },
    async search() {
      await page.getByRole("searchbox").fill(largest);
      await see(page.locator("tbody tr:only-child"), largest);
    },
    async "show a new job"() {
      await cluster.api("POST", "jobs", submission(0));
      await see(page.locator(".tiles"), (jobs + 1).toLocaleString("en"));
    },
    async "open the largest pool"() {
      await row(page, largest).getByRole("link").click();
      await card(page, "Queue").locator("tbody").waitFor();
    },
    async "explain a queued job"() {
      await card(page, "Queue").getByRole("link").last().click();
      await see(page, "Why it waits");
    },
    async "list jobs"() {
      await visit(page, "jobs");
      await see(page.locator("tbody"), "Queued");
    },
    async "filter jobs"() {
      await visit(page, "jobs?state=starting");
      await see(page.locator("tbody"), "Starting");
    },
  };
}

const cluster = new Cluster();
const browser = await launchBrowser();
try {
  await cluster.start({ size });
  console.log(`loading ${pools} pools and ${jobs} queued jobs on ${size} nodes`);
  await load(cluster);
  const { page, errors } = await newPage(browser);
  await page.goto(`${cluster.nodes.at(-1).url}/#/pools`);
  await page.evaluate(() => {
    window.longTasks = [];
    new PerformanceObserver((list) =>
      window.longTasks.push(...list.getEntries().map((task) => task.duration)),
    ).observe({ type: "longtask" });
  });
  function report(name, ms, max) {
    console.log(
      `${name.padEnd(28)}${ms.toFixed().padStart(6)} ms${ms > max ? `  exceeds ${max} ms` : ""}`,
    );
    if (ms > max) process.exitCode = 1;
  }
  for (const [name, step] of Object.entries(steps(page, cluster))) {
    const began = performance.now();
    await step();
    report(name, performance.now() - began, STEP_MS_MAX);
  }
  const tasks = await page.evaluate(() => window.longTasks);
  console.log(`main-thread tasks over 50 ms: ${tasks.length}`);
  if (tasks.length) report("longest task", Math.max(...tasks), TASK_MS_MAX);
  assert.deepEqual(errors, []);
} finally {
  cluster.stop();
  await browser.close();
}
