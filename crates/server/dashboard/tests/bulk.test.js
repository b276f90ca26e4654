// A bulk action affects only the jobs that its dialog described.
import assert from "node:assert/strict";
import { violations } from "./harness/axe.js";
import { button, capture, card, confirm, field, gone, link, see } from "./harness/browser.js";
import { cluster, pageTest } from "./harness/fixture.js";
import { holdRequest } from "./harness/network.js";

/** Submits `EVENT-from` to `EVENT-to`. */
function submit(event, from, to, fields) {
  const ids = Array.from({ length: to - from + 1 }, (_, index) => `${event}-${from + index}`);
  return cluster.api("POST", "jobs", { jobs: ids.map((id) => ({ id, event, ...fields })) });
}

async function pausedEvent(id) {
  await cluster.api("PUT", `events/${id}`, {
    limits: [
      { type: "queue", amount: 5000 },
      { type: "job", amount: 1 },
    ],
  });
  await cluster.api("PUT", `pauses/event:${id}`, {});
}

async function idsOf(query) {
  return (await cluster.api("GET", `jobs?${query}`)).items.map(({ id }) => id);
}

pageTest("ticks survive paging, and later jobs are not cancelled", {}, async (page, open) => {
  await pausedEvent("mail");
  await submit("mail", 1, 72);
  await open("jobs?event=mail&state=queued");
  await field(page, "Select mail-2").check();
  await field(page, "Select mail-3").check();
  await button(page, "Next").click();
  await field(page, "Select mail-60").check();
  await see(page, "2 selected not on this page");
  await capture(page, "bulk-ticks");
  await button(page, "Cancel all except selected").click();
  await see(page, "69 jobs will be cancelled.");
  await see(page.getByRole("dialog"), "mail-2, mail-3, mail-60");
  assert.deepEqual(await violations(page, "except"), []);
  await capture(page, "bulk-except");
  await submit("mail", 73, 74);
  await cluster.api("POST", "jobs/mail-3/cancel");
  await button(page, "Cancel 69 jobs").click();
  await see(page, /^69 jobs cancelled\.$/);
  assert.deepEqual(await idsOf("event=mail&state=queued"), [
    "mail-2",
    "mail-60",
    "mail-73",
    "mail-74",
  ]);
});

pageTest("ticks survive new rows and another order", {}, async (page, open) => {
  await pausedEvent("feed");
  await submit("feed", 1, 3);
  await open("jobs?event=feed&state=queued&order=newest");
  await field(page, "Select feed-1").check();
  await submit("feed", 4, 60);
  await gone(link(page, "feed-1"));
  await field(page, "Select feed-60").check();
  await field(page, "Order").selectOption("Oldest first");
  assert(await field(page, "Select feed-1").isChecked());
  await button(page, "Cancel 2 selected").click();
  await see(page.getByRole("dialog"), "feed-1, feed-60");
  assert.deepEqual(await violations(page, "selected"), []);
  await confirm(page, "Cancel 2 jobs");
  assert.deepEqual(await idsOf("event=feed&state=aborted"), ["feed-1", "feed-60"]);
  await button(page, "Cancel all").waitFor();

  await button(page, "Next").click();
  await field(page, "Select feed-59").check();
  await button(page, "Previous").click();
  await field(page, "Select feed-2").waitFor();
  await field(page, "Select all on this page").check();
  await button(page, "Cancel 51 selected").waitFor();
  await button(page, "Clear selection").click();
  await button(page, "Cancel all").waitFor();
});

pageTest("later failures are neither rerun nor dismissed", {}, async (page, open) => {
  await cluster.worker("failing", "echo refused; exit 1");
  await cluster.event("ask", {}, { targets: ["failing"] });
  const ended = (number) => cluster.api("GET", `jobs/ask-${number}?wait=end`);
  await submit("ask", 1, 2);
  // These are older than the dialog, but fail only after it has counted.
  await submit("ask", 3, 4, { delay_s: 3600 });
  async function fail(number) {
    await cluster.api("POST", `jobs/ask-${number}/promote`, {});
    assert.equal((await ended(number)).result, "failed");
  }
  await Promise.all([1, 2].map(ended));
  await open("jobs?event=ask&result=failed");
  await button(page, "Rerun all").click();
  await see(page, "2 jobs will be rerun.");
  await fail(3);
  await cluster.api("PUT", "pauses/event:ask", {});
  await button(page, "Rerun 2 jobs").click();
  await see(page, /^2 jobs rerun\.$/);
  await confirm(page, "Close");
  assert.deepEqual(await idsOf("event=ask&result=failed&retried=false"), ["ask-3"]);

  await cluster.api("POST", "cancel", { event: "ask", state: "queued" });
  await cluster.api("DELETE", "pauses/event:ask");
  await button(card(page, "Failures by error"), "Dismiss").click();
  await see(page, "1 job will be dismissed.");
  await fail(4);
  await button(page, "Dismiss 1 job").click();
  await see(page, /^1 job dismissed\.$/);
  assert.deepEqual(await idsOf("event=ask&dismissed=true"), ["ask-3"]);
});

pageTest("a kept job that has ended is no error", {}, async (page, open) => {
  await pausedEvent("brief");
  await submit("brief", 1, 3);
  await open("jobs?event=brief&state=queued");
  await field(page, "Select brief-1").check();
  await field(page, "Select brief-2").check();
  await cluster.api("POST", "jobs/brief-1/cancel");
  await gone(link(page, "brief-1"));
  await button(page, "Cancel all except selected").click();
  await button(page, "Cancel 1 job").click();
  await see(page, /^1 job cancelled\.$/);
  assert.deepEqual(await idsOf("event=brief&state=queued"), ["brief-2"]);
});

pageTest("a job that starts after the count is not stopped", {}, async (page, open) => {
  await cluster.event("slot", { amount: 2 });
  await submit("slot", 1, 3, { executor: "caller", confirm: true, lease_s: 600 });
  await open("jobs?event=slot&state=active");
  await button(page, "Cancel all").click();
  await see(page, "2 jobs will be cancelled.");
  await cluster.api("PUT", "overrides/event:slot", { amount: 3 });
  await link(page, "slot-3").waitFor();
  await button(page, "Cancel 2 jobs").click();
  await see(page, /^2 jobs cancelled\.$/);
  assert.equal((await cluster.api("GET", "jobs/slot-3")).cancel, false);
});

// This kills a node, so it runs last.
pageTest("a cancellation continues after a failover", { failures: /./ }, async (page, open) => {
  await pausedEvent("big");
  for (const from of [1, 801, 1601]) await submit("big", from, from + 799);
  const { leader } = await cluster.roles();
  await open("jobs?event=big&state=queued");
  await field(page, "Select big-1").check();
  await button(page, "Cancel all except selected").click();
  await see(page, "2,399 jobs will be cancelled.");
  let steps = 0;
  const second = await holdRequest(page, (it) => it.url().endsWith("/cancel") && ++steps === 2);
  await button(page, "Cancel 2,399 jobs").click();
  // The leader commits the step, and dies before the page has the response.
  const route = await second.arrived;
  await route.fetch();
  await cluster.kill(leader);
  await route.abort();
  await see(page, "At least 1,000 jobs cancelled so far.");
  await capture(page, "bulk-interrupted");
  await submit("big", 2401, 2402);
  await button(page, "Continue").click();
  await see(
    page,
    "Finished: 1,399 jobs cancelled, plus any that the interrupted request cancelled.",
  );
  assert.deepEqual(await idsOf("event=big&state=queued"), ["big-1", "big-2401", "big-2402"]);
});
