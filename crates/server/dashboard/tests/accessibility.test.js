// axe-core's default rules on every page and dialog, in both themes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { violations } from "./harness/axe.js";
import { button, confirm, field, gone, logIn, see, visit } from "./harness/browser.js";
import { cluster, hourly, pageTest } from "./harness/fixture.js";
import { budget, define, permit, tokens } from "./harness/quotas.js";

// A route, a text that shows that it has loaded, and the buttons that open its dialogs.
const PAGES = {
  quotas: [
    ["quotas", "This month"],
    ["quotas?name=none", "No quotas match"],
    ["quotas?view=new", "Rate 1", "Add plan"],
    ["quotas/org", "Peak usage", "Credit", "Pause", "Override", "Reset", "Assign tenant"],
    ["quotas/gpt", "Peak usage", "Resume", "Clear overrides", "Cancel jobs", "Dismiss"],
    ["quotas/org?view=limits", "Plan gold", "Delete"],
    ["quotas/gpt/tenants/acme", "Spending by quota", "Assign plan"],
  ],
  "pools and jobs": [
    ["overview", "Limits that hold up work", "Resume"],
    ["pools", "event:sync"],
    ["pools/event:sync", "Backlog by tenant", "Reset", "Override", "Back off", "Clear backoff"],
    ["pools/event:sync?range=1h", "Peak usage"],
    ["overrides", "instead of", "Clear override", "New override"],
    ["jobs?state=queued&quota=gpt", /^held$/, "Cancel all"],
    ["jobs?result=failed", "Failures by error", "Rerun all", "Rerun"],
    ["jobs/held", "Why it waits", "Promote", "Cancel job"],
    ["jobs/broken", "Meta log", "Rerun"],
  ],
  administration: [
    ["events", /^sync$/, "New event"],
    ["events/sync", "Running and waiting", "Pause", "Resume", "Submit job"],
    ["events/sync/edit", "Job limit"],
    ["cluster", /^echo$/, "Make leader", "Limit events", "Drain"],
    ["system", "Submitted", "Reset statistics", "Reset all windows"],
    ["system/settings", /^Save$/, "Change budget", "Change retention"],
    ["system/audit", "Save quota"],
    ["system/keys", /^wall$/, "New key", "Revoke"],
    ["nowhere", "Page not found"],
  ],
};

test("the cluster has work in every severity", async () => {
  await define("org", {
    rates: [budget(100)],
    per_tenant: { rates: [budget(95)] },
    plans: { gold: { max: 2 } },
  });
  await define("gpt", { parents: ["org"], rates: [tokens(1000)] });
  await define("idle", {});
  await cluster.worker("failing", "echo refused; exit 1");
  await cluster.api("PUT", "events/ask", { quota: "gpt", targets: ["failing"] });
  await cluster.submit("ask", 1, { id: "broken" });
  await cluster.api("GET", "jobs/broken?wait=end");
  await cluster.api("POST", "quotas/gpt/charge", { tenant: "acme", cost: { microusd: 95e6 } });
  await cluster.api("POST", "quotas/gpt/overrides", { rates: [tokens(500)] });
  await cluster.api("POST", "quotas/gpt/backoff", { for_s: 3600 });
  await permit("gpt", { id: "held", tenant: "acme" });
  await cluster.event("sync", hourly(1), { targets: ["echo"] });
  await cluster.submit("sync", 3, { tenant: "acme" });
  await cluster.api("POST", "windows/event:sync/backoff", { for_s: 3600 });
  await cluster.api("PUT", "pauses/event:sync", { note: "incident 7" });
  await cluster.key("wall", "viewer");
});

for (const [group, pages] of Object.entries(PAGES)) {
  pageTest(`axe finds nothing in ${group}`, {}, async (page, open) => {
    const found = [];
    await open("");
    for (const [path, text, ...actions] of pages) {
      await visit(page, path);
      await see(page, text);
      found.push(...(await violations(page, path)));
      for (const action of actions) {
        await button(page, action).first().click();
        await page.getByRole("dialog").waitFor();
        found.push(...(await violations(page, `${path}, ${action}`)));
        await page.keyboard.press("Escape");
        await gone(page.getByRole("dialog"));
      }
    }
    assert.deepEqual(found, []);
  });
}

pageTest("axe finds nothing in the login, errors and results", {}, async (page, open) => {
  async function check(text) {
    await see(page, text);
    assert.deepEqual(await violations(page, text), []);
  }
  await open("system/keys", { key: null });
  await check("Stay logged in");
  await logIn(page, cluster.adminKey);
  await button(page, "New key").click();
  await field(page, "ID").fill("new");
  await button(page, "Create").click();
  await check("Copy the key now");
  await confirm(page, "Done");
  await visit(page, "pools/event:sync");
  await button(page, "Override").click();
  await field(page, "Window").selectOption("Another length");
  await field(page, "Length").fill("soon");
  await button(page, "Set override").click();
  await check("not a length");
  await visit(page, "quotas/org?view=limits");
  for (const [typed, text] of [
    ["many", "not an amount"],
    ["5", "Warning:"],
  ]) {
    await field(page, "Count").first().fill(typed);
    await button(page, "Save").click();
    await check(text);
  }
});
