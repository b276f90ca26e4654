// Parents, plans, billing months and the vendor's limits.
import assert from "node:assert/strict";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  field,
  link,
  row,
  see,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { charge, define, monthly, permit, showsNoIds, tokens } from "./harness/quotas.js";

const stored = (name) => cluster.api("GET", `quotas/${name}`);

async function save(page, label = "Save") {
  const saved = page.waitForResponse((response) => response.request().method() === "PUT");
  await button(page, label).click();
  await saved;
  await page.locator("button[aria-disabled=false]").waitFor();
}

async function reportVendor(quota, id, reading) {
  await permit(quota, { id });
  await cluster.api("POST", `jobs/${id}/completed`, {
    attempt: 1,
    code: 0,
    vendor: [{ unit: "tokens", ...reading }],
  });
}

pageTest(
  "the form sets, keeps and removes each option",
  { failures: /status of 400/ },
  async (page, open) => {
    await define("account", {});
    await define("edited", { rates: [monthly(500)], per_tenant: { max: 2 } });
    await open("quotas/edited?view=limits");
    async function corrects(input, wrong, right) {
      await input.fill(wrong);
      await button(page, "Save").click();
      await input.and(page.locator("[aria-invalid=true]")).waitFor();
      await input.fill(right);
    }
    await field(page, "Follow the vendor").check();
    await corrects(field(page, "Starts on day"), "32", "15");
    await button(page, "Add parent").click();
    await corrects(field(card(page, "Parents"), "Quota"), "missing", "account");
    await button(page, "Add plan").click();
    await field(page, "Name").fill("gold");
    await confirm(page, "Add");
    await button(page, "Add plan").click();
    await field(page, "Name").fill("gold");
    await button(page, "Add").click();
    await see(page, "already exists");
    await confirm(page, "Close");
    await corrects(field(page, "Weight"), "1001", "3");
    await save(page);
    await field(page, "Count").fill("600");
    await save(page);
    await capture(page, "options-form");
    const { parents, plans, follow_vendor, rates } = await stored("edited");
    assert.deepEqual(
      [parents, plans.gold.max, plans.gold.weight, follow_vendor],
      [["account"], undefined, 3, true],
    );
    assert.deepEqual(rates, [{ ...monthly(600), starts_on: 15 }]);

    await field(page, "Follow the vendor").uncheck();
    await field(page, "Window").selectOption("Calendar week");
    await button(page, "Remove plan").click();
    await button(card(page, "Parents"), "Remove").click();
    await button(page, "Save").click();
    await see(page, 'leaves "account"');
    await save(page, "Save anyway");
    assert.doesNotMatch(
      JSON.stringify({ ...(await stored("edited")), usage: undefined }),
      /parents|plans|follow_vendor|starts_on/,
    );
    await visit(page, "system/audit");
    await see(page, "parents: none → account");
    await see(page, "plans: none → gold: 2 at once, weight 3");
    await see(page, "follow_vendor: yes → no");
    await see(page, "from day 15");
  },
);

pageTest("a family is linked, and explains a wait", {}, async (page, open) => {
  const team = "<u>team, a</u>";
  await define("org", { max: 1, rates: [tokens(1000)] });
  await define(team, { parents: ["org"], rates: [monthly(9000), tokens(800)] });
  await define("model", { parents: [team] });
  await permit("model", { cost: { tokens: 400 } });
  await permit("model", { id: "waiter" });
  await open("quotas");
  await hasTexts(page.locator(".child"), [team, "model"]);
  await showsNoIds(page);
  await capture(page, "options-home");
  await visit(page, "jobs/waiter");
  const why = card(page, "Why it waits");
  await see(why, 'Slot of quota "org": 1 running, 1 allowed');
  await showsNoIds(page);
  await capture(page, "options-why");
  await link(why, 'tokens/1h of quota "org"').click();
  await link(card(page, "Spending by quota"), team).click();
  await hasTexts(page.locator("h1"), [team]);
  await link(card(page, "Spending by quota"), "model").click();
  for (const text of [
    "400 / 800 tokens per hour",
    "400 / 1,000 tokens per hour",
    "1 / 1 jobs at once",
  ])
    await see(card(page, "Parents"), text);
  await showsNoIds(page);
});

pageTest("a tenant's row and controls follow its plan", {}, async (page, open) => {
  await define("openai", { rates: [monthly(50_000)] });
  await define("chat", {
    parents: ["openai"],
    follow_vendor: true,
    rates: [tokens(1200, 60)],
    per_tenant: { max: 2, rates: [tokens(100)] },
    plans: { gold: { max: 10, rates: [monthly(7000), tokens(900)], weight: 3 } },
  });
  await charge("chat", "acme", 40);
  await reportVendor("chat", "reporter", { limit: 600 });
  await open("quotas/chat");
  const idle = "<u>a/b</u>?";
  await button(page, "Assign tenant").click();
  await field(page, "Tenant").fill(idle);
  await confirm(page, "Assign");
  await hasTexts(cells(page, "Tokens per hour"), ["40 / 100 tokens", "0 / 900 tokens"]);
  await hasTexts(cells(page, "Tokens per calendar month"), ["No limit", "0 / 7,000 tokens"]);
  await capture(page, "options-quota");

  const acme = row(page, "acme");
  await button(acme, "Plan").click();
  await field(page, "Plan").selectOption("gold");
  await confirm(page, "Assign");
  await see(acme, "40 / 900 tokens");
  await hasTexts(cells(acme, "Running"), ["0 / 10"]);
  await button(acme, "Override").click();
  await field(page.getByRole("dialog"), "Tokens per calendar month").fill("5k");
  await confirm(page, "Set override");
  await see(acme, "/ 5,000 tokens");
  await button(acme, "Reset").click();
  await see(page, "Discards 40 tokens");
  await confirm(page, "Reset");
  await hasTexts(cells(acme, "Tokens per hour"), ["0 / 900 tokens"]);
  await button(acme, "Plan").click();
  await field(page, "Plan").selectOption("No plan");
  await confirm(page, "Unassign");
  await hasTexts(cells(card(page, "Tenants"), "Plan"), ["–", "gold"]);
  await visit(page, "system/audit");
  for (const text of ["Assign plan", "Tenant acme", "plan: gold → none"])
    await see(page.locator("tbody tr").first(), text);
  await showsNoIds(page);
});

pageTest("unassigning warns about a spent budget", {}, async (page, open) => {
  await define("downgraded", {
    per_tenant: { rates: [monthly(10)] },
    plans: { gold: { rates: [monthly(700)] } },
  });
  await cluster.api("PUT", "quotas/downgraded/tenants/acme", { plan: "gold" });
  await charge("downgraded", "acme", 40);
  await open("quotas/downgraded");
  await button(row(page, "acme"), "Plan").click();
  await field(page, "Plan").selectOption("No plan");
  await button(page, "Unassign").click();
  await see(page.getByRole("dialog"), "has already used 40");
});

pageTest("a viewer sees plans, but has no controls", {}, async (page, open) => {
  await define("watched", { plans: { gold: { max: 4 } } });
  await cluster.api("PUT", "quotas/watched/tenants/acme", { plan: "gold" });
  await open("quotas/watched", { key: await cluster.key("wall", "viewer") });
  await see(row(page, "acme"), "gold");
  await hasTexts(page.locator("main button"), []);
  await link(page, "Limits").click();
  await see(page, "Plan gold");
  await hasTexts(page.locator("main button"), []);
});

pageTest("a slowed rate says what the vendor reported", {}, async (page, open) => {
  await define("followed", { follow_vendor: true, rates: [tokens(1200, 60)] });
  await reportVendor("followed", "halved", { limit: 600 });
  await open("quotas/followed");
  await see(card(page, "Rates"), "The vendor allows 600; your limit is 1,200");
  await hasTexts(page.locator(".quota-status").getByText("Override"), []);
  await reportVendor("followed", "shared", { limit: 1200, remaining: 50 });
  await see(
    card(page, "Rates"),
    /Slowed to \d+ because the vendor has little left; your limit is 1,200/,
  );
});

pageTest(
  "a quota shows unread results, and a slowdown below its override",
  {},
  async (page, open) => {
    await define("raised", { follow_vendor: true, rates: [tokens(500, 60), monthly(1e6)] });
    await cluster.api("POST", "quotas/raised/overrides", { rates: [tokens(2000, 60)] });
    await permit("raised", { id: "background" });
    await cluster.api("POST", "jobs/background/completed", {
      attempt: 1,
      code: 0,
      usage_id: "batch-1",
    });
    await reportVendor("raised", "lower", { limit: 1000 });
    await open("quotas/raised");
    await see(card(page, "Rates"), "The vendor allows 1,000; your limit is 2,000");
    await see(page, /slowed for \d/);
    await see(page, "1 unread result");
  },
);

pageTest("this month begins on the billing day", {}, async (page, open) => {
  await define("billed", { rates: [{ ...monthly(500), time_zone: "UTC", starts_on: 15 }] });
  await charge("billed", "acme", 40);
  const starts = {};
  page.on("request", (request) => {
    const { by, step, since } = Object.fromEntries(new URL(request.url()).searchParams);
    if (by) starts[step] = new Date(since).getUTCDate();
  });
  await open("quotas/billed?range=month");
  await see(page, "Months begin on day 15");
  await eventually(() => assert.deepEqual(starts, { hour: 15, day: 15 }));
  await visit(page, "pools/cap:billed?range=month");
  await link(page, "Quota").waitFor();
  await see(page, "Months begin on day 15");
});

pageTest("a quota links to its oversized job", {}, async (page, open) => {
  await define("lowered", { rates: [tokens(1000)] });
  await charge("lowered", "acme", 300);
  await permit("lowered", { id: "large", cost: { tokens: 900 } });
  await define("lowered", { rates: [tokens(500)] });
  await open("quotas/lowered");
  await link(page.locator(".notice"), "large").click();
  await see(page, "The cost does not fit");
});
