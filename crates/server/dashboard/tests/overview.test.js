// The first page and the navigation.
import assert from "node:assert/strict";
import { button, capture, card, cells, confirm, link, row, see, visit } from "./harness/browser.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";
import { charge, define, monthly, tokens } from "./harness/quotas.js";

const names = (page) => cells(page, "Pool or key").getByRole("link");

pageTest("a pool with room is under Pools, and not on the first page", {}, async (page, open) => {
  await open("");
  await see(page, "No events yet");
  const tabs = page.getByRole("navigation", { name: "Main" }).getByRole("link");
  const first = (await tabs.allTextContents()).slice(0, 5);
  assert.deepEqual(first, ["Overview", "Jobs", "Events", "Pools", "Quotas"]);
  await cluster.event("calm", hourly(5));
  await cluster.submit("calm", 2);
  await see(row(page, "calm"), "Succeeded");
  await see(card(page, "Limits that hold up work"), "None.");
  assert.doesNotMatch(await page.locator("main").innerText(), /quota/i);
  await link(page, "All pools").click();
  const pool = row(page, "event:calm");
  await hasTexts(cells(pool, "Usage"), ["2 / 5"]);
  await see(cells(pool, "Window"), "Per hour");
  await see(cells(pool, "Expires in"), /^59m/);
});

pageTest("quotas and pools that hold up work share one table", {}, async (page, open) => {
  await define("unrelated", { rates: [tokens(1000)] });
  await cluster.event("sync", { ...hourly(2), cap_key: "crm" });
  await cluster.submit("sync", 5);
  await open("");
  await hasTexts(names(page), ["cap:crm"]);
  await hasTexts(cells(page, "Usage"), ["2 / 2"]);

  await define("spent", { rates: [{ count: 50, per_seconds: 3600 }, monthly(900)] });
  await charge("spent", undefined, 900);
  await cluster.api("POST", "quotas/spent/overrides", {
    rates: [{ count: 40, per_seconds: 3600 }],
  });
  await hasTexts(names(page), ["spent", "cap:crm"]);
  await hasTexts(cells(row(page, "spent"), "Usage"), ["900 / 900 tokens"]);
  await see(row(page, "spent"), "Override: 40 requests per hour instead of 50");
  await capture(page, "overview");

  await button(row(page, "cap:crm"), "Reset").click();
  await confirm(page, "Reset pool");
  await hasTexts(cells(row(page, "cap:crm"), "Queued"), ["1"]);
});

pageTest("bookmarks of earlier home pages keep working", {}, async (page, open) => {
  await open("?search=crm&sort=id");
  await hasTexts(page.locator("h1"), ["Rate limit pools"]);
  await hasTexts(names(page), ["cap:crm"]);
  await visit(page, "?name=unrel");
  await hasTexts(cells(page, "Quota"), ["unrelated"]);
  await link(page, "fermata").click();
  await hasTexts(page.locator("h1"), ["Overview"]);
});

pageTest(
  "every tab fits a phone",
  { viewport: { width: 375, height: 700 } },
  async (page, open) => {
    await open("");
    const { x, width } = await link(page, "System").boundingBox();
    assert(x + width <= 375);
  },
);

pageTest("many quotas hide neither pools nor a quota in trouble", {}, async (page, open) => {
  await Promise.all(Array.from({ length: 60 }, (_, n) => define(`q${100 + n}`, { max: 1 })));
  for (let n = 130; n < 160; n++) await cluster.api("POST", `quotas/q${n}/backoff`, { for_s: 600 });
  await open("");
  await see(row(page, "q130"), /^Backing off$/);
  await see(row(page, "spent"), /^Spent$/);
  await row(page, "cap:crm").waitFor();
  await see(page, "These rows need the most attention");
});
