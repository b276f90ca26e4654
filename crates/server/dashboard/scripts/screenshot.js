// Runs sample traffic on three nodes and writes docs/images/dashboard.png.
// Usage: node scripts/screenshot.js [DIR [PATTERN]]
// DIR also gets every page, or those whose name matches, in light, dark and phone size.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import {
  button,
  captureLooks,
  launchBrowser,
  logIn,
  newPage,
  see,
  visit,
} from "../tests/harness/browser.js";
import { pastClock } from "../tests/harness/clock.js";
import { Cluster } from "../tests/harness/cluster.js";
import { writeReadmeImage } from "./readme-image.js";
import { MONTH_S, seedHistory, seedIncident } from "./sample-quotas.js";

// ID, title, initial jobs, job limit.
const EVENTS = [
  [
    "crm-sync",
    "Sync CRM accounts",
    420,
    { amount: 5, rate: 100, window: 60, cap_key: "salesforce" },
  ],
  [
    "send-email",
    "Transactional email",
    14,
    { amount: 8, rate: 120, window: 60, style: "sliding", cap_key: "sendgrid" },
  ],
  [
    "scan-repo",
    "Scan repositories",
    75,
    { amount: 4, rate: 30, window: 60, style: "token_bucket", cap_key: "github" },
  ],
  ["charge", "Charge subscriptions", 36, { amount: 6, rate: 500, window: 3600, cap_key: "stripe" }],
  ["geocode", "Geocode addresses", 48, { amount: 2, rate: 250, window: 86400 }],
  ["deploy", "Production deploy", 3, { amount: 1, rate: 4, window: 3600 }],
  ["export", "Warehouse export", 9, { amount: 3, rate: 24, window: 86400 }],
];

// File name, route, text to wait for, and a button to press first.
const PAGES = [
  ["overview", "", "cap:stripe"],
  ["pools", "pools", "cap:stripe"],
  ["reset", "pools/cap:stripe", "may start at once", "Reset"],
  ["override", "pools/cap:stripe", "Set override", "Override"],
  ["pool", "pools/cap:github", "Running jobs"],
  ["tenants", "pools/event:summarize", "Next job"],
  ["bucket", "pools/rate:llm-tokens", "Backing off"],
  ["backoff", "pools/rate:llm-tokens", "Set backoff", "Back off"],
  ["job-cost", "jobs/summary-initech", "This job costs"],
  ["submit-cost", "events/summarize", "Cost in", "Submit job"],
  ["quotas", "quotas", "openai"],
  ["quota", "quotas/openai", "Usage by tenant"],
  ["parent", "quotas/ai", "Spending by quota"],
  ["tenant", "quotas/ai/tenants/acme", "Spending by quota"],
  ["quota-pause", "quotas/openai", "Duration", "Pause"],
  ["quota-override", "quotas/openai", "Jobs at once", "Override"],
  ["quota-reset", "quotas/openai", "will start", "Reset"],
  ["failures", "jobs?quota=openai&result=failed", "Failures by error"],
  ["failures-dismiss", "quotas/openai", "will be dismissed", "Dismiss"],
  ["job-failed", "jobs/embed-globex", "OperationalError"],
  ["quota-limits", "quotas/openai?view=limits", "Time zone"],
  ["quota-new", "quotas?view=new", "Rate 1"],
  ["quota-pool", "pools/cap:openai", "Next job"],
  ["job-quota", "jobs/chat-acme", "Why it waits"],
  ["quota-month", "quotas/openai?range=month", "Peak usage"],
  ["overrides", "overrides", "Vendor incident"],
  ["override-new", "overrides", "Continue", "New override"],
  ["jobs", "jobs", "cap:sendgrid"],
  ["jobs-cost", "jobs?event=summarize", "initech"],
  ["job-waiting", "jobs/sync-acme", "Why it waits"],
  ["job-finished", "jobs/export-eu", "Succeeded"],
  ["events", "events", "Sync CRM"],
  ["submit", "events/crm-sync", "The job ", "Submit job"],
  ["event", "events/crm-sync", "Last results"],
  ["event-editor", "events/crm-sync/edit", "Max jobs"],
  ["workflow", "events/import/edit", "Step fetch"],
  ["cluster", "cluster", "worker-eu"],
  ["statistics", "system", "Job outcomes"],
  ["reset-all", "system", "keep their budgets", "Reset all windows"],
  ["settings", "system/settings", "Timeouts"],
  ["audit", "system/audit", "Save event"],
  ["keys", "system/keys", "billing"],
  ["key-new", "system/keys", "Restrictions", "New key"],
  ["empty", "pools?search=nothing", "No pools match"],
];

async function startWorkers(cluster) {
  for (const region of ["eu", "us"]) {
    await cluster.worker(`worker-${region}`, 'sleep 2; echo "$FERMATA_JOB: 1204 records written"', [
      "--max-jobs=16",
      `--group=${region}`,
    ]);
  }
}

async function seed(cluster) {
  for (const [id, title, jobs, limit] of EVENTS) {
    await cluster.event(id, limit, { title });
    await cluster.submit(id, jobs);
  }
  await cluster.submit("crm-sync", 1, { id: "sync-acme", params: { account: "acme", full: true } });
  await cluster.submit("export", 1, { id: "export-eu", params: { region: "eu" } });
  await cluster.submit("geocode", 1, {
    limits: [{ type: "job", amount: 4, rate: 250, window: 86400 }],
  });
  await cluster.api("PUT", "overrides/cap:stripe", {
    count: 20,
    note: "Vendor incident",
    expires_at: new Date(Date.now() + 7_200_000),
  });
  await cluster.api("PUT", "events/import", {
    title: "Nightly import",
    type: "workflow",
    nodes: [{ id: "fetch", limits: [{ type: "job", amount: 3 }] }, { id: "load" }],
  });
  await cluster.api("PUT", "events/warm-cache", {
    limits: [{ type: "rate", key: "cdn-purge", count: 5, per_seconds: 3600 }],
  });
  await cluster.submit("warm-cache", 9);
  await cluster.key("billing", "submitter", { events: ["charge"], read: "own", priority_max: 0 });
}

async function seedTenants(cluster) {
  const tokens = { key: "llm-tokens", count: 2e7, per_seconds: 3600, style: "sliding" };
  await cluster.api("PUT", "events/summarize", {
    title: "Summarize documents",
    limits: [
      { type: "rate", mode: "wait", ...tokens },
      { type: "queue", amount: 1000 },
    ],
  });
  const cost = { "rate:llm-tokens": 1_250_000 };
  await cluster.submit("summarize", 8, { tenant: "acme", cost });
  await cluster.submit("summarize", 1, { id: "summary-acme", tenant: "acme", cost });
  await cluster.api("GET", "jobs/summary-acme?wait=end");
  await cluster.api("POST", "windows/rate:llm-tokens/backoff", { for_s: 900 });
  await cluster.submit("summarize", 4, { tenant: "acme", cost });
  await cluster.submit("summarize", 2, { tenant: "globex", cost });
  await cluster.submit("summarize", 1, { id: "summary-initech", tenant: "initech", cost });
}

async function capturePages(browser, cluster, directory, pattern) {
  await cluster.start({ env: pastClock(MONTH_S) });
  const { page, errors } = await newPage(browser);
  await page.goto(cluster.nodes[0].url);
  await see(page, "API key");
  await captureLooks(page, directory, "login");
  const key = await cluster.key("oncall", "admin");
  await logIn(page, key);
  await see(page, "No active pools");
  await captureLooks(page, directory, "overview-empty");
  await visit(page, "quotas");
  await see(page, "No quotas yet");
  await captureLooks(page, directory, "quotas-empty");
  // The session would expire during the month that follows.
  await button(page, "Log out").press("Enter");
  await see(page, "API key");
  await seedHistory(cluster);
  await logIn(page, key);
  await see(page, "messages/min");
  await captureLooks(page, directory, "quotas-healthy");
  await visit(page, "quotas/openai?range=30d");
  await see(page, "Usage by tenant");
  await captureLooks(page, directory, "quota-healthy");
  await visit(page, "");
  await startWorkers(cluster);
  await seedIncident(cluster);
  await seed(cluster);
  await seedTenants(cluster);
  // Gives the live charts some history.
  for (let second = 0; second < 20; second++) {
    await cluster.submit("send-email", 2);
    await sleep(1000);
  }
  for (const [name, path, text, action] of PAGES) {
    if (!name.match(pattern)) continue;
    await visit(page, path);
    if (action) await button(page, action).first().press("Enter");
    await see(page, text);
    await captureLooks(page, directory, name);
    await page.keyboard.press("Escape");
  }
  assert.deepEqual(errors, []);
}

const [directory, pattern = ""] = process.argv.slice(2);
const cluster = new Cluster();
const browser = await launchBrowser();
try {
  await writeReadmeImage(browser);
  if (directory) await capturePages(browser, cluster, directory, pattern);
} finally {
  cluster.stop();
  await browser.close();
}
