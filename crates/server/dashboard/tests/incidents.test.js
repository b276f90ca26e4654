// Three incidents, each resolved from the home page by following links.
import assert from "node:assert/strict";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  download,
  field,
  gone,
  link,
  row,
  see,
  stateTab,
  tile,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";
import { monthly } from "./harness/quotas.js";

const QUEUE = { type: "queue", amount: 5000 };

const hasJobs = (query, count) =>
  eventually(async () =>
    assert.equal((await cluster.api("GET", `jobs?${query}`)).items.length, count),
  );

const firstPool = (page) => cells(page, "Pool or key").first().getByRole("link").first();

async function runBulk(page, action, result) {
  await button(page, action).click();
  await see(page.getByRole("dialog"), result);
}

pageTest("failed jobs are found and rerun once", {}, async (page, open) => {
  await cluster.event("audit", hourly(50));
  await cluster.submit("audit");
  await cluster.worker("broken", "echo database is down; exit 3", ["--max-jobs=8", "--group=db"]);
  await cluster.event("invoice", {}, { targets: ["db"] });
  await cluster.submit("invoice", 1, { id: "first", tenant: "globex", dedup_key: "order-1001" });
  await cluster.submit("invoice", 11, { tenant: "acme" });
  await hasJobs("result=failed", 12);
  await cluster.api("POST", "servers/broken/drain");
  await cluster.worker("repaired", "true", ["--max-jobs=8", "--group=db"]);

  await open("pools");
  await hasTexts(firstPool(page), ["event:invoice"]);
  await see(row(page, "event:invoice"), "Failing");
  await see(page, "12 jobs failed in the last 24 hours");
  await capture(page, "1-failed-home");
  await link(page, "12 jobs failed in the last 24 hours").click();
  await hasTexts(cells(page, "State"), Array(12).fill("Failed (code 3)"));
  await capture(page, "1-failed-list");
  await field(page, "Tenant").fill("globex");
  await hasTexts(cells(page, "Job"), ["first"]);
  await link(page, "first").click();
  await see(card(page, "Output"), "database is down");
  await see(card(page, "Submission"), "order-1001");
  await button(page, "Rerun").click();
  await confirm(page, "Rerun");
  await see(page, "Succeeded");
  await link(page.locator(".notice", { hasText: "is a rerun of" }), "first").click();
  await see(page, "was rerun as");
  await hasTexts(page.locator("main button"), []);
  await capture(page, "1-failed-job");

  await visit(page, "");
  await link(tile(page, "Failed"), "11").click();
  await button(page, "Rerun all").click();
  await see(page, "11 jobs will be rerun");
  await hasJobs("event=invoice", 13);
  await capture(page, "1-failed-preview");
  await runBulk(page, "Rerun 11 jobs", "11 jobs rerun.");
  await capture(page, "1-failed-done");
  await confirm(page, "Close");
  await see(page, "No jobs match");
  await hasJobs("event=invoice&result=succeeded", 12);
  await gone(button(page, "Rerun all"));
  await visit(page, "pools/event:invoice?range=1h");
  await hasTexts(cells(card(page, "Usage by tenant"), "Failures"), ["11", "1"]);
  await visit(page, "system/audit");
  await row(page, "Rerun jobs").first().waitFor();
});

pageTest(
  "a growing queue is explained, and one tenant's jobs are cancelled",
  {},
  async (page, open) => {
    const tokens = { type: "rate", key: "llm", count: 30000, per_seconds: 3600, style: "sliding" };
    for (const id of ["summarize", "translate"]) {
      await cluster.api("PUT", `events/${id}`, {
        limits: [
          { type: "job", amount: 20, cap_key: "vendor" },
          { ...tokens, mode: "wait" },
          QUEUE,
        ],
      });
    }
    await cluster.event("calm", { ...hourly(50), cap_key: "calm" });
    await cluster.submit("calm");
    const cost = { "rate:llm": 3000 };
    await cluster.submit("summarize", 1, { cost: { "rate:llm": 29700 } });
    const jobs = [...Array(80).keys()].map((n) => ({ event: "translate", tenant: `t${n}`, cost }));
    await cluster.api("POST", "jobs", { jobs });
    for (const count of [200, 200, 200, 199]) {
      await cluster.submit("summarize", count, { tenant: "zeta", cost });
    }
    await cluster.submit("summarize", 1, { id: "last", tenant: "zeta", cost });

    await open("");
    await see(row(page, "cap:vendor"), /^Waiting$/);
    await link(page, "Pools").click();
    await see(row(page, "rate:llm"), "29,700 / 30,000");
    await see(row(page, "rate:llm"), /^Waiting$/);
    const pool = row(page, "cap:vendor");
    await hasTexts(cells(pool, "Event").getByRole("link"), ["summarize", "translate"]);
    await hasTexts(cells(pool, "Usage"), ["29,700 / 30,000"]);
    await see(cells(pool, "Drains in"), /^3d/);
    const order = await cells(page, "Pool or key").allTextContents();
    assert(order.indexOf("cap:vendor") < order.indexOf("cap:calm"), order.join());
    await capture(page, "2-queue-home");
    await link(page, "cap:vendor").click();
    const tenants = card(page, "Backlog by tenant");
    await see(tenants, "Largest 50 of 81");
    await hasTexts(cells(tenants, "Tenant").first(), ["zeta"]);
    await see(page.locator(".tile", { hasText: "Time to drain" }), /^3d/);
    await see(page.locator(".tile", { hasText: "Usage of rate:llm" }), "29,700 / 30,000");
    await capture(page, "2-queue-pool");
    await visit(page, "jobs/last");
    await see(card(page, "Why it waits"), /Estimated start: in 3d/);
    await capture(page, "2-queue-why");
    await page.goBack();

    await button(page, "Override").click();
    await field(page, "Rate").fill("100000");
    await see(page.getByRole("dialog"), "has no rate");
    await capture(page, "2-queue-override");
    await confirm(page, "Set override");
    await see(page.locator("main"), "has no rate");
    await button(row(page, "zeta").first(), "Cancel jobs").click();
    await see(page, "800 jobs will be cancelled");
    await capture(page, "2-queue-cancel");
    await runBulk(page, "Cancel 800 jobs", "800 jobs cancelled.");
    await confirm(page, "Close");
    await see(tenants, "Largest 50 of 80");

    await cluster.api("PUT", "overrides/cap:vendor", { amount: 0 });
    await see(page, "Not draining");
  },
);

pageTest("overrides and backoffs are listed and cleared", {}, async (page, open) => {
  await cluster.api("PUT", "quotas/crm", { max: 5 });
  await cluster.api("PUT", "overrides/cap:crm", { amount: 2, note: "<u>ticket 7</u>" });
  await cluster.api("PUT", "overrides/cap:crn", { amount: 2 });
  await cluster.api("POST", "windows/rate:mail/backoff", { for_s: 600 });
  await open("quotas/crm");
  await see(page.locator(".tile", { hasText: "Running" }), "0 / 2");
  await see(page, "2 at once instead of 5");
  await link(page, "Overrides").click();
  await see(row(page, "crm"), "<u>ticket 7</u>");
  await see(row(page, "cap:crn"), "did you mean cap:crm?");
  await see(row(page, "rate:mail"), "bootstrap");
  await capture(page, "2-queue-overrides");
  for (const [id, action] of [
    ["cap:crn", "Clear override"],
    ["rate:mail", "Clear backoff"],
  ]) {
    await button(row(page, id), action).click();
    await confirm(page, action);
    await gone(row(page, id));
  }
});

pageTest("a quota shows its peak, who used it, and when it runs out", {}, async (page, open) => {
  await cluster.api("PUT", "quotas/openai", {
    rates: [{ unit: "tokens", count: 10000, per_seconds: 3600 }, monthly(9300)],
  });
  for (const [tenant, tokens] of [
    ["acme", 2000],
    ["zeta", 6000],
    ["=1+1,x", 1000],
    [undefined, 200],
  ]) {
    await cluster.api("POST", "quotas/openai/charge", { tenant, cost: { tokens } });
  }
  await open("");
  await link(page, "openai").first().click();
  await see(page.locator(".quota-status"), "runs out in");
  const [peaks, tenants] = [card(page, "Peak usage"), card(page, "Usage by tenant")];
  for (const [range, step] of [
    ["1 hour", "minute"],
    ["30 days", "day"],
    ["24 hours", "minute"],
  ]) {
    await link(page, range).click();
    await card(page, `Starts per ${step}`).locator("canvas").waitFor();
    await see(row(page, "Tokens per hour"), "9,200 / 10,000 tokens");
    await see(row(page, "Tokens per hour"), "92%");
  }
  await hasTexts(tenants.locator("li"), [
    "zeta 6,000 (65%)",
    "acme 2,000 (21%)",
    "=1+1,x 1,000 (10%)",
    "Other, or no tenant 200 (2%)",
  ]);
  await capture(page, "3-usage-quota");

  assert.match((await download(page, tenants))[3], /^"'=1\+1,x",tenant,1,/);
  const [header, ...points] = (await download(page, peaks)).map((line) => line.split(","));
  const column = header.indexOf("units:tokens");
  assert.equal(
    points.reduce((sum, point) => sum + Number(point[column]), 0),
    9200,
  );

  await visit(page, "pools/cap:openai");
  await card(page, "Usage against the limit").locator("canvas").waitFor();
  await link(page, "30 days").click();
  await see(page, "runs out in");
  await capture(page, "3-usage-pool");
});

pageTest("a bulk retry follows the filters, and takes several steps", {}, async (page, open) => {
  await cluster.api("PUT", "events/late", {
    limits: [{ type: "job", amount: 5 }, QUEUE],
    queue_timeout_s: 1,
  });
  await cluster.api("PUT", "overrides/event:late", { amount: 0 });
  // Permits cannot be retried, so they fill the first step without a large write.
  for (let batch = 0; batch < 5; batch++) await cluster.submit("late", 200, { executor: "caller" });
  await cluster.submit("late", 5, { tenant: "acme" });
  await hasJobs("event=late&state=queued", 0);
  await open("jobs?event=late&result=failed");
  await field(page, "Time").selectOption("Custom range");
  await field(page, "Until").fill("2001-01-01T00:00");
  await see(page, "The range is empty");
  await field(page, "Since").fill("2000-01-01T00:00");
  await see(page, "No jobs match");
  await capture(page, "1-failed-range");
  await field(page, "Time").selectOption("Last hour");
  await button(page, "More filters").click();
  await field(page, "Reason").selectOption("Server lost");
  await see(page, "No jobs match");
  await field(page, "Reason").selectOption("");
  // The route cannot filter by state, so it would retry more than the list shows.
  await stateTab(page, "Complete").click();
  await gone(button(page, "Rerun all"));
  await stateTab(page, "Failed").click();
  await button(page, "Rerun all").click();
  await runBulk(page, "Rerun 5 jobs", "5 jobs rerun.");
  await see(page, "Cannot be rerun: 1,000");
  await cluster.api("DELETE", "overrides/event:late");
});

pageTest("a rerun that failed too is rerun only on request", {}, async (page, open) => {
  await cluster.worker("faulty", "exit 3");
  await cluster.event("stubborn", {}, { targets: ["faulty"] });
  await cluster.submit("stubborn", 1, { id: "once" });
  await hasJobs("event=stubborn&result=failed", 1);
  await cluster.api("POST", "jobs/once/retry");
  await hasJobs("event=stubborn&result=failed", 2);
  await open("jobs?event=stubborn&result=failed");
  await button(page, "Rerun all").click();
  await see(page, "0 jobs will be rerun");
  await field(page, "Include reruns that failed too").check();
  await runBulk(page, "Rerun 1 job", "1 job rerun.");
});

// This kills a node, so it runs last.
pageTest("a degraded cluster is shown on the home page", {}, async (page, open) => {
  const { leader, follower } = await cluster.roles();
  await open("", { url: cluster.nodes.find((node) => node !== leader && node !== follower).url });
  await gone(page.getByText("The cluster is degraded"));
  await cluster.kill(follower);
  await see(page.locator(".banner"), `Node ${follower.id} is unreachable`);
  await capture(page, "2-queue-degraded");
  await link(page, "Show the nodes").click();
  await see(row(page, `Node ${follower.id}`), "Unreachable");
});
