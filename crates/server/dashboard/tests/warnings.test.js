// What the forms say before and after an edit.
import assert from "node:assert/strict";
import { button, capture, card, confirm, field, gone, link, row, see } from "./harness/browser.js";
import { cluster, hasTexts, pageTest } from "./harness/fixture.js";
import { budget, define, showsNoIds, tokens } from "./harness/quotas.js";

const rateOf = async (name) => (await cluster.api("GET", `quotas/${name}`)).rates[0];

pageTest("a budget below its usage needs a second click", {}, async (page, open) => {
  await open("quotas?view=new");
  await field(page, "Name").fill("org");
  await field(page, "Count").clear();
  await field(page, "Count").pressSequentially("500.50usd");
  await field(page, "Window").selectOption("Calendar month");
  await field(page, "Time zone").fill(budget(0).time_zone);
  await button(page, "Create").click();
  await see(card(page, "Rates"), "$0 of $500.50");
  await cluster.api("POST", "quotas/org/charge", { cost: { microusd: 3e8 } });
  await link(page, "Limits").click();
  for (const amount of ["80", "90"]) {
    await field(page, "Count").fill(amount);
    await button(page, "Save").click();
    await see(page.getByRole("alert"), "$300");
  }
  assert.deepEqual(await rateOf("org"), budget(500.5));
  await showsNoIds(page);
  await capture(page, "warning-form");
  await button(page, "Save anyway").click();
  await see(page, /^Saved$/);
  await gone(button(page, "Save anyway"));
  assert.deepEqual(await rateOf("org"), budget(90));
});

pageTest("a new quota warns of a unit that resembles its parent's", {}, async (page, open) => {
  await define("vendor", { rates: [tokens(1000)] });
  await open("quotas?view=new");
  await field(page, "Name").fill("typo");
  await field(page, "Unit").fill("$");
  await see(page, /^\$100$/);
  await field(page, "Unit").fill("token");
  await button(page, "Add parent").click();
  await field(page, "Quota").fill("vendor");
  await button(page, "Create").click();
  await see(page.getByRole("alert"), "tokens");
  await button(page, "Create anyway").click();
  await see(card(page, "Rates"), "0 / 100 token per");
});

pageTest("an override, an assignment and a credit show their warnings", {}, async (page, open) => {
  await define("shop", {
    per_tenant: { rates: [budget(20)] },
    plans: { gold: { rates: [budget(99)] } },
  });
  await cluster.api("POST", "quotas/shop/charge", { tenant: "a/b?", cost: { microusd: 1e7 } });
  await open("quotas/shop");
  await link(card(page, "Tenants"), "a/b?").click();
  await card(page, "Limits").waitFor();
  const dialog = page.getByRole("dialog");
  await button(page, "Override").click();
  await field(dialog, "Dollars per calendar month").fill("5");
  await button(dialog, "Set override").click();
  await see(dialog, /Warning: .*\$10/);
  await confirm(page, "Done");
  await button(page, "Assign plan").click();
  await button(dialog, "Assign").click();
  await see(dialog, /Warning: .*overrid/);
  await confirm(page, "Done");
  await button(page, "Credit").click();
  await field(dialog, "Dollars to add").fill("1");
  await button(dialog, "Credit").click();
  await see(dialog, "is spent: $10 of $6");
  await showsNoIds(page);
});

pageTest("a key shows its warnings, and can be for billing", {}, async (page, open) => {
  await define("company", { rates: [budget(500)] });
  await define("team", { parents: ["company"] });
  await open("system/keys");
  await button(page, "New key").click();
  await field(page, "ID").fill("app");
  await field(page, "Role").selectOption("Submitter");
  await field(page, "Quotas and capacity keys").fill("team");
  await field(page, "Isolated from other teams").check();
  await button(page, "Create").click();
  await see(page.getByRole("dialog"), /Warning: .*company/);
  await confirm(page, "Done");

  await button(page, "New key").click();
  await field(page, "ID").fill("invoices");
  await field(page, "Role").selectOption("Billing");
  await field(page, "Quotas").fill("company");
  await button(page, "Create").click();
  const secret = await field(page, "Secret").inputValue();
  await confirm(page, "Done");
  await see(row(page, "invoices"), "quota company");
  await button(page, "Log out").click();
  await field(page, "API key").fill(secret);
  await button(page, "Log in").click();
  await see(page, "A billing key cannot use the dashboard");
});

pageTest("resuming a child says that its parent is still paused", {}, async (page, open) => {
  await define("upper", {});
  await define("lower", { parents: ["upper"] });
  for (const name of ["lower", "upper"])
    await cluster.api("POST", `quotas/${name}/backoff`, { for_s: 600 });
  await open("quotas/lower");
  const dialog = page.getByRole("dialog");
  await button(page, "Resume").click();
  await button(dialog, "Resume").click();
  await see(dialog, /"upper".*ends in/);
  await hasTexts(button(page, "Resume"), []);
  await capture(page, "warning-resume");
  await link(dialog, "Open upper").click();
  await button(page, "Resume").click();
  await confirm(page, "Resume");
  await see(page, "Resumed upper");
});
