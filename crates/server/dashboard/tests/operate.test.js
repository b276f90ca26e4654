import assert from "node:assert/strict";
import {
  button,
  card,
  cells,
  confirm,
  field,
  gone,
  row,
  see,
  stateTab,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";

const PARAMS = '{"id":12345678901234567890123,"2":1.10,"1":1e2}';

pageTest(
  "counts rise as jobs start, and a reset releases the announced jobs",
  {},
  async (page, open) => {
    await cluster.event("rise", hourly(3));
    // The countdown must not depend on the browser's clock.
    await page.clock.setSystemTime(new Date("2001-01-01"));
    await open("pools");
    const pool = row(page, "event:rise");
    await cluster.submit("rise");
    await hasTexts(cells(pool, "Usage"), ["1 / 3"]);
    await cluster.submit("rise", 4);
    await hasTexts(cells(pool, "Usage"), ["3 / 3"]);
    await hasTexts(cells(pool, "Queued"), ["2"]);
    await see(cells(pool, "Expires in"), /^59m/);
    await button(pool, "Reset").click();
    await see(page, "2 queued jobs may start at once");
    await confirm(page, "Reset pool");
    await hasTexts(cells(pool, "Usage"), ["2 / 3"]);
    await hasTexts(cells(pool, "Queued"), ["0"]);
  },
);

pageTest("an expired window disappears", {}, async (page, open) => {
  await cluster.event("brief", { rate: 1000, window: 2, style: "sliding" });
  await open("pools");
  await eventually(async () => {
    await cluster.submit("brief");
    await row(page, "event:brief").getByRole("meter").waitFor({ timeout: 2000 });
  });
  await gone(row(page, "event:brief"));
});

pageTest("pools can be searched and sorted, and show mismatches", {}, async (page, open) => {
  await cluster.event("one", { ...hourly(1), cap_key: "sort-a" });
  await cluster.event("two", { ...hourly(1), cap_key: "sort-b", amount: 2 });
  await cluster.event("three", { ...hourly(1), cap_key: "sort-b", amount: 3 });
  await cluster.event("other", hourly(1));
  for (const event of ["one", "two", "three", "other"]) await cluster.submit(event, 2);
  await open("pools");
  await page.getByRole("searchbox").fill("SORT-");
  await button(page, "Pool or key").click();
  await hasTexts(cells(page, "Pool or key"), ["cap:sort-a", "cap:sort-b"]);
  await button(page, "Queued").click();
  await hasTexts(cells(page, "Pool or key"), ["cap:sort-b", "cap:sort-a"]);
  await see(row(page, "cap:sort-b"), "Mismatch");
});

pageTest("an override is set by keyboard and cleared", {}, async (page, open) => {
  await cluster.event("raise", hourly(1));
  await cluster.submit("raise", 4);
  await open("pools");
  const pool = row(page, "event:raise");
  await button(pool, "Override").press("Enter");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type("3\n");
  await hasTexts(cells(pool, "Usage"), ["3 / 3"]);
  await hasTexts(pool.locator(":focus"), ["Override"]);
  await page.keyboard.press("Enter");
  await button(page, "Clear override").click();
  await see(page, "Clear the override of event:raise?");
  await confirm(page, "Clear override");
  await hasTexts(cells(pool, "Usage"), ["3 / 1"]);
});

pageTest(
  "a pool lists its jobs in order, and a waiting job is explained and cancelled",
  {},
  async (page, open) => {
    await cluster.event("line", { amount: 1 });
    for (const [id, priority] of [
      ["holder", 0],
      ["low", 0],
      ["high", 5],
    ]) {
      await cluster.submit("line", 1, { id, priority, executor: "caller", lease_s: 600 });
    }
    await cluster.api("POST", "jobs/holder/started", { attempt: 1 });
    await open("pools/event:line");
    await hasTexts(cells(card(page, "Queue"), "Job"), ["high", "low"]);
    await hasTexts(cells(card(page, "Running jobs"), "Job"), ["holder"]);
    await card(page, "Usage against the limit").locator("canvas").waitFor();
    await page.getByRole("link", { name: "All jobs" }).click();
    await hasTexts(cells(page, "Job"), ["high", "low", "holder"]);
    await stateTab(page, "Queued").click();
    await hasTexts(cells(page, "Job"), ["low", "high"]);
    await page.getByRole("link", { name: "low" }).click();
    await see(page, "waits behind 1 job");
    await see(card(page, "Why it waits"), "holder");
    await hasTexts(cells(page, "Source"), ["Event", "Event"]);
    await button(page, "Cancel job").click();
    await confirm(page, "Cancel job");
    assert.equal((await cluster.api("GET", "jobs/low")).reason, "cancelled");
  },
);

pageTest(
  "the editor reports errors at the field and keeps what it does not show",
  { failures: /status of (400|412)/ },
  async (page, open) => {
    const definition = JSON.stringify({
      algo: "random",
      targets: ["eu"],
      on_start: { url: `${cluster.nodes[0].url}/livez`, headers: { "x-token": "secret" } },
      limits: [{ type: "job", amount: 1, rate: 5, window: 90, align: "utc", weight: 2 }],
    });
    const before = await cluster.api(
      "PUT",
      "events/edit",
      `{"params":${PARAMS},${definition.slice(1)}`,
    );
    await open("events/edit/edit");
    await field(page, "Rate").fill("1000000000001");
    await button(page, "Save").click();
    await see(page.locator(".field", { has: field(page, "Rate") }), "0 to 1000000000000");
    await field(page, "Rate").fill("100");
    for (const key of ["Home", "Delete", "7"]) await page.keyboard.press(key);
    await button(page, "Save").click();
    await see(page, /^Saved$/);
    const text = await cluster.text("GET", "events/edit");
    assert(text.includes(PARAMS), text);
    const after = JSON.parse(text);
    assert.deepEqual(after, {
      ...before,
      revision: after.revision,
      limits: [{ ...before.limits[0], rate: 700 }],
    });

    await cluster.event("edit", hourly(8));
    await field(page, "Rate").fill("9");
    const sent = page.waitForRequest((request) => request.method() === "PUT");
    await button(page, "Save").click();
    assert.equal((await sent).headers()["if-match"], `"${after.revision}"`);
    await see(page, "Someone else changed this");
    await button(page, "Reload").click();
    await eventually(async () => assert.equal(await field(page, "Rate").inputValue(), "8"));
  },
);

pageTest("the editor sets every limit field of a workflow node", {}, async (page, open) => {
  await cluster.api("PUT", "events/flow", { type: "workflow", nodes: [{ id: "a" }, { id: "b" }] });
  await open("events/flow/edit");
  const node = card(page, "Step b");
  await button(node, "Add job limit").click();
  await button(node, "Add queue").click();
  for (const [label, value] of Object.entries({
    Window: "Per Day",
    Alignment: "UTC",
    Style: "Token bucket",
    Mode: "Wait",
  })) {
    await field(node, label).selectOption({ label: value });
  }
  for (const [label, value] of Object.entries({
    "Max jobs": "4",
    Rate: "50",
    Burst: "2",
    "Shared capacity key": "123",
    "Max queued jobs": "9",
  })) {
    await field(node, label).fill(value);
  }
  await button(page, "Save").click();
  await see(page, /^Saved$/);
  assert.deepEqual((await cluster.api("GET", "events/flow")).nodes, [
    { id: "a", limits: [] },
    {
      id: "b",
      limits: [
        {
          type: "job",
          enabled: true,
          amount: 4,
          rate: 50,
          window: 86400,
          style: "token_bucket",
          burst: 2,
          mode: "wait",
          cap_key: "123",
        },
        { type: "queue", enabled: true, amount: 9 },
      ],
    },
  ]);
});

pageTest("a new event is previewed and submitted with exact parameters", {}, async (page, open) => {
  await open("events");
  await button(page, "New event").click();
  await field(page, "ID").fill("fresh");
  await confirm(page, "Create");
  await card(page, "Definition").waitFor();
  await page.getByRole("link", { name: "Status and results" }).click();
  await button(page, "Submit job").click();
  await field(page, "Parameters (JSON)").fill("{");
  await see(page, "Not valid JSON");
  await field(page, "Parameters (JSON)").fill(PARAMS);
  await see(page, "The job starts now on echo");
  assert.deepEqual((await cluster.api("GET", "jobs?event=fresh")).items, []);
  await confirm(page, "Submit");
  await see(card(page, "Output"), PARAMS);
  await see(card(page, "Parameters"), "12345678901234567890123");
  await see(card(page, "Meta log"), "attempt 1 started on echo");
});

pageTest(
  "the system pages reset counters and windows, and save settings",
  {},
  async (page, open) => {
    await cluster.event("skip", { ...hourly(1), mode: "skip" });
    await cluster.submit("skip", 3);
    await open("system");
    const skipped = page.locator(".counter", { hasText: "Aborted: rate limited" });
    await hasTexts(skipped.locator("b"), ["2"]);
    await button(page, "Reset statistics").click();
    await confirm(page, "Reset statistics");
    await gone(skipped);
    await button(page, "Reset all windows").click();
    await see(page, "may start at once");
    await confirm(page, "Reset all windows");
    await assert.rejects(cluster.api("GET", "windows/event:skip"), /unknown_window/);
    await visit(page, "system/settings");
    await field(page, "Retention (seconds)").fill("7200");
    await button(page, "Save").click();
    await see(page, /^Saved$/);
    assert.equal((await cluster.api("GET", "settings")).retention_s, 7200);
    await button(page, "Change retention").click();
    await field(page, "Failed retention (seconds)").fill("259200");
    await confirm(page, "Set retention");
    await see(card(page, "Failed jobs"), "3d");
    await button(page, "Change budget").click();
    await field(page, "Budget (bytes)").fill(String(2 ** 29));
    await confirm(page, "Set budget");
    await see(page, "/ 512");
    await visit(page, "system/audit");
    await see(row(page, "Reset windows"), "bootstrap@");
  },
);

pageTest(
  "a worker is drained and leadership is transferred",
  { failures: /status of 503/ },
  async (page, open) => {
    await cluster.worker("spare", "true");
    await open("cluster");
    await button(row(page, "spare"), "Drain").click();
    await confirm(page, "Drain");
    await see(row(page, "spare"), "Left");
    const { follower } = await cluster.roles();
    await button(row(page, `Node ${follower.id}`), "Make leader").click();
    await confirm(page, "Make leader");
    await see(row(page, `Node ${follower.id}`), /^Leader$/);
  },
);

pageTest("an open override dialog does not undo a concurrent pause", {}, async (page, open) => {
  await open("pools/cap:contested");
  await button(page, "Override").click();
  await field(page, "Rate").fill("5");
  await cluster.api("PUT", "overrides/cap:contested", { amount: 0 });
  await see(page, "The override changed");
  await button(page, "Set override").click();
  await see(page, "The override changed");
  assert.deepEqual((await cluster.api("GET", "overrides/cap:contested")).override, { amount: 0 });
});

pageTest(
  "a rejected stream is reported with its reason",
  { failures: /status of 400/ },
  async (page, open) => {
    await open("pools");
    await visit(page, `pools/${"x".repeat(300)}`);
    await see(page, /rejected live updates: .*pool/);
    await visit(page, "pools");
    await gone(page.getByText("Data is stale"));
  },
);

// This destroys the cluster, so it runs last.
pageTest(
  "a page on a follower survives a killed leader, and reports a lost quorum",
  { failures: /status of 503/ },
  async (page, open) => {
    await cluster.event("failover", hourly(10));
    await cluster.submit("failover", 1, { id: "before" });
    await cluster.api("GET", "jobs/before?wait=end");
    const { leader, follower } = await cluster.roles();
    await open("pools", { url: follower.url });
    const starts = cells(row(page, "event:failover"), "Usage");
    await hasTexts(starts, ["1 / 10"]);
    await cluster.kill(leader);
    await cluster.submit("failover", 2);
    await hasTexts(starts, ["3 / 10"]);
    await see(page, "● Live");
    await cluster.kill(cluster.nodes.find((node) => node !== follower));
    await see(page, "Data is stale");
    await row(page, "event:failover").waitFor();
  },
);
