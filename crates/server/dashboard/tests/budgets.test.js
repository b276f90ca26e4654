// Credits, billing days, declared units, denials and complete reports.
import assert from "node:assert/strict";
import {
  button,
  capture,
  card,
  cells,
  download,
  field,
  row,
  see,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { charge, define, monthly, showsNoIds, tokens } from "./harness/quotas.js";

const BUDGET = { unit: "tokens", period: "month" };

pageTest("the CSV has all of 200 tenants", {}, async (page, open) => {
  await define("crowd", { rates: [monthly(1e6)] });
  const tenants = Array.from({ length: 200 }, (_, index) => `t${index}`);
  await Promise.all(tenants.map((tenant, index) => charge("crowd", tenant, index + 1)));
  await open("quotas/crowd?range=month");
  await see(page, "The CSV also lists the others");
  await hasTexts(page.getByText("This report is incomplete"), []);
  const [header, ...lines] = await download(page, card(page, "Usage by tenant"));
  const rows = lines
    .map((line) => line.replaceAll('"', "").split(","))
    .filter(([, kind]) => kind === "tenant");
  assert.deepEqual(rows.map(([tenant]) => tenant).sort(), tenants.sort());
  assert.match(header, /,incomplete$/);
  assert.deepEqual(new Set(rows.map((cells) => cells.at(-1))), new Set([""]));
});

pageTest("an incomplete report says why", {}, async (page, open) => {
  await define("cut", { rates: [monthly(500)] });
  await charge("cut", "acme", 40);
  // A new cluster has lost nothing yet.
  await page.route(/\/usage\//, async (route) => {
    const report = await (await route.fetch()).json();
    await route.fulfill({ json: { ...report, incomplete: ["expired", "newer_reason"] } });
  });
  await open("quotas/cut?range=30d");
  await see(page, /^This report is incomplete\. .*totals are too low\. Newer reason\.$/);
  await hasTexts(card(page, "Usage by tenant").locator("li"), ["acme 40 (100%)"]);
  await capture(page, "budgets-incomplete");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

pageTest("a report counts denials by tenant", {}, async (page, open) => {
  const tenant = "<u>acme</u>";
  await define("strict", { per_tenant: { rates: [monthly(10)] } });
  await charge("strict", tenant, 10);
  await charge("strict", "globex", 1);
  for (let take = 0; take < 3; take++) {
    await assert.rejects(cluster.api("POST", "quotas/strict/take", { tenant }), /"status":429/);
  }
  await eventually(async () => {
    assert.equal((await cluster.api("GET", "usage/cap:strict")).total.denials, 3);
  });
  await open("quotas/strict?range=month");
  await hasTexts(card(page, "Denials").locator("td"), [tenant, "3"]);
  await see(page, "3 requests were denied in the last minute");
  await capture(page, "budgets-denials");
});

pageTest("a child's month follows its parent's calendar", {}, async (page, open) => {
  const start = new Date(Date.now() - 10 * 86_400_000);
  // Midnight in Kolkata is 18:30 UTC of the day before.
  const starts_on = new Date(start.getTime() + 86_400_000).getUTCDate();
  await define("org", { rates: [{ ...monthly(500), time_zone: "Asia/Kolkata", starts_on }] });
  await define("team", { parents: ["org"], rates: [tokens(500)] });
  await charge("team", "acme", 40);
  const requested = page.waitForRequest(/usage\/.*step=day.*by=tenant/);
  await open("quotas/team?range=month");
  const since = new URL((await requested).url()).searchParams.get("since");
  assert.equal(Date.parse(since), start.setUTCHours(18, 30, 0, 0));
  await see(page, "Days and months begin in Asia/Kolkata");
  await hasTexts(card(page, "Usage by tenant").locator("li"), ["acme 40 (100%)"]);
});

pageTest("credits and billing days are shown and audited", {}, async (page, open) => {
  const limits = {
    per_tenant: { rates: [monthly(100)] },
    plans: { gold: { rates: [monthly(700)] } },
  };
  await define("billed", { rates: [monthly(5000)], ...limits });
  const post = (path, body) => cluster.api("POST", `quotas/billed/${path}`, body);
  await cluster.api("PUT", "quotas/billed/tenants/acme", { plan: "gold", starts_on: 17 });
  await charge("billed", "acme", 40);
  await charge("billed", "globex", 10);
  await post("credits", { rates: [{ ...BUDGET, count: 1000 }] });
  await post("credits", { tenant: "acme", rates: [{ ...BUDGET, count: 50 }], note: "<u>x</u>" });
  await open("quotas/billed");
  await see(card(page, "Rates"), "50 / 6,000 tokens");
  await see(card(page, "Rates"), "Includes a credit of 1,000 tokens");
  await hasTexts(page.locator(".quota-status").getByText("Override"), []);
  await see(row(page, "acme"), "Includes a credit of 50 tokens");
  await hasTexts(cells(page, "Billing day"), ["17", "–"]);
  await capture(page, "budgets-quota");
  await button(row(page, "acme"), "Plan").click();
  await field(page, "Plan").selectOption("No plan");
  await button(page, "Unassign").click();
  await eventually(async () => {
    const [tenant] = (await cluster.api("GET", "quotas/billed/tenants")).items;
    assert.deepEqual([tenant.plan, tenant.starts_on], [undefined, 17]);
  });

  await post("credits/clear", { tenant: "acme", rates: [BUDGET] });
  await post("backoff", { tenant: "acme", for_s: 60 });
  await visit(page, "system/audit");
  const actions = ["Back off", "Clear credits", "Assign plan", "Credit quota", "Credit quota"];
  await eventually(async () =>
    assert.deepEqual((await cells(page, "Action").allTextContents()).slice(0, 5), actions),
  );
  await hasTexts(cells(page, "Change").nth(3), ['credited 50 of tokens/month, note "<u>x</u>"']);
  await see(page, "starts_on: none → 17");
  await showsNoIds(page);
  await capture(page, "budgets-audit");
});

pageTest("the form keeps and edits units", { failures: /status of 400/ }, async (page, open) => {
  await define("recorded", { units: ["tokens"] });
  const stores = (units, max) =>
    eventually(async () => {
      const quota = await cluster.api("GET", "quotas/recorded");
      assert.deepEqual([quota.units, quota.max], [units, max]);
      await page.locator("button[aria-disabled=false]").waitFor();
    });
  await open("quotas/recorded?view=limits");
  await field(card(page, "Limits"), "Max jobs").fill("3");
  await button(page, "Save").click();
  await stores(["tokens"], 3);

  await button(page, "Add unit").click();
  const added = field(page, "Unit name").last();
  await added.fill("Not a unit");
  await button(page, "Save").click();
  await see(page.getByRole("alert"), 'got "Not a unit"');
  await capture(page, "budgets-form");
  await added.fill("images");
  await button(card(page, "Units"), "Remove").first().click();
  await button(page, "Save").click();
  await stores(["images"], 3);
  await visit(page, "system/audit");
  await see(page, "units: tokens → images");
});
