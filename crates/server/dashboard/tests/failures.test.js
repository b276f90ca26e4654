// Failures, grouped by their error.
import assert from "node:assert/strict";
import {
  button,
  card,
  cells,
  confirm,
  gone,
  link,
  row,
  see,
  tile,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { define, showsNoIds } from "./harness/quotas.js";

const DOWN = "OperationalError: database is down";
const INVALID = "ValueError: <u>bad</u> input";

const hasJobs = (query, count) =>
  eventually(async () =>
    assert.equal((await cluster.api("GET", `jobs?${query}`)).items.length, count),
  );

/** Fails `count` jobs of a new event, whose workers are the group of the same name. */
async function fail(quota, event, error, count) {
  await cluster.worker(`${event}-1`, `echo Traceback; echo '${error}'; exit 3`, [
    `--group=${event}`,
  ]);
  await cluster.api("PUT", `events/${event}`, { quota, targets: [event] });
  await cluster.submit(event, count, { tenant: "acme" });
  await hasJobs(`event=${event}&result=failed`, count);
}

pageTest("one group is rerun and the other dismissed", {}, async (page, open) => {
  await define("crm", { max: 5 });
  await define("erp", {});
  await fail("crm", "sync", DOWN, 6);
  await fail("crm", "parse", INVALID, 2);
  await fail("erp", "book", INVALID, 1);
  await cluster.api("POST", "servers/sync-1/drain");
  await cluster.worker("sync-2", "true", ["--group=sync"]);

  await open("quotas/crm");
  const groups = card(page, "Failures by error");
  await see(page.locator(".quota-status"), "Failing");
  await hasTexts(cells(groups, "Error"), [DOWN, INVALID]);
  await hasTexts(cells(groups, "Jobs"), ["6", "2"]);
  await link(row(page, INVALID), "Show").click();
  await hasTexts(page.locator(".clamped"), [INVALID, INVALID]);
  await link(page, "Show all errors").click();
  await button(row(page, DOWN), "Rerun").click();
  await button(page, "Rerun 6 jobs").click();
  await see(page, "6 jobs rerun.");
  await showsNoIds(page);
  await confirm(page, "Close");
  await hasTexts(cells(groups, "Error"), [INVALID]);
  await hasJobs("event=sync&result=succeeded", 6);
  await hasJobs("event=parse", 2);
  await link(groups, INVALID).click();
  await see(page.locator(".notice"), INVALID);
  await showsNoIds(page);

  await visit(page, "quotas/crm");
  await button(groups, "Dismiss").click();
  await see(page, "2 jobs will be dismissed.");
  await hasJobs("dismissed=true", 0);
  await button(page, "Dismiss 2 jobs").click();
  await see(page, "2 jobs dismissed.");
  await confirm(page, "Close");
  await gone(groups);
  await see(page.locator(".quota-status"), /^OK$/);
  await visit(page, "");
  await tile(page, "Failed").getByRole("link").click();
  await hasTexts(cells(page, "Quota"), ["erp"]);
  await visit(page, "system/audit");
  await see(page, "Dismiss jobs");
  await showsNoIds(page);
});

pageTest("a viewer can only show a group", {}, async (page, open) => {
  await define("watched", {});
  await fail("watched", "watch", DOWN, 1);
  await open("quotas/watched", { key: await cluster.key("wall", "viewer") });
  await hasTexts(cells(card(page, "Failures by error"), "Actions"), ["Show"]);
});
