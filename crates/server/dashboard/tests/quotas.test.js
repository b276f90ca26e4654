import assert from "node:assert/strict";
import { button, card, cells, confirm, field, gone, row, see, visit } from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";

const bucket = (key, count) => ({
  type: "rate",
  key,
  count,
  per_seconds: 3600,
  style: "sliding",
  mode: "wait",
});

pageTest("a backoff is set, explained and cleared", {}, async (page, open) => {
  await cluster.event("calm", {});
  await open("pools/event:calm");
  await button(page, "Back off").click();
  await field(page, "Duration (seconds)").fill("1800");
  await confirm(page, "Set backoff");
  await see(page, /backoff · ends in 29m/);
  await cluster.submit("calm", 1, { id: "held" });
  await visit(page, "jobs/held");
  await see(card(page, "Why it waits"), "no limit in event:calm");
  await see(card(page, "Why it waits"), /Backoff ends in 29m/);
  await visit(page, "pools");
  await see(row(page, "event:calm"), /^Backing off$/);
  await visit(page, "pools/event:calm");
  await button(page, "Clear backoff").click();
  await confirm(page, "Clear backoff");
  await gone(page.getByText(/^Backing off$/));
  await visit(page, "jobs/held");
  await see(page, "Succeeded");
});

pageTest("a bucket is listed only until its backoff ends", {}, async (page, open) => {
  await open("pools");
  await cluster.api("POST", "windows/rate:idle/backoff", { for_s: 5 });
  await see(row(page, "rate:idle"), /^Backing off$/);
  await see(row(page, "rate:idle"), "No open window");
  await gone(row(page, "rate:idle"));
});

pageTest("a submitter backs off only its own keys, and clears none", {}, async (page, open) => {
  const key = await cluster.key("app", "submitter", { limits: true, capacity_keys: ["own"] });
  await open("pools/rate:own", { key });
  await button(page, "Back off").click();
  await confirm(page, "Set backoff");
  await see(page, /^Backing off$/);
  await hasTexts(page.locator("main button"), ["Back off"]);
  await visit(page, "pools/quota:own%2Ftokens%2Fmonth");
  await see(page, "This pool has no window");
  await hasTexts(page.locator("main button"), ["Back off"]);
  await visit(page, "pools/rate:other");
  await see(page, "This pool has no window");
  await hasTexts(page.locator("main button"), []);
});

pageTest(
  "a pool lists its tenants, whose names stay text and fit a phone",
  { viewport: { width: 375, height: 700 } },
  async (page, open) => {
    const markup = `<u class=markup>${"w".repeat(60)}</u>`;
    await cluster.event("turns", hourly(1));
    await cluster.submit("turns", 4, { tenant: "acme" });
    await cluster.submit("turns", 1, { id: "marked", tenant: markup });
    async function check(scope) {
      await see(scope, markup);
      assert.equal(await page.locator(".markup").count(), 0);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375);
    }
    await open("pools");
    await see(row(page, "event:turns"), "2 tenants");
    await visit(page, "pools/event:turns");
    const tenants = card(page, "Backlog by tenant");
    await hasTexts(cells(tenants, "Tenant"), ["acme", markup]);
    await hasTexts(cells(tenants, "Queued"), ["3", "1"]);
    await see(tenants, /^Window$/);
    await check(tenants);
    await tenants.getByRole("link", { name: "marked" }).click();
    await check(card(page, "Why it waits"));
    await check(card(page, "Submission"));
    await visit(page, "jobs?event=turns");
    await check(cells(page, "Tenant"));
  },
);

pageTest(
  "a waiting job shows its cost and the job that reserves the rate",
  {},
  async (page, open) => {
    for (const id of ["large", "small"]) {
      await cluster.api("PUT", `events/${id}`, { limits: [bucket("tokens", 1e12)] });
    }
    await cluster.submit("large", 1, { cost: { "rate:tokens": 1e12 - 100 } });
    await cluster.submit("large", 1, { id: "essay", cost: { "rate:tokens": 1e12 } });
    await cluster.submit("small", 1, { id: "title", cost: { "rate:tokens": 20 } });
    await open("pools");
    const usage = cells(page.locator("tr", { hasText: /^rate:tokens/ }), "Usage");
    await hasTexts(usage, ["999.9B / 1T"]);
    await usage.getByTitle("999,999,999,900").waitFor();
    await visit(page, "jobs?event=small");
    await hasTexts(cells(page, "Cost"), ["20 in rate:tokens"]);
    await visit(page, "jobs/title");
    const why = card(page, "Why it waits");
    await see(why, "999,999,999,900 of 1,000,000,000,000 used");
    await see(why, "This job costs 20");
    await see(why, /Reserved by\s*essay/);
  },
);

pageTest("a throttled job counts its throttles", {}, async (page, open) => {
  await cluster.event("vendor", hourly(5));
  await cluster.submit("vendor", 1, { id: "refused", executor: "caller", lease_s: 600 });
  await cluster.api("POST", "jobs/refused/started", { attempt: 1 });
  await cluster.api("POST", "jobs/refused/completed", {
    attempt: 1,
    code: 1,
    throttled: { retry_after_s: 600 },
  });
  await open("jobs?event=vendor");
  await hasTexts(cells(page, "Throttles"), ["1"]);
  await visit(page, "jobs/refused");
  await see(card(page, "Attempts"), /^Throttles\s*1$/);
  await see(card(page, "Why it waits"), "Backoff ends in");
});

pageTest(
  "a submission sets a tenant and a cost, and drops inherited rates",
  { failures: /status of 400/ },
  async (page, open) => {
    await cluster.api("PUT", "events/chat", { limits: [bucket("chat", 1000)] });
    await open("events/chat");
    await button(page, "Submit job").click();
    await field(page.getByRole("dialog"), "Tenant").fill("acme");
    const cost = field(page, "Cost in rate:chat");
    await cost.fill("1001");
    await page.locator("[name='cost.rate:chat'][aria-invalid=true]").waitFor();
    await cost.fill("600");
    await see(page, "This job costs 600");
    await confirm(page, "Submit");
    await see(card(page, "Submission"), "acme");
    await see(card(page, "Submission"), "600 in rate:chat");

    await visit(page, "events/chat");
    await button(page, "Submit job").click();
    await cost.waitFor();
    await field(page.getByRole("dialog"), "Inherited shared rates").selectOption("Drop");
    await gone(cost);
    await confirm(page, "Submit");
    await see(card(page, "Limits"), "Drops inherited shared rates");
  },
);

pageTest("the editor keeps and changes inherit_rates, and saves 10^12", {}, async (page, open) => {
  await cluster.event("own", hourly(1), { inherit_rates: false });
  async function save(inherits) {
    const saved = page.waitForResponse((response) => response.request().method() === "PUT");
    await button(page, "Save").click();
    await saved;
    await page.locator("button[aria-disabled=false]").waitFor();
    await eventually(async () => {
      const event = await cluster.api("GET", "events/own");
      assert.deepEqual([event.inherit_rates, event.limits[0].rate], [inherits, 1e12]);
    });
  }
  await open("events/own/edit");
  await field(page, "Rate").fill("1000000000000");
  await see(page, "1,000,000,000,000");
  await save(false);
  await field(page, "Inherited shared rates").selectOption("Apply");
  await save(undefined);
  await field(page, "Inherited shared rates").selectOption("Drop");
  await save(false);
});
