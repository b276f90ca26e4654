// An admin's filter for a worker's events.
import assert from "node:assert/strict";
import { button, capture, cells, confirm, field, row, see } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

async function limit(page, worker, events) {
  await button(row(page, worker), "Limit events").click();
  await field(page, "Events").fill(events);
  await confirm(page, "Set events");
}

pageTest(
  "a worker gets only the events that an admin lists",
  { failures: /status of 400/ },
  async (page, open) => {
    for (const id of ["sync", "mail"]) await cluster.event(id, {});
    await open("cluster");
    await button(row(page, "echo"), "Limit events").click();
    await field(page, "Events").fill("Nightly sync");
    await button(page, "Set events").click();
    await see(page.locator(".field"), "A-Z a-z");
    await capture(page, "worker-events-dialog");
    await confirm(page, "Close");
    await limit(page, "echo", "sync, ");
    await hasTexts(cells(page, "Only events"), ["sync"]);
    await capture(page, "worker-events");
    await cluster.submit("mail", 1, { id: "left" });
    await cluster.submit("sync", 1, { id: "taken" });
    assert.equal((await cluster.api("GET", "jobs/taken?wait=end")).result, "succeeded");
    assert.equal((await cluster.api("GET", "jobs/left")).state, "queued");
    await limit(page, "echo", "");
    assert.equal((await cluster.api("GET", "jobs/left?wait=end")).result, "succeeded");
    assert.equal((await cluster.api("GET", "servers/echo")).max_jobs, 8);
  },
);

pageTest("an admin's list is kept apart from the worker's own", {}, async (page, open) => {
  await cluster.worker("picky", "true", ["--event=sync"]);
  await open("cluster");
  await limit(page, "picky", "sync");
  assert.deepEqual((await cluster.api("GET", "servers/picky")).admin_events, ["sync"]);
  await limit(page, "picky", "mail");
  await see(page, "picky takes none of these events, so it gets no jobs.");
});
