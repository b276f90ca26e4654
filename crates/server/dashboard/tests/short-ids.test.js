// The end of a generated job ID, in the search box.
import assert from "node:assert/strict";
import { violations } from "./harness/axe.js";
import { capture, field, link, see, visit } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

const FIRST = "01a2f607-2d2c-7115-8781-d39cff3d4149";
const SECOND = "01a2f607-2d2c-7115-8781-0000ff3d4149";
const options = { failures: /404/ };

async function search(page, text) {
  await visit(page, "jobs");
  await field(page, "Job ID").fill(text);
  await field(page, "Job ID").press("Enter");
}

pageTest("a short ID opens its job, or offers those that share it", options, async (page, open) => {
  await cluster.api("PUT", "events/sync", {});
  for (const id of [FIRST, SECOND]) await cluster.submit("sync", 1, { id });
  await open("jobs");
  await search(page, "…1-d39cff3d4149");
  await hasTexts(page.locator("h1"), [FIRST]);

  await search(page, "ff3d4149");
  const dialog = page.getByRole("dialog");
  await hasTexts(dialog.getByRole("link"), [FIRST, SECOND]);
  assert.deepEqual(await violations(page, "ambiguous ID"), []);
  await capture(page, "short-id-ambiguous");
  await link(dialog, SECOND).click();
  await hasTexts(page.locator("h1"), [SECOND]);
});

pageTest("a short ID finds only the reader's own jobs", options, async (page, open) => {
  const key = await cluster.key("team", "submitter", { read: "own", events: ["sync"] });
  const own = "01a2f607-2d2c-7115-8781-1111ff3d4149";
  const response = await fetch(`${cluster.nodes[0].url}/v1/jobs`, {
    method: "POST",
    headers: { Authorization: `Bearer ${key}`, "Content-Type": "application/json" },
    body: JSON.stringify({ id: own, event: "sync" }),
  });
  assert(response.ok, await response.text());
  await open("jobs", { key });
  await search(page, "ff3d4149");
  await hasTexts(page.locator("h1"), [own]);
  await search(page, "d39cff3d4149");
  await see(page, /not found/i);
  assert(!(await page.locator("main").innerText()).includes(FIRST));
});
