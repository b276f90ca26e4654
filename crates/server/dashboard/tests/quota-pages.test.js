// What the list of quotas and a quota's page show.
import assert from "node:assert/strict";
import { button, card, cells, field, link, row, see, tile, visit } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { charge, define, monthly, permit, showsNoIds, tokens } from "./harness/quotas.js";

const REQUESTS = { count: 500, per_seconds: 3600 };
const numbered = (prefix, length) => Array.from({ length }, (_, n) => `${prefix}${100 + n}`);

pageTest("the list has one row per quota, with trouble first", {}, async (page, open) => {
  await open("quotas");
  await see(page, "No quotas yet");
  await define("idle", { rates: [REQUESTS] });
  await define("llm", { rates: [REQUESTS, monthly(100_000), tokens(200_000, 7200)] });
  await charge("llm", "acme", 89_000);
  await permit("llm", { cost: { tokens: 20_000 } });
  await hasTexts(cells(page, "Quota"), ["llm", "idle"]);
  await see(row(page, "llm"), "89,000 / 100,000 tokens per calendar month");
  await see(row(page, "llm"), "the next job needs");
  await see(row(page, "llm"), "Drains in");
  await page.reload();
  await see(row(page, "llm"), "Up to 89,000 tokens/min");
  await see(row(page, "idle"), "Not used");
  await showsNoIds(page);
});

pageTest(
  "a backlog's jobs and actions are within reach on a small screen",
  {},
  async (page, open) => {
    await define("narrow", { rates: [tokens(1000)] });
    await charge("narrow", "acme", 900);
    await permit("narrow", { id: "narrow-waiter", cost: { tokens: 500 } });
    await open("pools?search=narrow");
    for (const width of [800, 1200]) {
      await page.setViewportSize({ width, height: 900 });
      const action = await button(page, "Override").first().boundingBox();
      const table = await page.locator(".scroll").boundingBox();
      assert(action.x + action.width <= table.x + table.width, `clipped at ${width} px`);
    }
    await visit(page, "quotas/narrow");
    await link(page, "All jobs").waitFor();
    await link(tile(page, "Queued"), "1").click();
    await page.waitForURL(/#\/jobs\?quota=narrow&state=queued$/);
    await row(page, "narrow-waiter").waitFor();
  },
);

pageTest("tenants rank by the scarcest rate, on the first screen", {}, async (page, open) => {
  await define("ranked", { rates: [REQUESTS, tokens(90_000), monthly(5e7)] });
  for (let take = 0; take < 10; take++) await charge("ranked", "chatty", 20);
  await charge("ranked", "heavy", 89_000);
  await open("quotas/ranked");
  await hasTexts(cells(page, "Tokens in the last 1h"), ["89,000 (99%)", "200 (<1%)"]);
  const { y, height } = await row(page, "heavy").boundingBox();
  assert(y + height < page.viewportSize().height);
  const chart = card(page, "Usage by tenant");
  await link(page, "This month").click();
  await card(page, "Starts per day").waitFor();
  await hasTexts(chart.locator("li"), ["heavy 89,000 (99%)", "chatty 200 (<1%)"]);
  await see(chart, "Tokens by day");
  await chart.locator("canvas").waitFor();
  await see(page, "Days and months begin in Etc/GMT");
  await link(page, "Live").click();
  await see(page, "Tokens per hour, up to 5 minutes");
  await showsNoIds(page);
});

pageTest("tenants beyond the first page of names are ranked and found", {}, async (page, open) => {
  await define("crowd", { per_tenant: { rates: [tokens(1000)] } });
  await Promise.all(numbered("t", 210).map((tenant) => charge("crowd", tenant, 1)));
  await charge("crowd", "zeta", 900);
  await open("quotas/crowd");
  await hasTexts(cells(page, "Tokens per hour").first(), ["900 / 1,000 tokens"]);
  await field(page, "Search tenants").fill("t309");
  await hasTexts(cells(page, "Tokens per hour"), ["1 / 1,000 tokens"]);
});

pageTest("with many quotas, only the charts on the screen load", {}, async (page, open) => {
  await Promise.all(numbered("q", 120).map((name) => define(name, { rates: [REQUESTS] })));
  await cluster.api("POST", "windows/cap:q219/backoff", { for_s: 600 });
  const charts = new Set();
  page.on("request", (request) => {
    const { pathname } = new URL(request.url());
    if (pathname.includes("/usage/")) charts.add(pathname);
  });
  await open("quotas");
  await see(row(page, "q100"), "Not used");
  await see(page.locator(".notice", { hasText: "In trouble on other pages" }), "q219");
  assert(charts.size < 20, `${charts.size} charts loaded`);
  await button(page, "Next").click();
  await row(page, "q160").waitFor();
  await field(page, "Quota starts with").fill("q200");
  await hasTexts(cells(page, "Quota"), ["q200"]);
});
