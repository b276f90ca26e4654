import assert from "node:assert/strict";
import {
  button,
  card,
  cells,
  confirm,
  field,
  gone,
  link,
  row,
  see,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { define, permit, tokens } from "./harness/quotas.js";

const group = (scope, name) => scope.getByRole("group", { name, exact: true });
const invalid = (page, name) => page.locator(`[name="${name}"][aria-invalid=true]`).waitFor();

async function save(page) {
  const saved = page.waitForResponse((response) => response.request().method() === "PUT");
  await button(page, "Save").click();
  await saved;
  await page.locator("button[aria-disabled=false]").waitFor();
}

pageTest(
  "a quota is created in one request, with errors at their fields",
  { failures: /status of (400|412)/ },
  async (page, open) => {
    await define("taken", {});
    await open("quotas");
    await link(page, "New quota").click();
    const [own, each] = [card(page, "Limits"), card(page, "Limits of each tenant")];
    async function rejects(name) {
      await button(page, "Create").click();
      await invalid(page, name);
    }
    await field(page, "Name").fill("taken");
    await rejects("name");
    await field(page, "Name").fill("openai");
    await field(own, "Reserve (%)").fill("100");
    await rejects("reserve_percent");
    await field(own, "Reserve (%)").fill("20");
    await button(own, "Add rate").click();
    await rejects("rates[1].unit");
    await see(page, "a duplicate of rates[0]");
    const monthly = group(own, "Rate 2");
    await field(monthly, "Unit").fill("tokens");
    await field(monthly, "Style").selectOption("Token bucket");
    await field(monthly, "Burst").fill("7");
    await field(monthly, "Window").selectOption("Calendar month");
    await field(monthly, "Time zone").fill("Mars/Olympus");
    await rejects("rates[1].time_zone");
    await field(monthly, "Time zone").fill("America/Los_Angeles");
    await field(each, "Max jobs").fill("0");
    await rejects("per_tenant.max");
    await field(each, "Max jobs").fill("2");
    await button(each, "Add rate").click();
    await field(each, "Count").fill("many");
    await rejects("per_tenant.rates[0].count");
    await field(each, "Count").clear();
    await field(each, "Count").pressSequentially("1.5k");
    await button(page, "Create").click();
    await see(card(page, "Rates"), "100 tokens per calendar month");

    const quota = await cluster.api("GET", "quotas/openai");
    const perMinute = { unit: "requests", per_seconds: 60, style: "sliding" };
    assert.deepEqual([quota.revision, quota.reserve_percent], [1, 20]);
    assert.deepEqual(quota.per_tenant, { max: 2, rates: [{ ...perMinute, count: 1500 }] });
    assert.deepEqual(quota.rates, [
      { ...perMinute, count: 100 },
      { unit: "tokens", count: 100, period: "month", time_zone: "America/Los_Angeles" },
    ]);
  },
);

pageTest(
  "an edit of a quota detects a conflict, keeps other fields and is audited",
  { failures: /status of 412/ },
  async (page, open) => {
    const definition = { max: 1, rates: [tokens(500)], per_tenant: { queue: 0 } };
    await define("edited", definition);
    await open("quotas");
    await link(page, "edited").click();
    await link(page, "Limits").click();
    await field(page, "Count").fill("600");
    await define("edited", { ...definition, max: 7 });
    await save(page);
    await see(page, "Someone else changed this");
    await button(page, "Reload").click();
    await eventually(async () => assert.equal(await field(page, "Count").inputValue(), "500"));
    await field(page, "Count").fill("600");
    await save(page);
    const { max, rates, per_tenant } = await cluster.api("GET", "quotas/edited");
    assert.deepEqual([max, rates[0].count, per_tenant.queue], [7, 600, 0]);

    await visit(page, "system/audit");
    const newest = page.locator("tbody tr").first();
    await see(newest, "Save quota");
    await see(newest, "500 tokens per hour (sliding) → 600 tokens per hour (sliding)");
    await link(newest, "edited").click();
    await see(card(page, "Rates"), "0 / 600 tokens");
  },
);

pageTest(
  "deleting a quota names its users, and succeeds without them",
  { failures: /status of 40[49]/ },
  async (page, open) => {
    await define("doomed", {});
    await cluster.api("PUT", "events/holder", { quota: "doomed" });
    await open("quotas/doomed?view=limits");
    await button(page, "Delete").click();
    await button(page.getByRole("dialog"), "Delete").click();
    await see(page.getByRole("dialog"), 'event "holder"');
    await cluster.api("DELETE", "events/holder");
    await confirm(page, "Delete");
    await see(page, "New quota");
    await visit(page, "system/audit");
    await see(row(page, "doomed"), "Delete quota");
    await visit(page, "quotas/doomed");
    await see(page, "Quota not found");
  },
);

pageTest("usage is shown by rate and tenant in its unit, with links", {}, async (page, open) => {
  await define("llm", {
    max: 5,
    rates: [tokens(30000), { count: 50, per_seconds: 7200 }, { count: 9, period: "month" }],
    per_tenant: { max: 2, rates: [tokens(25000)] },
  });
  await permit("llm", { tenant: "acme", cost: { tokens: 20000 } });
  await cluster.api("POST", "quotas/llm/charge", { tenant: "globex", cost: { tokens: 9700 } });
  await open("quotas");
  await see(row(page, "llm"), "29,700 / 30,000 tokens");
  await link(page, "llm").click();
  await see(card(page, "Rates"), "2 / 50 requests");
  const tenants = card(page, "Tenants");
  await hasTexts(cells(tenants, "Running"), ["1 / 2", "0 / 2"]);
  await hasTexts(cells(tenants, "Tokens per hour"), [
    "20,000 / 25,000 tokens",
    "9,700 / 25,000 tokens",
  ]);

  await visit(page, "pools/cap:llm");
  await see(page.locator(".tiles"), "29,700 / 30,000 tokens");
  await link(page, "Quota").click();
  await card(page, "Rates").waitFor();
  await visit(page, "pools/quota:llm%2Frequests%2Fmonth");
  await see(page, "per calendar month");
  await see(page, "Waiting pools");
  await visit(page, "pools");
  await see(row(page, "llm"), "29,700 / 30,000 tokens");
  await see(row(page, "llm (requests per 2h)"), "2 / 50 requests");
});

pageTest("a job explains its tenant's slots, reserve and timeout", {}, async (page, open) => {
  await define("crm", {
    rates: [tokens(1000)],
    per_tenant: { max: 1, rates: [tokens(900)] },
    reserve_percent: 20,
  });
  await permit("crm", { tenant: "acme" });
  const fields = { priority: -1, cost: { tokens: 30 }, queue_timeout_s: 1800 };
  await permit("crm", { id: "second", tenant: "acme", ...fields });
  await open("pools/cap:crm");
  await see(card(page, "Backlog by tenant"), "Tenant's slot");
  await link(card(page, "Queue"), "second").click();
  const why = card(page, "Why it waits");
  await see(why, "Concurrency of tenant acme: 1 running, 1 allowed");
  const rate = 'tokens/1h of tenant "acme" of quota "crm"';
  await see(why, `${rate}: 1 of 900 tokens used`);
  await see(why, "This job costs 30 tokens");
  await see(why, "a reserve of 200 tokens");
  await see(why, /queue timeout ends in (29|30)m/);
  await see(card(page, "Submission"), /^Queue timeout\s*30m$/);
  await see(card(page, "Submission"), /^Cost\s*30 tokens$/);
  await link(why, rate).click();
  await see(row(page, "acme"), "1 / 900 tokens");
});

pageTest(
  "the event editor keeps and changes quotas and the queue timeout",
  { failures: /status of 404/ },
  async (page, open) => {
    await define("first", {});
    await define("other", {});
    await cluster.api("PUT", "events/flow", {
      type: "workflow",
      quota: "first",
      queue_timeout_s: 0,
      nodes: [{ id: "fetch", quota: "first" }],
    });
    async function saves(expected) {
      await save(page);
      const { quota, queue_timeout_s, nodes } = await cluster.api("GET", "events/flow");
      assert.deepEqual([quota, queue_timeout_s, nodes[0].quota], expected);
    }
    await open("events");
    await see(row(page, "flow"), "Quota first");
    await see(row(page, "flow"), "Queue timeout: now or never");
    await link(row(page, "flow"), "Edit").click();
    const node = card(page, "Step fetch");
    await field(page, "Title").fill("Nightly");
    await button(node, "Add retry").click();
    await saves(["first", 0, "first"]);
    await field(node, "Quota").fill("othre");
    await save(page);
    await invalid(page, "nodes[0].quota");
    await field(node, "Quota").fill("other");
    await field(card(page, "Definition"), "Quota").fill("");
    await field(page, "Queue timeout (seconds)").fill("60");
    await saves([undefined, 60, "other"]);
  },
);

pageTest("a submission names a quota, and has one cost field per unit", {}, async (page, open) => {
  await define("chat", { rates: [tokens(1000), tokens(5000, 86400)] });
  await cluster.api("PUT", "events/ask", {});
  await open("events/ask");
  await button(page, "Submit job").click();
  await field(page.getByRole("dialog"), "Quota").fill("chat");
  await field(page, "Cost in tokens").fill("600");
  await see(page, "This job costs 600 tokens");
  await confirm(page, "Submit");
  await link(card(page, "Submission"), "chat").click();
  await hasTexts(card(page, "Rates").locator(".usage"), [
    "600 / 1,000 tokens per hour",
    "600 / 5,000 tokens per day",
  ]);
});

pageTest(
  "a viewer cannot edit a quota, whose names stay text and fit a phone",
  { viewport: { width: 375, height: 700 } },
  async (page, open) => {
    const name = `<u class=markup>a</u>?#%2F${"w".repeat(50)}`;
    const rates = [{ unit: "u".repeat(32), count: 1e12, per_seconds: 3600 }];
    await define(name, { rates: [tokens(5), ...rates], per_tenant: { max: 1, rates } });
    await permit(name, { tenant: name });
    await permit(name, { id: "marked", tenant: name });
    async function check(scope, text) {
      await see(scope, text);
      assert.equal(await page.locator(".markup").count(), 0);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375);
      assert.deepEqual(await page.locator("main button").allTextContents(), []);
    }
    await open("quotas", { key: await cluster.key("wall", "viewer") });
    await check(page, name);
    await gone(link(page, "New quota"));
    await visit(page, "jobs/marked");
    await check(card(page, "Why it waits"), name);
    await page.getByRole("link", { name: `/1h of tenant "${name}"` }).click();
    await check(card(page, "Tenants"), name);
    await link(page, "Limits").click();
    await check(page, "Limits of each tenant");
    assert(await field(page, "Reserve (%)").isDisabled());
  },
);
