import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { chromium } from "playwright-core";
import { TIMEOUT_MS } from "./cluster.js";

export function launchBrowser() {
  const executablePath = process.env.PATH.split(delimiter)
    .flatMap((directory) => ["chromium", "chromium-browser"].map((name) => join(directory, name)))
    .find(existsSync);
  assert(executablePath, "chromium not found on PATH");
  return chromium.launch({ executablePath, args: ["--disable-gpu"] });
}

/** Opens a page with its own cookies, and collects its console errors. */
export async function newPage(browser, options) {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, ...options });
  page.setDefaultTimeout(TIMEOUT_MS);
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (message) => {
    if (message.type() === "error") errors.push(`${message.text()} ${message.location().url}`);
  });
  const assets = process.env.DASHBOARD_ASSETS;
  if (assets) {
    await page.route("**/assets/*", (route) =>
      route.fulfill({ path: join(assets, basename(route.request().url())) }),
    );
  }
  return { page, errors };
}

export async function logIn(page, key) {
  await page.getByLabel("API key").fill(key);
  await page.keyboard.press("Enter");
  await see(page, "● Live");
}

export const visit = (page, path) =>
  page.evaluate((hash) => {
    location.hash = hash;
  }, `#/${path}`);
export const see = (scope, text) => scope.getByText(text).first().waitFor();
export const gone = (locator) => locator.waitFor({ state: "detached" });
export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const field = (scope, label) => scope.getByLabel(label, { exact: true });
export const card = (page, name) => page.getByRole("region", { name, exact: true });
export const cells = (scope, label) => scope.locator(`td[data-label="${label}"]`);
export const row = (page, text) =>
  page.locator("tbody tr", { has: page.getByText(text, { exact: true }) });

/** Submits the open dialog and waits until it closes. */
export async function confirm(page, name) {
  await button(page.getByRole("dialog"), name).click();
  await gone(page.getByRole("dialog"));
}
