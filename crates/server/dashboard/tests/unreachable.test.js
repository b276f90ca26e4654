// Pages that load while the node does not answer.
import assert from "node:assert/strict";
import { capture, see, tile, visit } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { charge, define, tokens } from "./harness/quotas.js";

const PATHS = [
  "jobs",
  "events",
  "events/nightly",
  "pools",
  "pools/cap:llm",
  "quotas",
  "quotas/llm",
  "quotas/llm/tenants/acme",
  "overrides",
  "cluster",
  "system",
  "system/settings",
  "system/keys",
  "system/audit",
];

pageTest("no page shows a figure that it lacks", { failures: /\/v1\// }, async (page, open) => {
  await cluster.api("PUT", "events/nightly", { schedule: ["0 2 * * *"] });
  await define("llm", { rates: [tokens(1000)] });
  await charge("llm", "acme", 10);
  await open("system/keys");
  await page.route("**/v1/**", (route) => route.abort());
  await visit(page, "");
  await see(page, "Data is stale");
  for (const label of ["Failed", "Running", "Queued", "Next run"]) {
    await hasTexts(tile(page, label), ["–"]);
  }
  await capture(page, "overview-unreachable");
  for (const path of ["overview", ...PATHS]) {
    await visit(page, path);
    // Two frames later, the page of this path has been rendered.
    await page.evaluate(
      () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
    );
    await see(page.locator("main"), /did not respond|Loading…/);
    const text = await page.locator("main").innerText();
    assert.doesNotMatch(text, /\b0\b|\bNothing\b|\bNone\b|\bNo \w+/, `${path}: ${text}`);
  }

  await visit(page, "");
  await page.unroute("**/v1/**");
  await hasTexts(tile(page, "Failed"), ["0"]);
  await see(page.locator(".tile", { hasText: "Next run" }), "nightly");
});
