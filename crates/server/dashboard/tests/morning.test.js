// The morning after a night's work: what ran, what failed, and what waits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { violations } from "./harness/axe.js";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  field,
  gone,
  link,
  row,
  see,
  stateTab,
  tile,
  visit,
} from "./harness/browser.js";
import { pastClock, setClock } from "./harness/clock.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, nodeEnv, pageTest } from "./harness/fixture.js";
import { define } from "./harness/quotas.js";

const NIGHT_S = 9 * 3600;
Object.assign(nodeEnv, pastClock(NIGHT_S));

async function check(page, name) {
  await capture(page, `morning-${name}`);
  assert.deepEqual(await violations(page, name), []);
}

async function run(event, fields) {
  const { id } = await cluster.api("POST", "jobs", { event, ...fields });
  await cluster.api("GET", `jobs/${id}?wait=end`);
}

test("the night's jobs run, nine hours ago", async () => {
  const script = 'sleep "$(cat)"; echo "$FERMATA_EVENT: 3 rows"; test "$FERMATA_EVENT" != invoices';
  await cluster.worker("night", script);
  await define("vendor", { max: 2 });
  await cluster.api("PUT", "categories/crm", {
    limits: [
      { type: "time", duration: 600 },
      { type: "retry", amount: 2, duration: 10 },
    ],
  });
  const limits = [{ type: "time", duration: 60 }];
  const events = {
    emiaprh3uqd: { title: "Sync stock" },
    invoices: {},
    report: {},
    export: { quota: "vendor", targets: ["eu"], category: "crm", limits },
  };
  for (const [id, fields] of Object.entries(events))
    await cluster.api("PUT", `events/${id}`, { targets: ["night"], params: 0, ...fields });
  await cluster.api("PUT", "events/nightly", {
    type: "workflow",
    run: "cluster",
    schedule: "0 0 29 2 *",
    nodes: [
      { id: "stock", event: "emiaprh3uqd" },
      { id: "invoices", event: "invoices" },
      { id: "report", event: "report", after: ["stock", "invoices"] },
    ],
  });
  // These get generated IDs, because a job with a chosen one is kept for 20 hours.
  for (const params of [0.2, 0.6, 0.4]) await run("emiaprh3uqd", { params });
  await run("nightly", { id: "last-night" });
  await cluster.api("PUT", "pauses/cap:vendor", { note: "audit" });
  const jobs = Array.from({ length: 37 }, (_, n) => ({ event: "export", id: `export-${n}` }));
  await cluster.api("POST", "jobs", { jobs });
  setClock(0);
  await eventually(async () => {
    cluster.cli("cluster", "set-time");
    const { problems = [] } = await cluster.api("GET", "cluster");
    assert.deepEqual(problems, []);
  });
});

pageTest("the first page says what ran, what is next and what waits", {}, async (page, open) => {
  await open("");
  const event = (id) =>
    card(page, "Events").locator("tr", { has: page.getByText(id, { exact: true }) });
  await see(cells(event("nightly"), "Last result"), "Failed (code 1)");
  await see(cells(event("nightly"), "Last result"), /Ended 9h/);
  await see(cells(event("nightly"), "Status"), "invoices");
  await see(cells(event("nightly"), "Next run"), "-02-29 00:00 UTC");
  await see(event("emiaprh3uqd"), "Sync stock");
  await hasTexts(event("export").locator(".badge"), ["Paused", "No worker"]);
  await hasTexts(cells(event("export"), "Queued"), ["37"]);
  const quota = row(page, "vendor");
  await hasTexts(quota.locator(".badge"), ["Paused", "No worker"]);
  await hasTexts(quota.getByRole("button"), ["Resume"]);
  await check(page, "overview");
  await visit(page, "events");
  await see(page, "Category crm");
  await check(page, "events");
});

pageTest(
  "an event opens with its status, and its editor is one click on",
  {},
  async (page, open) => {
    await open("events/emiaprh3uqd");
    await hasTexts(page.locator("h1"), ["Sync stock"]);
    await page.locator(".strip a[href]").nth(3).waitFor();
    await check(page, "event");
    await page.locator(".strip a").first().click();
    await see(card(page, "Output"), "emiaprh3uqd: 3 rows");

    await visit(page, "events/export");
    await hasTexts(tile(page, "Queued"), ["37"]);
    await see(card(page, "Running and waiting"), "export-0");
    await check(page, "backlog");
    await link(page, "Edit").click();
    await hasTexts(cells(card(page, "Limits from category crm"), "Effect"), [
      "Replaced by the event's own",
      "Applies",
    ]);
    await check(page, "editor");
  },
);

pageTest("the failed step and its output are two clicks away", {}, async (page, open) => {
  await open("");
  await row(page, "nightly").getByRole("link", { name: "Ended" }).click();
  await see(row(page, "Failed"), "invoices: 3 rows");
  await check(page, "run");
  await link(cells(page, "Step"), "stock").click();
  await see(card(page, "Output"), "emiaprh3uqd: 3 rows");

  await visit(page, "jobs");
  await button(page, "More filters").waitFor();
  assert.equal(await page.locator(".filters :is(input, select)").count(), 3);
  await stateTab(page, "Failed").click();
  await hasTexts(cells(page, "Event").getByRole("link"), ["invoices", "nightly"]);
  await check(page, "failed");
  await link(page, "last-night").click();
  await button(page, "Rerun").click();
  await confirm(page, "Rerun");
  await see(card(page, "Steps"), "In an earlier run");
});

pageTest("a backlog is cancelled except for the ticked jobs", {}, async (page, open) => {
  await open("jobs?event=export&state=queued");
  await field(page, "Select export-3").check();
  await button(page, "Cancel 1 selected").click();
  await confirm(page, "Cancel 1 job");
  await gone(link(page, "export-3"));
  await field(page, "Select export-7").check();
  await button(page, "More filters").click();
  await check(page, "ticked");
  await button(page, "Cancel all except selected").click();
  await button(page, "Cancel 35 jobs").click();
  await see(page, "35 jobs cancelled.");
  await hasTexts(cells(page, "Job"), ["export-7"]);
  await visit(page, "events/export");
  await see(page, "Results appear when its jobs end.");
  await button(page, "Resume").click();
  await button(page.getByRole("dialog"), "Resume").click();
  await hasTexts(card(page, "Status").locator(".badge"), ["No worker"]);
});

pageTest("a result whose job is gone is no link", {}, async (page, open) => {
  await cluster.api("PUT", "settings/retention", { failed_retention_s: 0 });
  await cluster.api("PUT", "events/other", {});
  await open("events/emiaprh3uqd");
  await hasTexts(cells(card(page, "Last results"), "Job"), Array(4).fill("No longer kept"));
  assert.equal(await page.locator('main a[href^="#/jobs/"]').count(), 0);
  await check(page, "expired");
});

pageTest(
  "a page whose node has died links to the others",
  { failures: /./ },
  async (page, open) => {
    const { follower } = await cluster.roles();
    await open("events/nightly", { url: follower.url });
    await see(page, "Order of steps");
    await cluster.kill(follower);
    await see(page, "Data is stale.");
    await capture(page, "morning-stale");
    const [other] = cluster.nodes;
    await link(page, `node ${other.id}`).click();
    await see(page, "● Live");
    assert.equal(page.url(), `${other.url}/#/events/nightly`);
  },
);
