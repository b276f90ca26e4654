import assert from "node:assert/strict";
import { button, card, confirm, field, gone, logIn, row, see, visit } from "./harness/browser.js";
import { Cluster } from "./harness/cluster.js";
import { cluster, hasTexts, hourly, pageTest, proxy } from "./harness/fixture.js";

/** Sends a request with the page's cookie, and returns its status. */
const send = (page, method, path, body, headers = { "Fermata-CSRF": "1" }) =>
  page.evaluate(
    async ([url, init]) => (await fetch(url, init)).status,
    [
      `v1/${path}`,
      {
        method,
        body: JSON.stringify(body),
        headers: { "Content-Type": "application/json", ...headers },
      },
    ],
  );

pageTest(
  "login sets a protected cookie, and logout removes it",
  { failures: /status of 40[13]/ },
  async (page, open) => {
    await open("pools", { key: null });
    await field(page, "API key").fill("wrong");
    await button(page, "Log in").click();
    await see(page, "This key is unknown");
    await logIn(page, cluster.adminKey);
    const [cookie] = await page.context().cookies();
    assert(cookie.httpOnly);
    assert.equal(cookie.sameSite, "Strict");
    assert.equal(await send(page, "DELETE", "stats", undefined, {}), 403);
    const policy = (await page.reload()).headers()["content-security-policy"];
    assert.match(policy, /script-src 'self'(;|$)/);
    await button(page, "Log out").click();
    await field(page, "API key").waitFor();
    assert.equal(await send(page, "GET", "stats"), 401);
  },
);

pageTest(
  "a viewer is denied reset, override and the editor",
  { failures: /status of 403/ },
  async (page, open) => {
    await cluster.event("viewed", hourly(1));
    await cluster.launch("viewed");
    await cluster.launch("viewed", 1, { id: "waiting" });
    await open("pools", { key: await cluster.key("wall", "viewer") });
    for (const [path, text] of Object.entries({
      pools: "event:viewed",
      "pools/event:viewed": "Running jobs",
      "jobs/waiting": "Why it waits",
      events: "1 per hour",
      cluster: "Follower",
      system: "Job outcomes",
      "system/keys": "Not available",
      "system/settings": "Timeouts",
      "events/viewed": "Max jobs",
    })) {
      await visit(page, path);
      await see(page, text);
      assert.deepEqual(await page.locator("main button:not(th *)").allTextContents(), [], path);
    }
    assert(await field(page, "Rate").isDisabled());
    assert.equal(await send(page, "DELETE", "windows/event:viewed"), 403);
    assert.equal(await send(page, "PUT", "overrides/event:viewed", { count: 9 }), 403);
    assert.equal(await send(page, "PUT", "events/viewed", {}), 403);
  },
);

pageTest(
  "an expired cookie leads back to the login",
  { failures: /status of 401/ },
  async (page, open) => {
    await open("events");
    await page.context().clearCookies();
    await button(page, "Log in").waitFor();
  },
);

pageTest("a submitter is offered only its own events", {}, async (page, open) => {
  await cluster.event("mine", {});
  await cluster.event("theirs", {});
  await open("events", { key: await cluster.key("app", "submitter", { events: ["mine"] }) });
  await hasTexts(page.locator("main button"), ["Launch"]);
  await button(row(page, "mine"), "Launch").click();
  await confirm(page, "Launch");
  await see(page, "Succeeded");
});

pageTest(
  "a created key logs in, and revoking it ends the session",
  { failures: /status of 401/ },
  async (page, open) => {
    await open("system/keys");
    await button(page, "New key").click();
    await field(page, "ID").fill("oncall");
    await field(page, "Role").selectOption("admin");
    await button(page, "Create").click();
    const secret = await field(page, "Secret").inputValue();
    await confirm(page, "Done");
    await button(page, "Log out").click();
    await button(page, "Log in").waitFor();
    await logIn(page, secret);
    await button(row(page, "oncall"), "Revoke").click();
    await confirm(page, "Revoke");
    await button(page, "Log in").waitFor();
  },
);

pageTest(
  "markup stays text, and pages fit a phone",
  { viewport: { width: 375, height: 700 } },
  async (page, open) => {
    const markup = (name) =>
      `<img src=x class=markup><u class=markup>${name}</u>?#%${"w".repeat(40)}`;
    const pool = `cap:${markup("key")}`;
    await cluster.event(
      "markup",
      { ...hourly(5), cap_key: markup("key") },
      { title: markup("title") },
    );
    await cluster.launch("markup", 1, { id: "markup", params: { text: markup("output") } });
    await cluster.api("PUT", `overrides/${encodeURIComponent(pool)}`, {
      count: 4,
      note: markup("note"),
    });
    async function check(scope, text) {
      await see(scope, text);
      assert.equal(await page.locator(".markup").count(), 0);
      assert.equal(
        await page.evaluate(() => document.documentElement.scrollWidth),
        375,
        page.url(),
      );
    }
    await open("pools");
    await check(page, markup("note"));
    await page.getByRole("link", { name: pool }).click();
    await check(page.getByRole("heading"), pool);
    await check(page, markup("note"));
    await button(page, "Reset").click();
    await check(page.getByRole("dialog"), pool);
    await page.keyboard.press("Escape");
    await gone(page.getByRole("dialog"));
    await visit(page, "events");
    await check(page, markup("title"));
    await visit(page, "jobs/markup");
    await check(card(page, "Output"), markup("output"));
    await visit(page, "system/audit");
    await check(card(page, "Audit log"), pool);
  },
);

pageTest(
  "the page works under a sub-path and recovers from an outage",
  { failures: /status of 502|net::ERR_/ },
  async (page, open) => {
    const { follower } = await cluster.roles();
    const requests = [];
    page.on("request", (request) => requests.push(request.url()));
    await cluster.event("proxied", hourly(5));
    proxy.connect(follower.url);
    await open("pools", { url: proxy.url });
    proxy.disconnect();
    await cluster.launch("proxied", 2);
    await see(page, "Data is stale");
    proxy.connect(follower.url);
    await see(row(page, "event:proxied"), "2 / 5");
    await gone(page.getByText("Data is stale"));
    await button(row(page, "event:proxied"), "Reset").click();
    await confirm(page, "Reset pool");
    await gone(row(page, "event:proxied"));
    assert.deepEqual(
      requests.filter((url) => !url.startsWith(`${proxy.url}/`)),
      [],
    );
  },
);

pageTest(
  "without authentication there is no login, and empty pages give a next step",
  {},
  async (page, open, t) => {
    const single = new Cluster();
    t.after(() => single.stop());
    await single.start({ size: 1, auth: false });
    await open("", { url: single.nodes[0].url, key: null });
    for (const [path, text] of Object.entries({
      "pools?sort=x&page=-1": "fermata exec",
      quotas: "Select New quota",
      jobs: "No jobs yet",
      events: "Select New event",
      cluster: "fermata worker",
      "system/keys": "FERMATA_BOOTSTRAP_KEY",
      "pools/cap:idle": "Launch an event",
      "jobs/%": "Page not found",
    })) {
      await visit(page, path);
      await see(page, text);
    }
    await button(page, "Use the dark theme").click();
    await page.reload();
    await button(page, "Use the light theme").waitFor();
  },
);
