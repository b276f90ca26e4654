// Pause, Override and Reset, as an operator uses them in an incident.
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
  stateTab,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";
import { charge, define, monthly, permit, showsNoIds, tokens } from "./harness/quotas.js";

const LLM = { max: 20, rates: [{ count: 500, per_seconds: 60 }, tokens(90_000, 60), monthly(5e7)] };

const header = (page) => page.locator(".page-header").first();
const rates = async (name, figure) =>
  (await cluster.api("GET", `quotas/${name}`)).usage.rates.map((rate) => rate[figure]);
const hasState = (job, state) =>
  eventually(async () => assert.equal((await cluster.api("GET", `jobs/${job}`)).state, state));

pageTest(
  "halving the token rate leaves the other limits alone",
  { failures: /status of 400/ },
  async (page, open) => {
    await define("openai", LLM);
    await open("quotas", { key: await cluster.key("oncall", "admin") });
    await link(page, "openai").click();
    await button(page, "Override").click();
    const dialog = page.getByRole("dialog");
    await hasTexts(dialog.locator(".count small"), [
      "Now 20",
      "Now 500",
      "Now 90,000",
      "Now 50,000,000",
    ]);
    for (const [typed, problem] of [
      ["", "at least one limit"],
      ["45m", "m means minutes"],
      ["5000B", "invalid value"],
    ]) {
      await field(dialog, "Tokens per minute").fill(typed);
      await button(dialog, "Set override").click();
      await see(dialog, problem);
    }
    await field(dialog, "Tokens per minute").fill("45k");
    await field(dialog, "Expires").selectOption("In 1 hour");
    await field(dialog, "Note").fill("<u>ticket 7</u>");
    await showsNoIds(page);
    await capture(page, "quota-override");
    await confirm(page, "Set override");
    const halved = "45,000 tokens per minute instead of 90,000, set by oncall";
    await see(card(page, "Overrides"), halved);
    await see(card(page, "Overrides"), /ends in 5\dm.* · <u>ticket 7<\/u>/);
    assert.deepEqual(await rates("openai", "limit"), [500, 45_000, 5e7]);

    await visit(page, "overrides");
    await see(row(page, "openai"), halved);
    await button(row(page, "openai"), "Edit").click();
    await see(dialog, "Now 45,000");
    assert.equal(await field(dialog, "Tokens per minute").inputValue(), "45000");
    await field(dialog, "Jobs at once").fill("0");
    await confirm(page, "Set override");
    await visit(page, "quotas/openai");
    await see(card(page, "Overrides"), "0 at once instead of 20");
    await see(card(page, "Overrides"), /0 at once instead of 20, set by oncall, ends in 5\dm/);
    await see(card(page, "Overrides"), halved);
    await see(page, "allows no starts");
    await showsNoIds(page);
    await button(page, "Clear overrides").click();
    await confirm(page, "Clear overrides");
    await gone(card(page, "Overrides"));
    assert.deepEqual(await rates("openai", "limit"), [500, 90_000, 5e7]);
  },
);

pageTest("pausing one tenant lets the others run", {}, async (page, open) => {
  const [name, tenant] = ["eu/50%", "acme/50%"];
  await define(name, { rates: [tokens(1000), monthly(9000)] });
  await charge(name, tenant, 10);
  await open("quotas");
  await link(page, name).click();
  await button(row(page, tenant), "Pause").click();
  await field(page, "Note").fill("<u>unpaid</u>");
  await confirm(page, "Pause");
  await see(row(page, tenant), "<u>unpaid</u>");
  await permit(name, { id: "held", tenant });
  await permit(name, { id: "free", tenant: "globex" });
  await hasState("free", "active");
  await hasState("held", "queued");
  await see(page.locator(".quota-status"), /^Waiting$/);
  await hasTexts(button(page, "Resume"), ["Resume"]);
  await button(row(page, tenant), "Cancel jobs").click();
  await see(page, "1 job will be cancelled");
  await showsNoIds(page);
  await confirm(page, "Close");
  await button(row(page, tenant), "Resume").click();
  await confirm(page, "Resume");
  await gone(page.getByText(/^Paused$/));
  await hasTexts(cells(page, "Queued"), ["0", "0"]);
});

pageTest(
  "an idle tenant is paused by name, and resumed from the list of pauses",
  {},
  async (page, open) => {
    await define("quiet", { per_tenant: { rates: [tokens(1000)] } });
    await open("quotas/quiet");
    await button(page, "Pause").click();
    await field(page, "Tenant").fill("<u>new</u>");
    await confirm(page, "Pause");
    await see(row(page, "<u>new</u>"), /^Paused$/);
    await visit(page, "overrides");
    await button(row(page, "Tenant <u>new</u>"), "Resume").click();
    await showsNoIds(page);
    await confirm(page, "Resume");
    await gone(row(page, "quiet"));
  },
);

pageTest("resuming a quota ends the backoffs of all its rates", {}, async (page, open) => {
  await define("mail", LLM);
  await open("quotas/mail");
  await button(page, "Pause").click();
  await confirm(page, "Pause");
  await see(page.locator(".quota-status"), "bootstrap");
  assert.equal((await cluster.api("GET", "quotas/mail")).usage.pause.until, undefined);
  await cluster.api("POST", "windows/quota:mail%2Ftokens%2F60s/backoff", { for_s: 600 });
  await see(page.locator(".quota-status"), "backoff");
  await permit("mail", { tenant: "acme" });
  await hasTexts(row(page, "acme").getByRole("button"), ["Cancel jobs", "Pause"]);
  await showsNoIds(page);
  await button(page, "Resume").click();
  await confirm(page, "Resume");
  await hasTexts(cells(page, "Queued"), ["0"]);
  await gone(button(page, "Resume"));
});

pageTest("resetting the minute keeps the month, unless it is ticked", {}, async (page, open) => {
  await define("budget", LLM);
  await charge("budget", undefined, 5_800_000);
  await open("quotas/budget");
  await button(page, "Reset").click();
  const dialog = page.getByRole("dialog");
  await see(dialog, "Keeps 5,800,000 tokens");
  assert(await field(dialog, "Tokens per minute").isChecked());
  await showsNoIds(page);
  await confirm(page, "Reset");
  assert.deepEqual(await rates("budget", "used"), [0, 0, 5_800_000]);

  await button(page, "Reset").click();
  await field(dialog, "Requests per minute").uncheck();
  await field(dialog, "Tokens per minute").uncheck();
  await button(dialog, "Reset").click();
  await see(dialog, "Tick at least one rate");
  await field(dialog, "Tokens per calendar month").check();
  await see(dialog, "Discards 5,800,000 tokens");
  await confirm(page, "Reset");
  await see(page, "Discarded 5,800,000 tokens");
  assert.deepEqual(await rates("budget", "used"), [0, 0, 0]);
});

pageTest("a reset starts as many jobs as its preview says", {}, async (page, open) => {
  await define("busy", { max: 3, rates: [{ count: 500, per_seconds: 3600 }, tokens(9000)] });
  await charge("busy", undefined, 9000);
  for (let job = 0; job < 5; job++) await permit("busy", { cost: { tokens: 1000 } });
  await open("quotas/busy");
  await see(page.locator(".quota-status"), /^Waiting$/);
  await showsNoIds(page);
  let previews = 0;
  page.on("request", (request) => (previews += request.url().endsWith("/reset")));
  await button(page, "Reset").click();
  const rate = field(page.getByRole("dialog"), "Tokens per hour");
  await rate.uncheck();
  await see(page, "0 of 5 queued jobs will start");
  await rate.check();
  await see(page, "3 of 5 queued jobs will start");
  // The page behind the dialog polls meanwhile.
  for (let poll = 0; poll < 3; poll++) await page.waitForResponse("**/v1/quotas/busy");
  assert.equal(previews, 3);
  await capture(page, "quota-reset");
  await confirm(page, "Reset");
  await see(page.locator(".tile", { hasText: "Running" }), "3 / 3");
});

pageTest("a tenant's override and reset change only its row", {}, async (page, open) => {
  await define("plans", { rates: [tokens(1e6)], per_tenant: { rates: [tokens(1000)] } });
  await charge("plans", "acme", 900);
  await charge("plans", "globex", 100);
  await open("quotas/plans");
  const dialog = page.getByRole("dialog");
  await button(row(page, "acme"), "Override").click();
  await hasTexts(dialog.locator(".count label"), ["Tokens per hour"]);
  await field(dialog, "Tokens per hour").fill("100,000");
  await confirm(page, "Set override");
  await see(row(page, "acme"), "100,000 tokens per hour instead of 1,000, set by bootstrap");
  await button(row(page, "acme"), "Reset").click();
  await see(dialog, "Discards 900 tokens");
  await confirm(page, "Reset");
  const meters = cells(page, "Tokens per hour").locator(".usage > .nowrap");
  await hasTexts(meters, ["0 / 100,000 tokens", "100 / 1,000 tokens"]);
  await button(row(page, "acme"), "Override").click();
  await button(dialog, "Clear overrides").click();
  await see(dialog, "Clear the overrides of tenant acme of plans?");
  await confirm(page, "Clear overrides");
  await hasTexts(meters, ["0 / 1,000 tokens", "100 / 1,000 tokens"]);
  await button(header(page), "Reset").click();
  await see(dialog, "Discards 1,000 tokens and each tenant's usage");
});

pageTest("a quota with no rates, or only a month, has working controls", {}, async (page, open) => {
  await define("bare", {});
  await define("monthly", { rates: [monthly(9000)] });
  await charge("monthly", undefined, 70);
  await open("quotas/bare");
  for (const action of ["Pause", "Resume"]) {
    await button(header(page), action).click();
    await confirm(page, action);
  }
  await hasTexts(header(page).getByRole("button"), ["Pause", "Override"]);
  await button(page, "Override").click();
  await field(page, "Jobs at once").fill("2");
  await confirm(page, "Set override");
  await see(page, "2 at once instead of no limit");
  await visit(page, "quotas/monthly");
  await button(page, "Reset").click();
  await see(page, "Nothing will be reset");
  await field(page.getByRole("dialog"), "Tokens per calendar month").check();
  await confirm(page, "Reset");
  await see(card(page, "Rates"), /^0 \/ 9,000 tokens$/);
});

pageTest("the controls of pools lead to a quota's own dialogs", {}, async (page, open) => {
  await define("idle", LLM);
  await define("used", { rates: [tokens(1000), monthly(9000)] });
  await charge("used", undefined, 70);
  await open("pools?search=used");
  async function opens(scope, action, text) {
    await button(scope, action).click();
    await see(page.getByRole("dialog"), text);
    await confirm(page, "Close");
  }
  for (const id of ["used", "used (tokens per calendar month)"]) {
    await opens(row(page, id), "Override", "Now 9,000");
    await opens(row(page, id), "Reset", "Keeps 70 tokens");
  }
  await visit(page, "pools/cap:idle");
  await see(page.locator("h1"), /^idle$/);
  await opens(page, "Override", "Now 90,000");
});

pageTest("max and the first rate are listed and cleared alone", {}, async (page, open) => {
  await define("alone", { max: 4, rates: [tokens(1000)] });
  const expires_at = new Date(Date.now() + 3_600_000).toISOString();
  await cluster.api("POST", "quotas/alone/overrides", { rates: [tokens(77)], expires_at });
  await cluster.api("POST", "quotas/alone/overrides", { max: 0 });
  await open("overrides");
  const paused = row(page, "0 at once instead of 4, set by bootstrap");
  await see(paused, "When cleared");
  await see(row(page, "77 tokens per hour instead of 1,000, set by bootstrap"), /5\dm/);
  await button(paused, "Clear override").click();
  await see(page, "Clear the override of jobs at once for alone?");
  await confirm(page, "Clear override");
  await gone(paused);
  assert.deepEqual(await rates("alone", "limit"), [77]);
});

pageTest("jobs, pools and the audit log call a quota by its name", {}, async (page, open) => {
  await define("named", {
    rates: [tokens(1000), monthly(900)],
    per_tenant: { rates: [tokens(950)] },
  });
  await charge("named", "acme", 900);
  await permit("named", { id: "late", tenant: "acme", cost: { tokens: 500 } });
  await cluster.api("POST", "quotas/named/overrides", { rates: [tokens(990)] });
  await cluster.api("POST", "quotas/named/backoff", { tenant: "acme", for_s: 600 });
  await open("jobs");
  await button(page, "More filters").click();
  await field(page, "Quota").fill("named");
  await stateTab(page, "Queued").click();
  await hasTexts(cells(page, "Job"), ["late"]);
  for (const [path, text] of [
    ["jobs/late", "Why it waits"],
    ["jobs?pool=cap:named", /^late$/],
    ["pools", "named (tokens per calendar month)"],
    ["system/audit", "tokens/1h from 1000 to 990"],
  ]) {
    await visit(page, path);
    await see(page, text);
    await showsNoIds(page);
  }
});

// This resets every window, and its audit entry lists them by ID, so it runs last.
pageTest("resetting all windows keeps the budgets", {}, async (page, open) => {
  await define("kept", { rates: [tokens(1000), monthly(9000)] });
  await charge("kept", "acme", 70);
  await cluster.event("inline", hourly(1));
  await cluster.submit("inline");
  await open("system");
  await button(page, "Reset all windows").click();
  await see(page, "Quotas keep their budgets");
  await confirm(page, "Reset all windows");
  assert.deepEqual(await rates("kept", "used"), [0, 70]);
  await assert.rejects(cluster.api("GET", "windows/event:inline"), /unknown_window/);
});
