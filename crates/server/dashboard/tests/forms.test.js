// What all forms and filters share: visible errors, true confirmations and trimmed names.
import assert from "node:assert/strict";
import { violations } from "./harness/axe.js";
import {
  button,
  capture,
  cells,
  confirm,
  field,
  gone,
  link,
  row,
  see,
  visit,
} from "./harness/browser.js";
import { eventually } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest } from "./harness/fixture.js";
import { holdRequest, isPut } from "./harness/network.js";
import { define, permit, tokens } from "./harness/quotas.js";

const SMALL = { width: 900, height: 420 };

/** Waits until nothing covers or clips the middle of the element. */
const isOnScreen = (locator) =>
  eventually(async () => {
    const isHit = await locator.evaluate((element) => {
      const { x, y, width, height } = element.getBoundingClientRect();
      return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
    });
    assert(isHit, `${locator} is off screen`);
  });

const stored = (event) => cluster.api("GET", `events/${event}`);

pageTest(
  "errors and warnings come into view",
  { viewport: SMALL, failures: /status of (400|412)/ },
  async (page, open) => {
    await cluster.event("tall", hourly(5));
    await open("events/tall/edit");
    await field(page, "Rate").fill("1000000000001");
    await field(page, "Title").press("Enter");
    await isOnScreen(page.getByRole("alert").filter({ hasText: "0 to 1000000000000" }).first());
    await field(page, "Rate").fill("6");
    await field(page, "Notify").fill("nobody");
    await field(page, "Title").press("Enter");
    await isOnScreen(page.getByText("Warning:").first());
    await cluster.event("tall", hourly(7));
    await field(page, "Title").fill("Tall");
    await field(page, "Title").press("Enter");
    await isOnScreen(page.getByText("Someone else changed this"));
  },
);

pageTest("a dialog's error comes into view", { viewport: SMALL }, async (page, open) => {
  await define("wide", { rates: [tokens(10), tokens(20, 60), tokens(30, 1)] });
  await open("quotas/wide");
  await button(page, "Override").click();
  await field(page, "Jobs at once").press("Enter");
  await isOnScreen(page.getByText("at least one limit"));
});

pageTest("edits during a slow save are kept, and not called saved", {}, async (page, open) => {
  await cluster.event("slow", {});
  await open("events/slow/edit");
  const save = await holdRequest(page, isPut);
  await field(page, "Title").fill("Nightly sync");
  await button(page, "Save").click();
  const route = await save.arrived;
  await field(page, "Schedule").pressSequentially("0 2 * * *");
  await field(page, "Priority").fill("3");
  await route.continue();
  await hasTexts(page.locator(".toast"), ["Your latest edits are not saved yet"]);
  await see(page, "Unsaved edits");
  await capture(page, "editor-unsaved");
  assert.equal((await stored("slow")).schedule, undefined);
  await button(page, "Save").click();
  await see(page, /^Saved$/);
  await gone(page.getByText("Unsaved edits"));
  const { title, schedule, priority } = await stored("slow");
  assert.deepEqual([title, schedule, priority], ["Nightly sync", ["0 2 * * *"], 3]);
});

pageTest("a dialog takes no edits while it saves", {}, async (page, open) => {
  await open("events/slow");
  await button(page, "Pause").click();
  const save = await holdRequest(page, isPut);
  await field(page, "Note").fill("incident");
  await page.keyboard.press("Enter");
  const route = await save.arrived;
  await page.keyboard.type(" 7");
  assert.equal(await field(page, "Note").inputValue(), "incident");
  await route.continue();
  await gone(page.getByRole("dialog"));
});

pageTest("leaving with unsaved edits asks", {}, async (page, open) => {
  async function answer(choice, leave) {
    const asked = page.waitForEvent("dialog");
    const left = leave();
    const question = await asked;
    await question[choice]();
    await left;
    return question.type();
  }
  const isStillEditing = async () => {
    await page.waitForURL(/#\/events\/slow\/edit$/);
    assert.equal(await field(page, "Title").inputValue(), "Draft");
  };
  await open("events/slow");
  await link(page, "Edit").click();
  await field(page, "Title").fill("Draft");
  await answer("dismiss", () => page.evaluate(() => history.back()));
  await isStillEditing();
  await answer("dismiss", () => link(page, "Pools").click());
  await isStillEditing();
  assert.equal(
    await answer("dismiss", () => page.evaluate(() => location.reload())),
    "beforeunload",
  );
  await isStillEditing();
  await answer("accept", () => link(page, "Status and results").click());
  await hasTexts(page.locator("h1"), ["Nightly sync"]);

  await visit(page, "quotas?view=new");
  await field(page, "Name").fill("fresh");
  await answer("dismiss", () => link(page, "Pools").click());
  // Playwright declines any further question, so these steps fail if the page asks.
  await button(page, "Create").click();
  await hasTexts(page.locator("h1"), ["fresh"]);
  await visit(page, "events/slow/edit");
  await field(page, "Title").fill("Draft");
  await field(page, "Title").fill("Nightly sync");
  await link(page, "Pools").click();
  await hasTexts(page.locator("h1"), ["Rate limit pools"]);
});

pageTest("forms and filters trim names", {}, async (page, open) => {
  await define("crm", {});
  await open("quotas/crm");
  await button(page, "Pause").click();
  await field(page, "Tenant").fill("acme ");
  await field(page, "Note").pressSequentially(" unpaid bill ");
  await confirm(page, "Pause");
  await permit("crm", { id: "held", tenant: "acme" });
  assert.equal((await cluster.api("GET", "jobs/held")).state, "queued");
  const { items } = await cluster.api("GET", "pauses");
  assert.equal(items.find(({ tenant }) => tenant === "acme").note, "unpaid bill");

  await visit(page, "events");
  await button(page, "New event").click();
  await field(page, "ID").fill("\u00a0pasted\t");
  await confirm(page, "Create");
  await hasTexts(page.locator("h1"), ["Edit pasted"]);

  await visit(page, "jobs");
  await field(page, "Tenant").fill(" acme ");
  await page.waitForURL(/#\/jobs\?tenant=acme$/);
  await hasTexts(cells(page, "Job"), ["held"]);
  assert.equal(await field(page, "Tenant").inputValue(), " acme ");
});

pageTest("a filter that matches nothing says so", {}, async (page, open) => {
  const long = "é".repeat(300);
  for (const state of ["", "state=queued", "result=failed"]) {
    await (state ? visit(page, `jobs?${state}`) : open("jobs"));
    if (!state) await button(page, "More filters").click();
    for (const [label, typed, text] of [
      ["Event", "Nightly sync", "“Nightly sync” is not an event's ID"],
      ["Event", "unknown", "Filters match whole IDs"],
      ["Pool", "salesforce", "“salesforce” is not a pool's ID"],
      ["Worker", "<u>w</u>", "“<u>w</u>” is not a worker's ID"],
      ["Tenant", long, "is not a tenant's name"],
      ["Quota", long, "is not a quota's name"],
    ]) {
      await field(page, label).fill(typed);
      await see(page.locator(".empty", { hasText: "No jobs match" }), text);
      if (!state && typed === "Nightly sync") await capture(page, "filter-no-id");
      await field(page, label).fill("");
      await page.waitForURL((url) => url.hash === `#/jobs${state && "?"}${state}`);
    }
  }
  await see(page, "● Live");
  for (const [path, label, text] of [
    ["pools", "Search pools and events", "No pools match"],
    ["quotas", "Quota starts with", "No quotas match"],
    ["quotas/crm", "Search tenants", "No tenant matches"],
  ]) {
    await visit(page, path);
    await field(page, label).fill(long);
    await see(page, text);
  }
});

pageTest("Edit on a quota's override shows its values", {}, async (page, open) => {
  const expires_at = new Date(Date.now() + 3_600_000).toISOString();
  await define("llm", { max: 9, rates: [tokens(1000)], per_tenant: { rates: [tokens(50)] } });
  const override = (body) => cluster.api("POST", "quotas/llm/overrides", body);
  await override({ rates: [tokens(77)], expires_at, note: "rate" });
  await override({ max: 0, note: "stop" });
  await override({ tenant: "acme", rates: [tokens(5)], note: "trial" });
  await open("overrides");
  const dialog = page.getByRole("dialog");
  async function edit(note, values) {
    await button(row(page, note), "Edit").click();
    await field(dialog, "Note").waitFor();
    const controls = dialog.locator("input, select");
    assert.deepEqual(await controls.evaluateAll((all) => all.map((it) => it.value)), values);
  }
  await see(row(page, "stop"), "instead of");
  await edit("stop", ["0", "", "", "stop"]);
  await confirm(page, "Close");
  await edit("trial", ["5", "", "trial"]);
  await confirm(page, "Close");
  await edit("rate", ["", "77", expires_at, "rate"]);
  assert.deepEqual(await violations(page, "edit"), []);
  await capture(page, "quota-override-edit");
  await field(dialog, "Note").fill("ticket 8");
  await button(dialog, "Set override").click();
  await see(row(page, "ticket 8"), "77 tokens per hour");
  const { limits } = (await cluster.api("GET", "quotas/llm")).usage;
  assert.deepEqual(
    limits.flatMap(({ override: it }) => (it ? [[it.value, it.expires_at, it.note]] : [])),
    [
      [77, expires_at, "ticket 8"],
      [0, undefined, "stop"],
    ],
  );
});

// This kills a node, so it runs last.
pageTest(
  "a save during a failover is reported truthfully",
  { failures: /./ },
  async (page, open) => {
    await cluster.event("failover", {});
    const { leader } = await cluster.roles();
    await open("events/failover/edit");
    const save = await holdRequest(page, isPut);
    await field(page, "Title").fill("First");
    await button(page, "Save").click();
    // The leader stores the edit, and dies before the page has the response.
    const route = await save.arrived;
    await route.fetch();
    await cluster.kill(leader);
    await route.abort();
    await isOnScreen(page.getByText("may have taken effect"));
    assert.equal(await page.locator(".toast").count(), 0);
    await eventually(async () => {
      await button(page, "Save").click();
      assert.match(await page.locator(".form-error").innerText(), /your earlier save took effect/);
    });
    await button(page, "Reload").click();
    await gone(page.getByText("Unsaved edits"));
    assert.equal(await field(page, "Title").inputValue(), "First");
    await field(page, "Title").fill("Second");
    await button(page, "Save").click();
    await see(page, /^Saved$/);
    assert.equal((await stored("failover")).title, "Second");
  },
);
