// What the Cluster and statistics pages show of a failover.
import assert from "node:assert/strict";
import { capture, card, cells, see, visit } from "./harness/browser.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";

/** Leaves a job starting, because its caller never confirms the start. */
async function leaveStarting(event, id) {
  await cluster.submit(event, 1, { id, executor: "caller", lease_s: 600 });
  assert.equal((await cluster.api("GET", `jobs/${id}`)).state, "starting");
}

pageTest(
  "a failover is listed with the starts that it refunded",
  { failures: /status of 503/ },
  async (page, open) => {
    await cluster.api("PUT", "settings", { start_timeout_s: 600 });
    await cluster.event("rated", hourly(5));
    await cluster.event("unrated", {});
    await leaveStarting("rated", "counted");
    await leaveStarting("unrated", "uncounted");
    // A pause keeps the jobs from starting again, so that a further election refunds nothing.
    for (const event of ["rated", "unrated"])
      await cluster.api("PUT", `overrides/event:${event}`, { amount: 0 });
    const { leader, follower } = await cluster.roles();
    await open("cluster", { url: follower.url });
    await cluster.kill(leader);
    const change = card(page, "Changes of leader")
      .getByRole("row")
      .filter({ has: cells(page, "Starts refunded").getByText(/^1$/) });
    await hasTexts(cells(change, "Jobs requeued"), ["2"]);
    const { leader_changes } = await cluster.api("GET", "cluster");
    const successor = leader_changes.find(({ refunded }) => refunded).leader;
    await hasTexts(cells(change, "New leader"), [`Node ${successor}`]);
    await capture(page, "failover-cluster");

    await visit(page, "system");
    await see(page, "1 refunded");
    const counters = card(page, "Refunded starts").locator(".counter");
    await hasTexts(counters.locator("span, b"), ["Change of leader", "1"]);
    await capture(page, "failover-statistics");
  },
);
