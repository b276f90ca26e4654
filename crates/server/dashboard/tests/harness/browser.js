import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { text } from "node:stream/consumers";
import { chromium } from "playwright-core";
import { TIMEOUT_MS } from "./cluster.js";

const DESKTOP = { width: 1440, height: 900 };
const LOOKS = [
  ["light", "light", DESKTOP],
  ["dark", "dark", DESKTOP],
  ["phone", "light", { width: 390, height: 844 }],
];

export function launchBrowser() {
  const directories = process.env.PATH.split(delimiter);
  // The headless shell has the same engine, and needs far less CPU time.
  const executablePath = ["chromium-headless-shell", "chromium", "chromium-browser"]
    .flatMap((name) => directories.map((directory) => join(directory, name)))
    .find(existsSync);
  assert(executablePath, "chromium not found on PATH");
  return chromium.launch({ executablePath, args: ["--disable-gpu"] });
}

/** Opens a page with its own cookies, and collects its console errors. */
export async function newPage(browser, options) {
  const page = await browser.newPage({ viewport: DESKTOP, ...options });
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
export const link = (scope, name) => scope.getByRole("link", { name, exact: true });
export const field = (scope, label) => scope.getByLabel(label, { exact: true });
export const card = (page, name) => page.getByRole("region", { name, exact: true });
export const cells = (scope, label) => scope.locator(`td[data-label="${label}"]`);
export const stateTab = (page, name) =>
  page.getByRole("navigation", { name: "State" }).getByRole("link", { name });
export const row = (page, text) =>
  page.locator(".scroll tbody tr", { has: page.getByText(text, { exact: true }) });

/** Submits the open dialog and waits until it closes. */
export async function confirm(page, name) {
  await button(page.getByRole("dialog"), name).click();
  await gone(page.getByRole("dialog"));
}

export const tile = (page, label) =>
  page.locator(".tile", { has: page.getByText(label, { exact: true }) }).locator("strong");

/** The lines of the CSV file that `scope` offers. */
export async function download(page, scope) {
  const started = page.waitForEvent("download");
  await link(scope, "Download CSV").click();
  return (await text(await (await started).createReadStream())).trimEnd().split(/\r?\n/);
}

/** Saves the page in light, dark and phone size. */
export async function captureLooks(page, directory, name) {
  for (const [look, colorScheme, viewport] of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    // The header is sticky, and would cover the middle of the page.
    await page.evaluate(() => scrollTo(0, 0));
    await page.screenshot({
      path: join(directory, `${name}-${look}.png`),
      fullPage: true,
      caret: "initial",
    });
  }
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(DESKTOP);
}

/** Saves a step of a test if `DASHBOARD_SCREENSHOTS` names a directory. */
export async function capture(page, name) {
  const directory = process.env.DASHBOARD_SCREENSHOTS;
  if (directory) await captureLooks(page, directory, name);
}
