// The list of jobs: IDs, state tabs and durations.
import assert from "node:assert/strict";
import { capture, cells, field, row, see, stateTab, visit } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";

const HELD = { executor: "caller", confirm: true, lease_s: 600 };

const hasTabs = (page, texts) => hasTexts(stateTab(page), texts.split(", "));

/** The characters of each link that its box does not clip. */
const visibleTexts = (links) =>
  links.evaluateAll((all) =>
    all.map((link) => {
      const box = link.getBoundingClientRect();
      const text = document.createTreeWalker(link, NodeFilter.SHOW_TEXT).nextNode();
      const isInside = (_, index) => {
        const range = new Range();
        range.setStart(text, index);
        range.setEnd(text, index + 1);
        const { left, right } = range.getBoundingClientRect();
        return left >= box.left - 1 && right <= box.right + 1;
      };
      return [...text.data].filter(isInside).join("");
    }),
  );

pageTest("tabs count the jobs that match the filters", {}, async (page, open) => {
  await cluster.event("line", { amount: 1 });
  await cluster.submit("line", 1, { id: "holder", ...HELD });
  await cluster.submit("line", 2, HELD);
  await cluster.event("other", {});
  await cluster.submit("other", 1, { id: "done" });
  await open("jobs");
  await hasTabs(
    page,
    "All 4, Failed 0, Delayed 0, Queued 2, Starting 0, Active 1, Complete 1, Aborted 0",
  );
  await field(page, "Event").fill("line");
  await hasTabs(
    page,
    "All 3, Failed 0, Delayed 0, Queued 2, Starting 0, Active 1, Complete 0, Aborted 0",
  );
  await stateTab(page, "Active").click();
  await page.waitForURL(/#\/jobs\?event=line&state=active$/);
  await hasTexts(cells(page, "Job"), ["holder"]);
  await hasTexts(page.locator("main [aria-current]"), ["Active 1"]);
});

pageTest("a duration grows until the job ends", {}, async (page, open) => {
  await open("jobs");
  const duration = (text) => cells(row(page, text), "Duration");
  await hasTexts(duration("Queued"), ["–", "–"]);
  const { started_at, ended_at } = await cluster.api("GET", "jobs/done");
  const ms = Date.parse(ended_at) - Date.parse(started_at);
  await hasTexts(duration("done"), [ms < 1000 ? `${ms}ms` : `${Math.floor(ms / 1000)}s`]);
  await see(duration("holder"), /^\d+s$/);
  const before = await duration("holder").textContent();
  await duration("holder").filter({ hasNotText: before }).waitFor();
});

pageTest("IDs with the same beginning can be told apart", {}, async (page, open) => {
  await cluster.worker("failing", "echo refused; exit 1");
  await cluster.event("twins", {}, { targets: ["failing"] });
  cluster.cli("job", "submit", "twins", "--count", "12");
  for (const region of ["eu", "us"])
    await cluster.submit("twins", 1, { id: `nightly-import-of-${region}-customer-accounts-2027` });
  await open("jobs?event=twins");
  await hasTexts(cells(page, "State"), Array(14).fill("Failed (code 1)"));
  const shown = await visibleTexts(cells(page, "Job").getByRole("link"));
  assert.equal(new Set(shown).size, 14, shown.join());
  await capture(page, "job-ids");
});

pageTest("counts that are not known are left out", {}, async (page, open) => {
  await cluster.submit("line", 300, HELD);
  await open("jobs");
  await hasTabs(
    page,
    "All 318, Failed, Delayed 0, Queued 302, Starting 0, Active 1, Complete, Aborted",
  );
  await visit(page, "jobs?event=other");
  await see(stateTab(page, "All"), "1");
  const counted = page.waitForResponse(/v1\/jobs\?event=line/);
  await visit(page, "jobs?event=line");
  await counted;
  await hasTabs(page, "All, Failed, Delayed, Queued, Starting, Active, Complete, Aborted");
});
