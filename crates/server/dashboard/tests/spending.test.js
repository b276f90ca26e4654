// A parent with a budget, three models and 5,000 tenants. The tests build on each other.
import assert from "node:assert/strict";
import { test } from "node:test";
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
  see,
  tile,
  visit,
} from "./harness/browser.js";
import { pastClock, setClock } from "./harness/clock.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, nodeEnv, pageTest } from "./harness/fixture.js";
import { budget, define, permit, showsNoIds, tokens } from "./harness/quotas.js";

const DAY_S = 86400;
const MODELS = ["claude", "gemini", "gpt"];
const SMALL = "Tiny Bakery";

// The month began ten days ago, so that it neither ends nor is too short to run out.
const starts_on = new Date(Date.now() - 10 * DAY_S * 1000).getUTCDate();
const perMonth = (dollars) => ({ rates: [{ ...budget(dollars), time_zone: "UTC", starts_on }] });
Object.assign(nodeEnv, pastClock(12 * DAY_S));

const status = (page) => page.locator(".quota-status");
const listed = (page, name) =>
  page.locator("tr", { has: cells(page, "Quota").getByText(name, { exact: true }) });

async function spend(...charges) {
  const requests = charges.map(([quota, tenant, dollars]) => ({
    path: `/v1/quotas/${quota}/charge`,
    body: { tenant, cost: { microusd: Math.round(dollars * 1e6), tokens: 100 } },
    idempotency_key: crypto.randomUUID(),
  }));
  while (requests.length) {
    const batch = { requests: requests.splice(0, 250) };
    // Items can time out on a busy machine, and their keys make a repeat safe.
    await eventually(async () => {
      const { responses } = await cluster.api("POST", "batch", batch);
      assert.equal(responses.find(({ status }) => status >= 300)?.body.detail, undefined);
    });
  }
}

test("5,000 tenants spend 91% of the budget", async () => {
  await cluster.api("PUT", "settings", { max_clock_step_s: 30 * DAY_S });
  await define("org", {
    ...perMonth(5000),
    per_tenant: perMonth(20),
    plans: { gold: perMonth(3000) },
  });
  for (const name of MODELS)
    await define(name, { parents: ["org"], max: 20, rates: [tokens(500_000)] });
  await cluster.api("PUT", "quotas/org/tenants/acme", { plan: "gold" });
  await spend(["gpt", "acme", 900], ["claude", "acme", 295], ["claude", "Globex", 5]);
  setClock(0);
  await eventually(async () =>
    assert.equal((await cluster.api("GET", "quotas/org")).usage.rates[0].used, 0),
  );
  await spend(
    ...Array.from({ length: 4997 }, (_, n) => [MODELS[n % 3], `customer-${n}`, 0.5]),
    ["gpt", "acme", 1500],
    ["claude", "acme", 547.5],
    ["gpt", "Globex", 20],
    ["gemini", SMALL, 0.0008],
  );
});

pageTest(
  "a budget says when it runs out, and a failed permit is not red",
  {},
  async (page, open) => {
    await permit("gpt", { id: "failed" });
    await cluster.api("POST", "jobs/failed/completed", { attempt: 1, code: 1 });
    await open("quotas");
    await hasTexts(page.locator("main .badge.warn"), Array(4).fill("Running out"));
    await see(listed(page, "org"), /runs out in \d/);
    await see(listed(page, "gpt"), "Because of org");
    await see(listed(page, "gpt"), "failed");
    await see(listed(page, "gpt"), "$2,352.50");
    await hasTexts(page.locator("main .bad"), []);
    await capture(page, "list");
    await link(page, "gpt").click();
    await see(card(page, "Parents"), "$4,566 of $5,000");
    await see(page, "Usage by tenant");
    await see(card(page, "Tenants"), "Dollars this month");
    await hasTexts(page.locator("main .bad"), []);
    await showsNoIds(page);
    await capture(page, "child");
    await link(status(page), "Open org").click();
    await hasTexts(page.locator("h1"), ["org"]);
  },
);

pageTest("spending is split by model, for this month and the last", {}, async (page, open) => {
  await open("quotas");
  await hasTexts(cells(page, "Quota"), ["org", ...MODELS]);
  await hasTexts(page.locator(".child"), MODELS);
  const [claude, gemini, gpt] = ["$1,380.50 (30%)", "$833 (18%)", "$2,352.50 (51%)"];
  await hasTexts(cells(page, "This month"), ["$4,566", claude, gemini, gpt]);
  await link(page, "org").click();
  await hasTexts(cells(page, "This month"), [gpt, claude, gemini, "$4,566"]);
  await hasTexts(cells(page, "Last month"), ["$900 (75%)", "$300 (25%)", "$0 (0%)", "$1,200"]);
  await link(page, "Last month").click();
  const chart = card(page, "Usage by tenant");
  await hasTexts(chart.locator("li"), ["acme $1,195 (99%)", "Globex $5 (<1%)"]);
  assert.match((await download(page, chart))[1], /acme.*,1195000000,/);
  await see(card(page, "Tenants"), "$20 of $20");
  await capture(page, "parent");
});

pageTest("money is read and typed in dollars", {}, async (page, open) => {
  await open("quotas/org?range=month");
  await see(card(page, "Rates"), "$4,566 of $5,000");
  const chart = card(page, "Dollars per calendar month");
  await chart.locator(".u-over").hover();
  await see(chart, "$5,000");
  await showsNoIds(page);
  await button(page, "Override").first().click();
  await field(page.getByRole("dialog"), "Dollars per calendar month").fill("6,000.50");
  await confirm(page, "Set override");
  await see(card(page, "Rates"), "$4,566 of $6,000.50");
  await button(page, "Clear overrides").click();
  await confirm(page, "Clear overrides");
  await link(page, "Limits").click();
  assert.equal(await field(card(page, "Limits"), "Count").inputValue(), "5000");
  for (const path of ["system/audit", "pools"]) {
    await visit(page, path);
    await see(page, "$5,000");
    await showsNoIds(page);
  }
});

pageTest("search finds a small tenant, with its real spending", {}, async (page, open) => {
  await open("quotas/org");
  for (const quota of ["org", "gemini"]) {
    await visit(page, `quotas/${quota}`);
    await hasTexts(page.locator("h1"), [quota]);
    await field(page, "Search tenants").fill("bAKER");
    await hasTexts(cells(card(page, "Tenants"), "Tenant"), [SMALL]);
    await see(cells(page, "Dollars this month"), "$0.0008");
  }
  await link(page, SMALL).click();
  await hasTexts(tile(page, "Spent"), ["$0.0008"]);
});

pageTest(
  "a refused customer gets a credit once, and a plan",
  { failures: /credits/ },
  async (page, open) => {
    const work = { tenant: "Globex", cost: { microusd: 1e6 } };
    await assert.rejects(cluster.api("POST", "quotas/gpt/take", work), /"status":429/);
    await permit("gpt", { id: "held", ...work });
    await open("jobs/held");
    await see(card(page, "Why it waits"), "This job costs $1");
    await showsNoIds(page);
    await visit(page, "quotas/org");
    await link(card(page, "Tenants"), "Globex").click();
    await see(status(page), /^Spent$/);
    await see(card(page, "Limits"), "$20 of $20");
    await hasTexts(tile(page, "Denials"), ["1"]);
    await see(cells(page, "Last month"), "$5 (100%)");
    await showsNoIds(page);
    await capture(page, "tenant");
    await link(tile(page, "Queued"), "1").click();
    await hasTexts(cells(page, "Job"), ["held"]);
    await link(page, "Globex").click();

    // The first response is lost.
    await page.route("**/credits", (route) => route.fetch().then(() => route.abort()), {
      times: 1,
    });
    await button(page, "Credit").click();
    await field(page, "Dollars to add").fill("5usd");
    await capture(page, "credit");
    await button(page.getByRole("dialog"), "Credit").click();
    await see(page, "may have taken effect");
    await confirm(page, "Credit");
    await see(card(page, "Limits"), "$21 of $25");
    await hasTexts(tile(page, "Queued"), ["0"]);
    await button(page, "Assign plan").click();
    await confirm(page, "Assign");
    await hasTexts(tile(page, "Plan"), ["gold"]);
    await see(card(page, "Limits"), "$21 of $3,005");
    for (const action of ["Pause", "Resume"]) {
      await button(page, action).click();
      await confirm(page, action);
    }
    await gone(button(page, "Resume"));
  },
);

pageTest("a spent parent is red in each child, until it gets a credit", {}, async (page, open) => {
  // A budget is not spent while a running permit may still return some of it.
  await cluster.api("POST", "jobs/held/started", { attempt: 1 });
  await cluster.api("POST", "jobs/held/completed", { attempt: 1, code: 0 });
  await spend(["gpt", "acme", 433]);
  await open("quotas");
  await hasTexts(page.locator("main .badge.bad"), Array(4).fill("Spent"));
  await link(page, "gemini").click();
  await see(status(page), /"org" is spent: \$5,000 of \$5,000 · resets in/);
  await link(status(page), "Open org").click();
  await button(page, "Credit").click();
  await field(page, "Dollars to add").fill("1k");
  await confirm(page, "Credit");
  await see(card(page, "Rates"), "$5,000 of $6,000");
  await hasTexts(status(page).locator(".bad"), []);
});
