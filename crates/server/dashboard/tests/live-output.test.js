// The output and progress of running jobs.
import assert from "node:assert/strict";
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { violations } from "./harness/axe.js";
import { capture, card, cells, gone, row, see, visit } from "./harness/browser.js";
import { BINARY, eventually } from "./harness/cluster.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { holdRequest } from "./harness/network.js";

const directory = mkdtempSync(join(tmpdir(), "fermata-live-"));
after(() => rmSync(directory, { recursive: true }));

/** Each attempt runs the commands that the test appends to its script, until one exits. */
const WORKER = `
  script=${directory}/$FERMATA_JOB.$FERMATA_ATTEMPT; next=1
  while test -e $script; do
    command=$(sed -n $next'p' $script)
    if test -n "$command"; then next=$((next + 1)); eval "$command"; else sleep 0.05; fi
  done`;

function script(job, attempt = 1) {
  const path = join(directory, `${job}.${attempt}`);
  writeFileSync(path, "");
  return (command) => appendFileSync(path, `${command}\n`);
}

async function start(id, event = "steered") {
  const run = script(id);
  await cluster.submit(event, 1, { id });
  return run;
}

const output = (page) => card(page, "Output").locator("pre");
const linesOf = async (page) => (await output(page).innerText()).split("\n").filter(Boolean);
const hasLines = (page, lines) =>
  eventually(async () => assert.deepEqual(await linesOf(page), lines));
const numbers = (from, to) =>
  Array.from({ length: to - from + 1 }, (_, index) => `${from + index}`);
const distanceToEnd = (page) =>
  output(page).evaluate((it) => Math.round(it.scrollHeight - it.scrollTop - it.clientHeight));

test("the cluster has a worker that the tests steer", async () => {
  await cluster.worker("steered", WORKER);
  await cluster.event("steered", {}, { targets: ["steered"] });
});

pageTest(
  "a job's page follows its output as text, from the queue to the end",
  {},
  async (page, open) => {
    const markup = "<img src=x onerror=alert(1)> &amp; <b>é</b>";
    await cluster.api("PUT", "pauses/event:steered", {});
    const run = await start("text");
    await open("jobs/text");
    await see(card(page, "Output"), "No output yet.");
    await cluster.api("DELETE", "pauses/event:steered");
    run(`echo '${markup}'; printf part`);
    await hasLines(page, [markup, "part"]);
    run("echo ' of a line'");
    await hasLines(page, [markup, "part of a line"]);
    assert.equal(await output(page).locator("img, b").count(), 0);
    run("echo last; exit 0");
    await see(page, "Succeeded");
    await gone(page.getByText("Following"));
    await hasLines(page, [markup, "part of a line", "last"]);
    await page.reload();
    await hasLines(page, [markup, "part of a line", "last"]);
  },
);

pageTest("a retry's output follows under its number", {}, async (page, open) => {
  const limits = [{ type: "retry", amount: 1, duration: 0 }];
  await cluster.api("PUT", "events/twice", { targets: ["steered"], limits });
  script("retried", 2)("echo second; exit 0");
  const run = await start("retried", "twice");
  await open("jobs/retried");
  run("echo first");
  await hasLines(page, ["first"]);
  run("exit 3");
  await see(output(page), "second");
  const lines = await linesOf(page);
  assert.deepEqual([lines[0], ...lines.slice(-2)], ["first", "[attempt 2]", "second"]);
});

pageTest("the page keeps a bounded end, and scrolls only from the end", {}, async (page, open) => {
  const run = await start("long");
  await open("jobs/long");
  async function print(from, to) {
    run(`seq ${from} ${to}`);
    await eventually(async () => assert.equal((await linesOf(page)).at(-1), `${to}`));
  }
  await print(100_000, 100_099);
  assert.equal(await distanceToEnd(page), 0);
  await output(page).evaluate((it) => it.scrollTo(0, 0));
  await print(100_100, 100_199);
  assert.equal(await output(page).evaluate((it) => it.scrollTop), 0);
  await output(page).evaluate((it) => it.scrollTo(0, it.scrollHeight));
  for (const from of [100_200, 120_200, 140_200]) await print(from, from + 19_999);
  assert.equal(await distanceToEnd(page), 0);
  // Each line has 7 characters.
  const kept = Math.floor((256 * 1024) / 7);
  await hasLines(page, ["[earlier output was cut]", ...numbers(160_200 - kept, 160_199)]);
  run("exit 0");
});

pageTest("progress is a bar in lists and on the job's page", {}, async (page, open) => {
  const [run, unknown] = [await start("import"), await start("scan")];
  run(`echo reading customers; ${BINARY} report --progress 45/180`);
  unknown(`${BINARY} report --progress 7/0`);
  await open("jobs/import");
  const progress = card(page, "Progress");
  await see(progress, "45 / 180 (25%)");
  run(`${BINARY} report --progress 90/180`);
  await see(progress, "90 / 180 (50%)");
  assert.equal(await progress.getByRole("meter").getAttribute("aria-valuenow"), "90");
  assert.deepEqual(await violations(page, "job"), []);
  await capture(page, "live-job");
  const state = (job) => cells(row(page, job), "State");
  for (const [path, title] of [
    ["jobs?state=active", "Jobs"],
    ["events/steered", "steered"],
    ["jobs", "Jobs"],
  ]) {
    await visit(page, path);
    await hasTexts(page.locator("h1"), [title]);
    await hasTexts(state("import"), ["Active90 / 180 (50%)"]);
    await hasTexts(state("scan"), ["Active7 done"]);
  }
  assert.deepEqual(await violations(page, "jobs"), []);
  await capture(page, "live-list");
  await visit(page, "pools/event:steered");
  await see(card(page, "Running jobs"), "90 / 180 (50%)");
  await capture(page, "live-pool");
  await visit(page, "jobs");
  run("exit 0");
  await hasTexts(state("import"), ["Succeeded"]);
});

// This kills a node, so it runs last.
pageTest(
  "a failover repeats no line, and a gap is marked",
  { failures: /./ },
  async (page, open) => {
    const run = await start("failover");
    const { leader } = await cluster.roles();
    await open("jobs/failover");
    run("seq 1 3");
    await hasLines(page, numbers(1, 3));
    await cluster.kill(leader);
    run("seq 4 6");
    await hasLines(page, numbers(1, 6));

    // The job writes more than its worker keeps while the page cannot read.
    const read = await holdRequest(page, (request) => request.url().includes("/output"));
    run("echo 7");
    const route = await read.arrived;
    await hasLines(page, numbers(1, 7));
    // Lines of colour codes count toward that limit, but show as empty.
    run(`yes "$(printf '\\033[0m%.0s' $(seq 100))" | head -n 1000; seq 8 9`);
    await eventually(async () =>
      assert.match((await cluster.api("GET", "jobs/failover/output")).text, /9\n$/),
    );
    await route.abort();
    await hasLines(page, [...numbers(1, 7), "[some output is missing]", "8", "9"]);
    await capture(page, "live-gap");
    run("echo 10; exit 0");
    await see(page, "Succeeded");
    await hasLines(page, [...numbers(1, 7), "[some output is missing]", ...numbers(8, 10)]);
  },
);
