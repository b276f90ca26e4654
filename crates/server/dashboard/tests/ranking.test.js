// What needs a person comes first, however long the list is.
import assert from "node:assert/strict";
import { violations } from "./harness/axe.js";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  field,
  row,
  see,
  visit,
} from "./harness/browser.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";
import { charge, define, monthly } from "./harness/quotas.js";

const numbers = (count) => Array.from({ length: count }, (_, n) => 1000 + n);

async function inChunks(items, send) {
  for (let at = 0; at < items.length; at += 50)
    await Promise.all(items.slice(at, at + 50).map(send));
}

async function credit(page, scope) {
  await button(scope, "Credit").click();
  await field(page, "Tokens to add").fill("50");
  assert.deepEqual(await violations(page, "credit"), []);
  await confirm(page, "Credit");
}

pageTest("a spent budget is the first of 61 pools, and offers Credit", {}, async (page, open) => {
  await inChunks(numbers(60), async (n) => {
    await cluster.event(`busy-${n}`, hourly(1));
    await cluster.submit(`busy-${n}`, 2);
  });
  await define("zeta", { rates: [monthly(900)] });
  await charge("zeta", undefined, 900);
  await open("quotas");
  await button(row(page, "zeta"), "Credit").waitFor();
  await capture(page, "quotas-spent");
  await visit(page, "pools");
  await see(page, "61 pools");
  await hasTexts(cells(page, "Pool or key").first().getByRole("link"), ["zeta"]);
  await capture(page, "pools-spent");
  await credit(page, row(page, "zeta"));
  await hasTexts(cells(row(page, "zeta"), "Usage"), ["900 / 950 tokens"]);
});

pageTest("a spent tenant is the first of 25, and offers Credit", {}, async (page, open) => {
  await define("llm", {
    per_tenant: { rates: [monthly(1e6)] },
    plans: { free: { rates: [monthly(10)] } },
  });
  cluster.cli("quota", "assign", "llm", "zoe", "--plan", "free");
  await inChunks(numbers(24), (n) => charge("llm", `t${n}`, n));
  await charge("llm", "zoe", 10);
  await open("quotas/llm");
  const tenants = card(page, "Tenants");
  await see(tenants, "Page 1 of 3");
  await hasTexts(cells(tenants, "Tenant").first().getByRole("link"), ["zoe"]);
  await hasTexts(cells(tenants, "Tenant").locator(".badge"), ["Spent"]);
  await capture(page, "tenants-spent");
  await credit(page, row(page, "zoe"));
  assert.equal((await cluster.api("GET", "quotas/llm/tenants/zoe")).rates[0].remaining, 50);
});

pageTest("the Overview ranks 1,200 events, and counts 1,915 jobs", {}, async (page, open) => {
  // Half a year away, so that none is due during the test.
  const month = ((new Date().getUTCMonth() + 6) % 12) + 1;
  const schedule = (id, day) =>
    cluster.api("PUT", `events/${id}`, { schedule: [`0 0 ${day} ${month} *`] });
  await inChunks(numbers(1200), (n) => schedule(`report-${n}`, 20));
  await schedule("z-soonest", 10);
  await cluster.worker("failing", "exit 1", ["--event=z-broken"]);
  await cluster.api("PUT", "events/z-broken", {});
  await cluster.submit("z-broken", 1, { id: "broken" });
  await cluster.api("GET", "jobs/broken?wait=end");
  await define("mail", { max: 1 });
  await cluster.api("PUT", "events/z-send", { quota: "mail" });
  await cluster.api("PUT", "pauses/mail", {});
  const jobs = numbers(1915).map((n) => ({ event: "z-send", tenant: `t${n}` }));
  for (const part of [jobs.slice(0, 1000), jobs.slice(1000)])
    await cluster.api("POST", "jobs", { jobs: part });

  await open("");
  const events = card(page, "Events");
  await see(events, "of 1,263 events");
  const names = await cells(events, "Event").allTextContents();
  assert.deepEqual(names.slice(0, 2), ["z-broken", "z-send"]);
  await hasTexts(cells(row(page, "z-send"), "Queued").first(), ["1,915"]);
  await see(page.locator(".tile", { hasText: "Next run" }), "z-soonest");
  await capture(page, "overview-many");
});
