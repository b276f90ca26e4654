// One cluster, worker, proxy and browser for the test file that imports this module.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launchBrowser, logIn, newPage } from "./browser.js";
import { Cluster, eventually } from "./cluster.js";
import { startProxy } from "./proxy.js";

export const cluster = new Cluster();
export const proxy = await startProxy();
/** A test file can add to the environment of the nodes while it loads. */
export const nodeEnv = {};
let browser;

before(async () => {
  browser = await launchBrowser();
  await cluster.start({ flags: [`--public-url=${proxy.url}`], env: nodeEnv });
  await cluster.worker("echo", "cat");
});

after(async () => {
  cluster.stop();
  proxy.stop();
  await browser?.close();
});

/** A rate whose window cannot end during a test. */
export const hourly = (rate) => ({ rate, window: 3600, style: "sliding" });

export const hasTexts = (locator, texts) =>
  eventually(async () => assert.deepEqual(await locator.allTextContents(), texts));

/**
 * A test that fails on any console error. Chromium logs each failed request as one, so a test
 * that provokes failures describes them in `failures`.
 */
export function pageTest(name, { failures, ...options }, run) {
  test(name, { timeout: 150_000 }, async (t) => {
    const { page, errors } = await newPage(browser, options);
    async function open(path, { key = cluster.adminKey, url } = {}) {
      await page.goto(`${url ?? (await cluster.roles()).follower.url}/#/${path}`);
      if (key) await logIn(page, key);
    }
    try {
      await run(page, open, t);
      const expected = (error) =>
        error.startsWith("Failed to load resource") && failures?.test(error);
      assert.deepEqual(
        errors.filter((error) => !expected(error)),
        [],
      );
    } catch (error) {
      t.diagnostic(JSON.stringify({ errors, page: await page.locator("body").innerText() }));
      throw error;
    } finally {
      await page.close();
    }
  });
}
