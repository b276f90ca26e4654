import axe from "axe-core";
import { hasTexts } from "./fixture.js";

/** What axe-core's default rules find on the page, in both themes. */
export async function violations(page, name) {
  await hasTexts(page.getByText(/^(Loading|Checking|Counting).*…$/), []);
  // The page's content security policy forbids a script tag.
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  const found = [];
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    const rules = await page.evaluate(
      async () => (await window.axe.run({ resultTypes: ["violations"] })).violations,
    );
    for (const { id, nodes } of rules)
      found.push(`${name}, ${colorScheme}: ${id} at ${nodes[0].html}: ${nodes[0].failureSummary}`);
  }
  return found;
}
