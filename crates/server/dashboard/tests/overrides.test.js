// Creating overrides, and entering the length of a window.
import assert from "node:assert/strict";
import { button, capture, confirm, field, row, see } from "./harness/browser.js";
import { cluster, hourly, pageTest } from "./harness/fixture.js";
import { define, tokens } from "./harness/quotas.js";

const overrideOf = async (id) => (await cluster.api("GET", `overrides/${id}`)).override;

async function enterTarget(page, name) {
  await field(page, "Pool, rate bucket or quota").fill(name);
  await button(page, "Continue").click();
}

async function newOverride(page, name) {
  await button(page, "New override").click();
  await enterTarget(page, name);
}

async function enterLength(scope, text) {
  await field(scope, "Window").selectOption("Another length");
  await field(scope, "Length").pressSequentially(text);
}

pageTest(
  "overrides are created for a pool, a rate bucket and a quota",
  { failures: /status of 40[04]/ },
  async (page, open) => {
    await cluster.event("sync", { ...hourly(5), cap_key: "salesforce" });
    await cluster.api("PUT", "events/send", {
      limits: [{ type: "rate", key: "mail", count: 5, per_seconds: 60 }],
    });
    await define("eu/llm 5%", { rates: [tokens(1000)] });
    await open("overrides");

    await newOverride(page, "salesforce");
    await field(page, "Rate").fill("3");
    await enterLength(page, "per 10 s");
    await capture(page, "override-length");
    await confirm(page, "Set override");
    await see(row(page, "cap:salesforce"), "Rate 3, 10s window");
    assert.deepEqual(await overrideOf("cap:salesforce"), { count: 3, window_s: 10 });

    await newOverride(page, "mail");
    await field(page, "Rate").fill("0");
    await confirm(page, "Set override");
    assert.deepEqual(await overrideOf("rate:mail"), { count: 0 });

    await newOverride(page, "eu/llm 5%");
    await field(page, "Tokens per hour").fill("500");
    await confirm(page, "Set override");
    await see(row(page, "eu/llm 5%"), "500 tokens per hour instead of 1,000");

    // An existing override is edited instead of being replaced unseen.
    await newOverride(page, "cap:salesforce");
    assert.equal(await field(page, "Length").inputValue(), "10 s");
    await field(page, "Window").selectOption("Per Minute");
    await button(page, "Set override").click();
    await see(page.getByRole("dialog"), /Warning:.*replace/);
    await confirm(page, "Done");
    assert.deepEqual(await overrideOf("cap:salesforce"), { count: 3, window_s: 60 });
  },
);

pageTest(
  "an unknown or ambiguous name is answered with IDs",
  { failures: /status of 404/ },
  async (page, open) => {
    await cluster.event("mail", hourly(1));
    await open("overrides");
    await newOverride(page, "mail");
    await see(page, "Enter event:mail or rate:mail");
    await enterTarget(page, "sync");
    await see(page, "Did you mean cap:salesforce?");
    await enterTarget(page, "not-yet-used");
    await see(page, "enter its ID, such as cap:not-yet-used");
    await enterTarget(page, "cap:not-yet-used");
    await field(page, "Max jobs").fill("0");
    await confirm(page, "Set override");
    await see(row(page, "cap:not-yet-used"), "Paused");
  },
);

pageTest("an event's limits take any length", { failures: /status of 400/ }, async (page, open) => {
  await cluster.api("PUT", "events/paced", {
    limits: [
      { type: "job", rate: 5, window: 60 },
      { type: "rate", key: "paced", count: 5, per_seconds: 60 },
    ],
  });
  await open("events/paced/edit");
  const [job, rate] = ["Job limit", "Shared rate"].map((name) => page.getByRole("group", { name }));
  await enterLength(job, "10 s");
  await enterLength(rate, "soon");
  await button(page, "Save").click();
  await see(rate, '"soon" is not a length');
  await field(rate, "Length").fill("8 days");
  await button(page, "Save").click();
  await see(rate, "604800");
  await field(rate, "Length").fill("5m");
  await button(page, "Save").click();
  await see(page, /^Saved$/);
  await capture(page, "event-length");
  const { limits } = await cluster.api("GET", "events/paced");
  assert.deepEqual([limits[0].window, limits[0].align, limits[1].per_seconds], [10, "utc", 300]);
});

pageTest("a quota's rate takes any length", {}, async (page, open) => {
  await define("paced", { rates: [tokens(1000)] });
  await open("quotas/paced?view=limits");
  assert.equal(await field(page, "Length").inputValue(), "1 h");
  await field(page, "Length").fill("per 10 s");
  await button(page, "Save").click();
  await see(page, /^Saved$/);
  assert.equal((await cluster.api("GET", "quotas/paced")).rates[0].per_seconds, 10);
});
