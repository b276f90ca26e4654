// An event as a named job: its form, results, pause, workers and waiting jobs.
import assert from "node:assert/strict";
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
  tile,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { define } from "./harness/quotas.js";

const HELD = { executor: "caller", confirm: true, lease_s: 600 };

const hasState = (job, state) =>
  eventually(async () => assert.equal((await cluster.api("GET", `jobs/${job}`)).state, state));

/** Returns the body of the request. */
async function save(page) {
  const saved = page.waitForResponse((response) => response.request().method() === "PUT");
  await button(page, "Save").click();
  const response = await saved;
  assert(response.ok(), await response.text());
  await page.locator("button.primary[aria-disabled=true]").waitFor({ state: "detached" });
  return response.request().postDataJSON();
}

pageTest("the form sets targets and max, and shows warnings", {}, async (page, open) => {
  await define("vendor", {});
  await cluster.event(
    "stock",
    { amount: 1 },
    { quota: "vendor", targets: ["eu"], params: { n: 1 } },
  );
  await cluster.api("PUT", "pauses/event:stock", {});
  await open("events/stock/edit");
  await field(page, "Targets").press("End");
  await field(page, "Targets").pressSequentially(", echo,");
  await field(page, "Max running jobs").fill("2");
  await save(page);
  await see(page.getByRole("alert"), /Warning:.*max/);
  await capture(page, "event-form");
  const { targets, max, params } = await cluster.api("GET", "events/stock");
  assert.deepEqual([targets, max, params], [["eu", "echo"], 2, { n: 1 }]);

  await field(page, "Targets").fill("");
  await field(page, "Max running jobs").fill("");
  const body = await save(page);
  assert.deepEqual(body.targets, []);
  assert.deepEqual(
    ["max", "warnings", "pause", "running"].filter((name) => name in body),
    [],
  );
  await link(page, "Status and results").click();
  await see(page, "is paused by bootstrap");
  await visit(page, "events");
  await hasTexts(cells(row(page, "stock"), "Limits"), ["Quota vendor"]);
});

pageTest("an event shows its last results and its last success", {}, async (page, open) => {
  await cluster.event("nightly", {}, { max: 3, targets: ["echo"] });
  await cluster.submit("nightly", 1, { id: "monday" });
  await hasState("monday", "complete");
  await cluster.submit("nightly", 1, { id: "tuesday", ...HELD });
  await open("events");
  await hasTexts(cells(row(page, "nightly"), "Running"), ["1 / 3"]);
  await see(cells(row(page, "nightly"), "Last result"), "Succeeded");
  await cluster.api("POST", "jobs/tuesday/completed", { attempt: 1, code: 7 });
  await see(cells(row(page, "nightly"), "Last result"), "Failed (code 7)");
  await capture(page, "events");
  await link(page, "nightly").click();
  await hasTexts(cells(card(page, "Last results"), "Job"), ["tuesday", "monday"]);
  await hasTexts(tile(page, "Last result"), ["Failed (code 7)"]);
  await see(page.locator(".tile", { hasText: "Last success" }), "monday");
  await capture(page, "event-results");
});

pageTest("a paused event shows its note, and holds its jobs", {}, async (page, open) => {
  const note = "<u>incident 7</u>";
  await define("bank", {});
  await cluster.api("PUT", "events/invoices", { quota: "bank" });
  await open("events/invoices");
  await button(page, "Pause").click();
  await field(page, "Note").fill(note);
  await confirm(page, "Pause");
  await see(page, `until it is resumed (note: "${note}")`);
  await cluster.submit("invoices", 1, { id: "held" });
  await visit(page, "jobs/held");
  await see(page.locator(".gate", { hasText: "Event invoices" }), note);
  await capture(page, "event-gate");
  await visit(page, "overrides");
  await see(row(page, "invoices"), note);

  await cluster.api("PUT", "pauses/cap:bank", { note: "audit" });
  await visit(page, "events");
  await see(cells(row(page, "invoices"), "Status"), note);
  await button(row(page, "invoices"), "Resume").click();
  await button(page.getByRole("dialog"), "Resume").click();
  await see(page.getByRole("dialog"), /bank.*audit/);
  await link(page.getByRole("dialog"), "Open bank").click();
  await button(page.locator(".page-header"), "Resume").click();
  await confirm(page, "Resume");
  await hasState("held", "complete");
  await visit(page, "system/audit");
  await hasTexts(cells(page, "Action").first(), ["Resume"]);
});

pageTest("a pool's pause outlasts a cleared backoff", {}, async (page, open) => {
  await cluster.event("export", { amount: 5, cap_key: "warehouse" });
  await cluster.api("POST", "windows/cap:warehouse/backoff", { for_s: 600 });
  await open("pools/cap:warehouse");
  await button(page, "Pause").click();
  await field(page, "Note").fill("stocktaking");
  await field(page, "Duration").selectOption("1h");
  await confirm(page, "Pause");
  await button(page, "Clear backoff").click();
  await confirm(page, "Clear backoff");
  await gone(button(page, "Clear backoff"));
  await see(page, /stocktaking.*ends in (59m|1h)/);
  await button(page, "Resume").click();
  await confirm(page, "Resume");
  await gone(page.getByText(/^Paused$/));
});

pageTest("a waiting job is promoted, and a replaced one links on", {}, async (page, open) => {
  await cluster.event("deploy", {}, { max: 1 });
  await cluster.submit("deploy", 1, { id: "running", ...HELD });
  await cluster.submit("deploy", 1, { id: "first" });
  for (const id of ["old", "new"])
    await cluster.submit("deploy", 1, { id, dedup_key: "prod", replace: true });
  await open("jobs/old");
  await see(page, "This job was replaced by");
  await hasTexts(button(page, "Promote"), []);
  await link(page.locator(".notice.info"), "new").click();
  await see(card(page, "Why it waits"), "waits behind 1 job");
  await see(page.locator(".gate", { hasText: "Event deploy" }), "1 running, 1 allowed");
  await button(page, "Promote").click();
  await confirm(page, "Promote");
  await see(card(page, "Why it waits"), "is first in the queue");
  await visit(page, "system/audit");
  await see(row(page, "Promote job"), /^new$/);
  await see(row(page, "Replace job"), /^old$/);
});

pageTest("enabling a worker keeps its event filter", {}, async (page, open) => {
  const events = ["invoices", "stock"];
  await cluster.api("PUT", "servers/narrow", { events, enabled: false });
  await open("cluster");
  await hasTexts(cells(row(page, "narrow"), "Only events"), ["invoices, stock"]);
  await button(row(page, "narrow"), "Enable").click();
  await confirm(page, "Enable");
  assert.deepEqual((await cluster.api("GET", "servers/narrow")).events, events);
});

pageTest("the form edits a schedule, and the pages show its runs", {}, async (page, open) => {
  await cluster.api("PUT", "events/nightly", { notify: "alert" });
  await open("events/nightly/edit");
  await field(page, "Schedule").fill("0 2 * * *; 0,30 3 * * sun");
  await field(page, "Time zone").fill("Asia/Tokyo");
  await field(page, "Notify").fill("");
  await save(page);
  const stored = await cluster.api("GET", "events/nightly");
  assert.deepEqual(stored.schedule, ["0 2 * * *", "0,30 3 * * sun"]);
  assert.equal(stored.notify, undefined);
  await visit(page, "events/nightly");
  await see(page, /0[23]:00 Asia\/Tokyo/);

  // A skipped run takes two real minutes, so the response gets one.
  const skipped = {
    kind: "skipped",
    job: "j",
    scheduled_at: "2027-01-04T17:00:00.000Z",
    message: "job j was unfinished",
  };
  await page.route(/\/v1\/events.*status=true/, async (route) => {
    const json = await (await route.fetch()).json();
    for (const { schedule_status: status } of json.items ?? [json]) {
      if (status) Object.assign(status, { skipped: 2, not_run: [skipped] });
    }
    await route.fulfill({ json });
  });
  await see(card(page, "Runs that did not happen"), "job j was unfinished");
  await capture(page, "event-schedule");
  await open("events", { key: null });
  await see(row(page, "nightly"), "2 skipped");
  await capture(page, "events-schedule");
  await page.unrouteAll({ behavior: "ignoreErrors" });

  await open("events/nightly/edit", { key: null });
  await field(page, "Schedule").fill("");
  await save(page);
  assert.equal((await cluster.api("GET", "events/nightly")).schedule, undefined);
});
