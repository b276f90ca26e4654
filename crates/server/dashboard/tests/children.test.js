// The values of jobs, and the children that they spawn.
import assert from "node:assert/strict";
import { test } from "node:test";
import { violations } from "./harness/axe.js";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  field,
  link,
  see,
  visit,
} from "./harness/browser.js";
import { BINARY } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

const ERROR = "ValueError: <u>bad</u> customer";
const PHONE = { width: 390, height: 844 };

const ended = (id) => cluster.api("GET", `jobs/${id}?wait=end`);
const fact = (page, name) => page.locator(`dt:text-is("${name}") + dd`);
const state = (page) => page.locator(".page-header .badge");
const children = (page, column) => cells(card(page, "Children"), column);
const overflows = (locator) => locator.evaluate((it) => it.scrollWidth > it.clientWidth);

/** Defines an event whose own worker runs `script`. */
async function define(event, script) {
  await cluster.worker(event, script);
  await cluster.api("PUT", `events/${event}`, { targets: [event] });
}

/** A script that spawns these children, each given as an event or a submission. */
function spawning(...children) {
  const lines = children.map((child, at) => {
    const fields = typeof child === "string" ? { event: child } : child;
    return JSON.stringify({ ...fields, tenant: `customer-${at}` });
  });
  return `echo '${lines.join("\n")}' | '${BINARY}' report --spawn -`;
}

test("the cluster has events that succeed, fail and wait", async () => {
  await cluster.api("PUT", "events/ok", { targets: ["echo"] });
  await define("bad", `echo '${ERROR}'; exit 3`);
  await cluster.event("late", {}, { targets: ["late"] });
});

pageTest("a job shows its value as text, or why it has none", {}, async (page, open) => {
  const value = '{"id":12345678901234567890,"name":"<b>acme</b>"}';
  await define("returns", `'${BINARY}' report --value '${value}'`);
  await define("large", `'${BINARY}' report --value '"${"a".repeat(70_000)}"'; true`);
  for (const event of ["returns", "large", "ok"]) {
    await cluster.submit(event, 1, { id: `${event}-1` });
    await ended(`${event}-1`);
  }
  await open("jobs/returns-1");
  await hasTexts(card(page, "Value").locator("pre"), [
    '{\n  "id": 12345678901234567890,\n  "name": "<b>acme</b>"\n}',
  ]);
  assert.deepEqual(await violations(page, "value"), []);
  await capture(page, "job-value");
  await visit(page, "jobs/large-1");
  await see(card(page, "Value"), /The value was not stored: .*bytes/);
  await hasTexts(state(page), ["Succeeded"]);
  await capture(page, "job-value-error");
  await visit(page, "jobs/ok-1");
  await hasTexts(fact(page, "Event"), ["ok"]);
  assert.equal(await card(page, "Value").count(), 0);
});

pageTest("a parent shows its children as they progress", {}, async (page, open) => {
  await define("fan", spawning("bad", "bad", ...Array(50).fill("ok"), ...Array(8).fill("late")));
  await cluster.submit("fan", 1, { id: "fan-1" });
  await open("jobs/fan-1");
  const progress = card(page, "Progress of children");
  await see(progress, "52 of 60 ended");
  await see(progress, "50 succeeded, 2 failed");
  await see(progress, "At this pace");
  assert.equal(await progress.getByRole("progressbar").getAttribute("aria-valuenow"), "52");
  await hasTexts(state(page), ["Waiting for children"]);
  await hasTexts(fact(page, "Worker"), ["None (ran on fan)"]);
  await hasTexts(card(page, "Failed children").locator("td"), [ERROR, "2"]);
  const tenants = (from, count) =>
    Array.from({ length: count }, (_, at) => `customer-${from + at}`);
  await hasTexts(children(page, "Tenant"), tenants(0, 50));
  assert.deepEqual(await violations(page, "parent"), []);
  await capture(page, "parent-waiting");
  await button(card(page, "Children"), "Next").click();
  await hasTexts(children(page, "Tenant"), tenants(50, 10));
  await capture(page, "parent-second-page");
  await field(page, "Result").selectOption("Failed");
  await hasTexts(children(page, "Error"), [ERROR, ERROR]);
  await page.setViewportSize(PHONE);
  assert(!(await overflows(page.locator("html"))));

  await link(card(page, "Failed children"), ERROR).click();
  await see(page, "This job is a child of fan-1.");
  await capture(page, "child");
  await visit(page, "jobs?event=fan");
  await hasTexts(cells(page, "State"), ["Waiting for children"]);
  await link(page, "fan-1").click();
  await cluster.worker("late", "true");
  await see(page, `2 of 60 children failed: ${ERROR}`);
  await hasTexts(fact(page, "Worker"), ["fan"]);
  assert.equal(await page.getByText("At this pace").count(), 0);
  await button(page, "Rerun").click();
  await see(page, "Only the children that did not succeed run again");
  await confirm(page, "Rerun");
  await see(page, "This job is a rerun of fan-1.");
  await see(progress, "58 succeeded, 2 failed");
});

pageTest("a run shows the children of its steps, and which always run", {}, async (page, open) => {
  await define("sync-all", spawning("ok", "ok", "bad", { event: "ok", delay_s: 3600 }));
  const nodes = [
    { id: "sync", event: "sync-all" },
    { id: "summary", event: "ok", after: ["sync"], always: true },
  ];
  await cluster.api("PUT", "events/nightly", { type: "workflow", run: "cluster", nodes });
  await cluster.submit("nightly", 1, { id: "nightly-1" });
  await open("jobs/nightly-1");
  const steps = card(page, "Steps");
  await hasTexts(cells(steps, "Children"), ["3 of 4 ended2 succeeded, 1 failed", ""]);
  await see(cells(steps, "After"), "Always runs");
  assert.deepEqual(await violations(page, "run with children"), []);
  await capture(page, "run-children");
  await link(cells(steps, "Step"), "sync").click();
  await hasTexts(children(page, "Job").last(), ["Not submitted yet"]);
  await capture(page, "parent-delayed-child");
  await button(page, "Cancel job").click();
  await see(page, "Its waiting children are aborted");
  await confirm(page, "Cancel job");
  await hasTexts(children(page, "State"), [
    "Succeeded",
    "Succeeded",
    "Failed (code 3)",
    "Cancelled",
  ]);
});

pageTest("the editor keeps and changes which steps always run", {}, async (page, open) => {
  const nodes = [
    { id: "a", event: "ok" },
    { id: "b", event: "ok", after: ["a"], always: true },
    { id: "c", event: "ok", after: ["a"], always: true },
    { id: "d", event: "ok", after: ["a"] },
  ];
  await cluster.api("PUT", "events/edit", { type: "workflow", run: "cluster", nodes });
  await open("events/edit");
  await see(card(page, "Order of steps"), "Always: event ok");
  await capture(page, "workflow-always");
  await link(page, "Edit").click();
  const choice = (node) => field(card(page, `Step ${node}`), "If an earlier step fails");
  await button(card(page, "Step b"), "Add queue").click();
  await choice("c").selectOption("Skip this step");
  await choice("d").selectOption("Always run this step");
  assert.equal(await choice("a").count(), 0);
  await capture(page, "workflow-edit-always");
  await button(page, "Save").click();
  await see(page, "Saved");
  const stored = await cluster.api("GET", "events/edit");
  assert.deepEqual(
    stored.nodes.map(({ always }) => always),
    [undefined, true, undefined, true],
  );
});
