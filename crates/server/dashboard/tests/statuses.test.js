// Pauses, workers and failures, where one fact could hide another.
import assert from "node:assert/strict";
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
  tile,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { define, permit } from "./harness/quotas.js";

const dialog = (page) => page.getByRole("dialog");

pageTest("a shorter pause leaves the author and note of a longer one", {}, async (page, open) => {
  await define("vendor", { max: 5 });
  const incident = await cluster.api("PUT", "pauses/vendor", { note: "incident 7" });
  await open("quotas/vendor", { key: await cluster.key("bob", "admin") });
  async function pause(note, duration) {
    await button(page, "Pause").click();
    await field(page, "Note").fill(note);
    await field(page, "Duration").selectOption({ label: duration });
    await button(dialog(page), "Pause").click();
  }
  await pause("deploy", "1h");
  await see(dialog(page), /nothing changed: an earlier pause lasts longer.*incident 7/);
  assert.deepEqual(await violations(page, "shorter pause"), []);
  await capture(page, "pause-shorter");
  await confirm(page, "Done");
  assert.deepEqual((await cluster.api("GET", "pauses")).items, [incident]);

  await pause("migration", "Until resumed");
  await see(dialog(page), /a resume also ends the earlier pause.*incident 7/);
});

pageTest("a pause hides no backoff, and Resume names the tenant left", {}, async (page, open) => {
  await define("crm", { max: 5 });
  await cluster.api("POST", "quotas/crm/backoff", { for_s: 3600 });
  await cluster.api("PUT", "pauses/crm", {});
  await open("quotas/crm");
  await hasTexts(page.locator(".quota-status .badge"), ["Paused", "Backing off"]);
  await capture(page, "pause-backoff");

  await cluster.api("PUT", "pauses/crm", { tenant: "acme" });
  await button(page.locator(".page-header"), "Resume").click();
  await button(dialog(page), "Resume").click();
  await see(dialog(page), "Its work has resumed, except for:");
  await see(dialog(page), /tenant "acme".* is paused/);
  await capture(page, "resume-tenant");
});

pageTest("a paused event counts its jobs under a capacity key", {}, async (page, open) => {
  await cluster.event("stock", { amount: 2, cap_key: "erp" });
  await cluster.api("PUT", "pauses/event:stock", {});
  await cluster.submit("stock", 5);
  await open("");
  await hasTexts(cells(row(page, "event:stock"), "Queued"), ["5"]);
  await link(page, "event:stock").click();
  await hasTexts(tile(page, "Queued"), ["5"]);
  await hasTexts(cells(card(page, "Running and waiting"), "State"), Array(5).fill("Queued"));
  assert.doesNotMatch(await page.locator("main").innerText(), /nothing is queued/);
  await capture(page, "paused-event-pool");
});

pageTest("a success leaves the earlier failures open", {}, async (page, open) => {
  await cluster.worker("picky", 'test "$FERMATA_JOB" = good', ["--max-jobs=8", "--event=sync"]);
  await cluster.api("PUT", "events/sync", { targets: ["picky"] });
  const ids = [...Array.from({ length: 20 }, (_, n) => `bad-${n}`), "good"];
  for (const id of ids) {
    await cluster.submit("sync", 1, { id });
    await cluster.api("GET", `jobs/${id}?wait=end`);
  }
  await open("events");
  await see(row(page, "sync"), "Succeeded");
  await hasTexts(cells(row(page, "sync"), "Status").locator(".badge"), ["Failing"]);
  await capture(page, "event-open-failures");
  await link(row(page, "sync"), "20 jobs failed in the last 24 hours").click();
  await see(page, "20 not rerun or dismissed");
  assert.match(page.url(), /event=sync/);
});

pageTest("a drained worker is draining, then has left, and is removed", {}, async (page, open) => {
  await cluster.worker("old", "sleep 600", ["--max-jobs=4", "--event=slow"]);
  await cluster.api("PUT", "events/slow", { targets: ["old"] });
  await cluster.submit("slow", 1, { id: "running" });
  // A drain requeues a job that the worker has not confirmed.
  await eventually(async () =>
    assert.equal((await cluster.api("GET", "jobs/running")).state, "active"),
  );
  await cluster.api("POST", "servers/old/drain");
  await cluster.submit("slow", 1, { id: "waiting" });
  await open("jobs/waiting");
  await see(page, "old is draining");
  await capture(page, "why-draining");

  await cluster.api("POST", "jobs/running/cancel");
  await visit(page, "cluster");
  await hasTexts(cells(row(page, "old"), "Status").locator(".badge"), ["Left"]);
  assert.equal(await button(row(page, "echo"), "Remove").count(), 0);
  await capture(page, "worker-left");
  await button(row(page, "old"), "Remove").click();
  assert.deepEqual(await violations(page, "remove worker"), []);
  await confirm(page, "Remove");
  await gone(row(page, "old"));
});

pageTest("a count of requests says that a job is one", {}, async (page, open) => {
  await define("api", { rates: [{ count: 100, per_seconds: 3600 }] });
  for (let n = 0; n < 4; n++) await permit("api");
  await open("pools?search=api");
  await hasTexts(cells(page, "Usage"), ["4 / 100 requests1 per job, permit or take"]);
  await capture(page, "unit-pools");
  await visit(page, "quotas");
  await see(row(page, "api"), "1 per job, permit or take");
  await visit(page, "quotas/api");
  await see(page, "1 per job, permit or take");
  await capture(page, "unit-quota");
});
