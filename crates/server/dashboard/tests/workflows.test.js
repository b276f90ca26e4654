// Workflows that the cluster runs, and those that need a script.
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
  row,
  see,
  visit,
} from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

const ERROR = "ValueError: <u>bad</u> input";
const TITLE = "<i>Monthly</i> report";
const PHONE = { width: 390, height: 844 };

const workflow = (id, nodes, fields) =>
  cluster.api("PUT", `events/${id}`, { type: "workflow", run: "cluster", nodes, ...fields });
const node = (id, event, ...after) => ({ id, event, after });
const ended = (id) => cluster.api("GET", `jobs/${id}?wait=end`);
const graph = (page) => page.getByRole("group", { name: "Graph" });
const steps = (page, column) => cells(card(page, "Steps"), column);
const actions = (page) => page.locator(".page-header button");
const fact = (page, name) => page.locator(`dt:text-is("${name}") + dd`);
const overflows = (locator) => locator.evaluate((it) => it.scrollWidth > it.clientWidth);

test("the cluster has events that succeed, fail and wait", async () => {
  await cluster.worker("broken", `echo '${ERROR}'; exit 3`);
  await cluster.api("PUT", "events/ok", { targets: ["echo"] });
  await cluster.api("PUT", "events/bad", { targets: ["broken"] });
  await cluster.event("stuck", {}, { targets: ["absent"] });
  await cluster.event("late", {}, { targets: ["late"] });
});

pageTest("a submitted run shows its steps as they progress", {}, async (page, open) => {
  await workflow("nightly", [
    { ...node("report", "ok", "stock", "invoices"), title: TITLE },
    node("stock", "ok"),
    node("invoices", "late"),
  ]);
  await open("events/nightly");
  await button(page, "Submit job").click();
  await see(page, "The job starts now");
  await capture(page, "workflow-submit");
  await confirm(page, "Submit");
  await hasTexts(steps(page, "Step"), ["stock", "invoices", `report${TITLE}`]);
  await hasTexts(steps(page, "State"), ["Succeeded", "Waiting", "Pending"]);
  await hasTexts(graph(page).locator("small"), ["✓ Succeeded", "◐ Waiting", "○ Pending"]);
  await see(steps(page, "Details").nth(1), "worker");
  await see(steps(page, "Details").nth(2), "waiting for invoices");
  assert.equal(await steps(page, "Step").getByRole("link").count(), 2);
  await hasTexts(fact(page, "Worker"), ["Cluster"]);
  await hasTexts(actions(page), ["Cancel job"]);
  assert.deepEqual(await violations(page, "run"), []);
  await capture(page, "run-waiting");

  await cluster.worker("late", "true");
  await hasTexts(steps(page, "State"), ["Succeeded", "Succeeded", "Succeeded"]);
  await hasTexts(actions(page), []);
  const run = await page.locator("h1").textContent();
  await graph(page).getByRole("link", { name: "report" }).click();
  await hasTexts(fact(page, "Workflow"), [`${run}, step report`]);
  await link(page, run).click();
  await card(page, "Steps").waitFor();
  await visit(page, "jobs?event=nightly");
  await hasTexts(cells(page, "Worker"), ["Cluster"]);
});

pageTest("a rerun of a run or its step leads to the new run", {}, async (page, open) => {
  await workflow("close", [
    node("fetch", "ok"),
    node("check", "bad", "fetch"),
    node("archive", "ok", "fetch"),
    node("send", "ok", "check", "fetch"),
  ]);
  await cluster.submit("close", 1, { id: "close-1" });
  await ended("close-1");
  await open("jobs/close-1");
  await see(steps(page, "Details"), ERROR);
  await see(steps(page, "Details"), "check did not succeed");
  assert.deepEqual(await violations(page, "failed run"), []);
  await capture(page, "run-failed");
  async function rerun(original) {
    await button(page, "Rerun").click();
    await see(page, "repeats only the steps that did not succeed");
    await confirm(page, "Rerun");
    await see(page, `This job is a rerun of ${original}.`);
    await see(steps(page, "State").first(), "In an earlier run");
    await button(page, "Rerun").waitFor();
    return page.locator("h1").textContent();
  }
  const second = await rerun("close-1");
  await link(steps(page, "Step"), "check").click();
  await see(page, "step check");
  const third = await rerun(second);
  await page.goBack();
  await see(page, `This job was rerun as ${third}.`);
  await hasTexts(actions(page), []);
  await capture(page, "step-rerun");
});

pageTest("a run is promoted while it waits, and cancelled", {}, async (page, open) => {
  await workflow("held", [node("a", "bad"), node("b", "stuck"), node("c", "ok", "b")]);
  await cluster.submit("held", 1, { id: "held-1", delay_s: 3600 });
  await open("jobs/held-1");
  await hasTexts(actions(page), ["Promote", "Cancel job"]);
  await capture(page, "run-delayed");
  await button(page, "Promote").click();
  await confirm(page, "Promote");
  await hasTexts(steps(page, "State"), ["Failed", "Waiting", "Pending"]);
  await hasTexts(actions(page), ["Cancel job"]);
  await graph(page).getByRole("link", { name: "Failed" }).click();
  await see(page, /Rerun is unavailable.*still running/);
  await hasTexts(actions(page), []);
  await capture(page, "step-failed");
  await link(page, "held-1").click();
  await button(page, "Cancel job").click();
  await confirm(page, "Cancel job");
  await hasTexts(steps(page, "State"), ["Failed", "Cancelled", "Skipped"]);
  await hasTexts(actions(page), ["Rerun"]);
});

pageTest("a graph of 256 steps scrolls inside its box", {}, async (page, open) => {
  const name = (index) => `import-customers-of-region-${index}`;
  const nodes = Array.from({ length: 256 }, (_, index) =>
    index < 16
      ? node(name(index), "stuck")
      : node(name(index), "ok", name(index - 16), name(index - 1 - (index % 16))),
  );
  await workflow(
    "large",
    nodes.map((it) => ({ ...it, after: [...new Set(it.after)] })),
  );
  await cluster.submit("large", 1, { id: "large-1" });
  await open("jobs/large-1");
  await see(page, "16 waiting, 240 pending");
  assert.equal(await graph(page).locator("a").count(), 256);
  await capture(page, "run-large");
  await page.setViewportSize(PHONE);
  assert(await overflows(graph(page)));
  assert(!(await overflows(page.locator("html"))));
});

pageTest("a script's workflow offers no submission, schedule or rerun", {}, async (page, open) => {
  await workflow("scripted", [{ id: "load", event: "load" }], { run: "caller" });
  await cluster.api("PUT", "events/load", { targets: ["broken"] });
  await cluster.submit("scripted", 1, { id: "script-1" });
  await cluster.api("POST", "jobs", { id: "load-1", workflow: { job: "script-1", node: "load" } });
  await ended("load-1");
  await cluster.api("POST", "jobs/script-1/cancel");
  await ended("script-1");

  await open("events");
  await see(row(page, "scripted"), "fermata exec");
  await hasTexts(cells(row(page, "scripted"), "Actions"), ["Edit"]);
  await button(row(page, "nightly"), "Submit job").waitFor();
  await capture(page, "workflow-list");
  await link(page, "scripted").click();
  await see(page, "fermata exec --event scripted");
  await hasTexts(actions(page), ["Pause"]);
  assert.deepEqual(await violations(page, "script's workflow"), []);
  await capture(page, "workflow-script");
  await link(page, "Edit").click();
  await see(page, "A schedule needs");
  for (const id of ["script-1", "load-1"]) {
    await visit(page, `jobs/${id}`);
    await see(page, (await ended(id)).rerun_error);
    await hasTexts(actions(page), []);
    await capture(page, id);
  }
  await visit(page, "jobs?result=failed&event=load");
  await see(page, "1 script step cannot be rerun");
  await hasTexts(cells(card(page, "Failures by error"), "Actions"), ["ShowDismiss"]);
  await capture(page, "script-failures");
});

pageTest("the editor keeps the graph and the digits of its params", {}, async (page, open) => {
  const params = '{"z":12345678901234567890,"1":1.0}';
  const nodes = `[{"id":"b","event":"ok","after":["a"],"params":${params}},{"id":"a","event":"ok"}]`;
  await cluster.api("PUT", "events/edit", `{"type":"workflow","run":"cluster","nodes":${nodes}}`);
  await open("events/edit");
  await hasTexts(graph(page).locator("b"), ["a", "b"]);
  await link(page, "Edit").click();
  await see(card(page, "Step b"), "Runs ok after a.");
  await field(page, "Schedule").fill("0 2 1 1 *");
  await button(card(page, "Step b"), "Add queue").click();
  await button(page, "Save").click();
  await see(page, "Saved");
  const text = await cluster.text("GET", "events/edit");
  const {
    run,
    schedule,
    nodes: [b],
  } = JSON.parse(text);
  assert.deepEqual([run, schedule, b.after, b.limits.length], ["cluster", ["0 2 1 1 *"], ["a"], 1]);
  assert(text.includes(params), text);
  assert.deepEqual(await violations(page, "workflow"), []);
  await capture(page, "workflow-edit");
});
