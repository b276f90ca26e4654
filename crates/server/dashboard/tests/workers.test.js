// The workers on the Cluster page.
import assert from "node:assert/strict";
import { violations } from "./harness/axe.js";
import { capture, cells, link, row } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

pageTest("a worker is failing from its fifth failure until a success", {}, async (page, open) => {
  await cluster.worker("flaky", 'test "$FERMATA_JOB" = good');
  await cluster.api("PUT", "events/sync", { targets: ["flaky"] });
  async function run(id) {
    await cluster.submit("sync", 1, { id });
    await cluster.api("GET", `jobs/${id}?wait=end`);
  }
  for (const id of ["a", "b", "c", "d"]) await run(id);
  await open("cluster");
  const status = cells(row(page, "flaky"), "Status");
  await hasTexts(status, ["Online"]);
  await run("e");
  await hasTexts(status.locator(".badge"), ["Failing"]);
  assert.deepEqual(await violations(page, "cluster"), []);
  await capture(page, "worker-failing");
  await link(status, "5 attempts in a row").click();
  await hasTexts(cells(page, "Job"), ["e", "d", "c", "b", "a"]);
  await page.goBack();
  await run("good");
  await hasTexts(status, ["Online"]);
});
