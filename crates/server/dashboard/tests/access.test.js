import assert from "node:assert/strict";
import {
  button,
  capture,
  card,
  cells,
  confirm,
  field,
  gone,
  link,
  logIn,
  row,
  see,
  visit,
} from "./harness/browser.js";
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
    await cluster.submit("viewed");
    await cluster.submit("viewed", 1, { id: "waiting" });
    await open("pools", { key: await cluster.key("wall", "viewer") });
    for (const [path, text] of Object.entries({
      overview: "event:viewed",
      pools: "event:viewed",
      "pools/event:viewed": "Running jobs",
      "jobs/waiting": "Why it waits",
      overrides: "No backoffs",
      events: "1 per hour",
      cluster: "Follower",
      system: "Job outcomes",
      "system/keys": "Not available",
      "system/settings": "Timeouts",
      "events/viewed": "Last results",
      "events/viewed/edit": "Max jobs",
    })) {
      await visit(page, path);
      await see(page, text);
      assert.deepEqual(await page.locator("main button:not(th *)").allTextContents(), [], path);
    }
    assert(await field(page, "Rate").isDisabled());
    for (const filter of ["state=queued", "result=failed"]) {
      await visit(page, `jobs?event=viewed&${filter}`);
      await see(page, filter === "state=queued" ? "waiting" : "No jobs match");
      await hasTexts(page.locator("main button"), ["Open", "More filters"]);
    }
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
  await hasTexts(page.locator("main button"), ["Submit job"]);
  await button(row(page, "mine"), "Submit job").click();
  await confirm(page, "Submit");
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
  "logout ends a copied cookie, and reports a failure",
  { failures: /status of (401|503)/ },
  async (page, open) => {
    await open("events");
    const copy = await page.context().cookies();
    const refuse = (route) => route.fulfill({ status: 503, json: { detail: "no leader" } });
    await page.route("**/v1/session", refuse, { times: 1 });
    await button(page, "Log out").click();
    await see(page.getByRole("dialog"), "You may still be logged in");
    await capture(page, "logout-failed");
    await confirm(page, "Try again");
    await button(page, "Log in").waitFor();
    await page.context().addCookies(copy);
    assert.equal(await send(page, "GET", "stats"), 401);
  },
);

pageTest(
  "only a viewer stays logged in for a year",
  { failures: /status of 400/ },
  async (page, open) => {
    await open("pools", { key: null });
    await field(page, "Stay logged in").selectOption("1 year");
    await field(page, "API key").fill(cluster.adminKey);
    await button(page, "Log in").click();
    await hasTexts(page.getByRole("alert"), [
      "This needs a viewer key. Other keys stay for 12 hours.",
    ]);
    await capture(page, "login-long");
    await logIn(page, await cluster.key("lobby", "viewer"));
    const [{ expires }] = await page.context().cookies();
    assert(expires > Date.now() / 1000 + 364 * 86400);
  },
);

pageTest("the isolated preset equals the CLI's, and keeps edits", {}, async (page, open) => {
  async function create(id, role, fields) {
    await button(page, "New key").click();
    await field(page, "Role").selectOption(role);
    await field(page, "Isolated from other teams").check();
    for (const [label, value] of Object.entries({ ...fields, ID: id, Owner: "team" })) {
      await field(page, label).fill(value);
    }
    await capture(page, `key-${id}`);
    await button(page, "Create").click();
    await confirm(page, "Done");
  }
  await open("system/keys");
  for (const [id, role, fields, ...flags] of [
    ["permits", "submitter", { "Quotas and capacity keys": "crm" }, "--quota=crm"],
    [
      "jobs",
      "submitter",
      { "Max priority": "7", Events: "sync" },
      "--event=sync",
      "--priority-max=7",
    ],
    ["runs", "worker", {}],
    ["looks", "viewer", { Events: "sync" }, "--event=sync"],
  ]) {
    await create(id, role, fields);
    cluster.cli(
      "key",
      "create",
      `${id}-cli`,
      `--role=${role}`,
      "--owner=team",
      "--isolated",
      ...flags,
    );
    const { items } = await cluster.api("GET", "keys");
    const rights = (name) => ({ ...items.find((key) => key.id === name), id, created_at: null });
    assert.deepEqual(rights(id), rights(`${id}-cli`));
  }
  await hasTexts(cells(row(page, "permits"), "Restrictions"), [
    "Reads only its own work · Only permits · Tenants team · Priority up to 0 · Up to 1,000 unfinished jobs · Backoff up to 1m",
  ]);
  await capture(page, "keys");
});

pageTest(
  "a key that reads its own work sees no errors and nothing of others",
  {},
  async (page, open) => {
    await cluster.api("PUT", "quotas/shared", { rates: [{ count: 1, per_seconds: 3600 }] });
    await cluster.api("PUT", "events/report", { quota: "shared" });
    await cluster.api("PUT", "events/secret-event", { quota: "shared" });
    for (const id of ["secret-1", "secret-2"]) {
      await cluster.submit("secret-event", 1, { id, tenant: "secret-tenant" });
    }
    await cluster.api("PUT", "overrides/cap:shared", { amount: 9 });
    await cluster.api("PUT", "overrides/cap:secret-pool", { amount: 9 });
    const fields = { read: "own", events: ["report"], tenants: ["blue", "green"], priority_max: 0 };
    await open("events", { key: await cluster.key("blue", "submitter", fields) });
    await button(page, "Submit job").click();
    await field(page, "Tenant").selectOption("green");
    await confirm(page, "Submit");
    await see(card(page, "Submission"), "green");
    await button(page, "Cancel job").waitFor();
    const job = new URL(page.url()).hash.slice(2);
    for (const [path, text] of Object.entries({
      overview: /^shared$/,
      pools: /^shared$/,
      "pools/cap:shared": "Backlog by tenant",
      "pools/cap:shared?range=30d": "Peak usage",
      quotas: "1 / 1 requests",
      "quotas/shared": "Peak usage",
      overrides: "9 at once",
      jobs: "green",
      [job]: "Why it waits",
      "jobs?state=queued": /^shared$/,
      "events/report": "Last results",
      "events/report/edit": "Revision",
      cluster: "Follower",
      system: "Timeouts",
    })) {
      await visit(page, path);
      await see(page.locator("main"), text);
      await gone(page.getByText("Loading…").first());
      assert.doesNotMatch(await page.locator("body").innerText(), /secret-|redacted|stale/, path);
      assert.equal(await page.locator("main [role=alert]").count(), 0, path);
      await capture(page, `own-${path.replace(/\W/g, "-").slice(0, 30)}`);
    }
    await gone(link(page, "Statistics"));
  },
);

pageTest("actions that a key lacks are hidden", {}, async (page, open) => {
  await cluster.event("listed", { amount: 1, cap_key: "granted" }, { targets: ["nowhere"] });
  await cluster.event("unlisted", {});
  await cluster.submit("listed", 1, { id: "foreign" });
  await open("events", {
    key: await cluster.key("bound", "submitter", { capacity_keys: ["granted"], read: "all" }),
  });
  await button(row(page, "listed"), "Submit job").waitFor();
  await hasTexts(page.locator("main button"), ["Submit job"]);
  await visit(page, "jobs/foreign");
  await card(page, "Submission").waitFor();
  await hasTexts(page.locator("main button"), []);

  // The job's page polls for its output, and that request could outlast the session.
  await visit(page, "events");
  await see(page, "unlisted");
  await button(page, "Log out").click();
  await button(page, "Log in").waitFor();
  const fields = { limits: true, targets: [], backoff_max_s: 0 };
  await logIn(page, await cluster.key("permits-only", "submitter", fields));
  for (const [path, text] of [
    ["events", "unlisted"],
    ["pools/cap:granted", "Running jobs"],
  ]) {
    await visit(page, path);
    await see(page, text);
    await hasTexts(page.locator("main button"), []);
  }
});

pageTest("a node with optional authentication is reported", {}, async (page, open, t) => {
  const mixed = new Cluster();
  t.after(() => mixed.stop());
  await mixed.start({ size: 2, flagsOf: { 2: ["--auth=optional"] } });
  await open("", { url: mixed.nodes[0].url, key: mixed.adminKey });
  await see(page.locator(".notice", { hasText: "Security warning" }), /node 2.*--auth optional/);
  await capture(page, "auth-optional");
});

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
    await cluster.submit("markup", 1, { id: "markup", params: { text: markup("output") } });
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
    await cluster.submit("proxied", 2);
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
      overview: "No events yet",
      "pools?sort=x&page=-1": "fermata exec",
      quotas: "Select New quota",
      overrides: "No overrides",
      "jobs?result=x&since=x&until=9": "No jobs yet",
      events: "Select New event",
      cluster: "fermata worker",
      "system/keys": "FERMATA_BOOTSTRAP_KEY",
      "pools/cap:idle": "Submit a job",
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
