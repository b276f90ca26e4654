// In a bundle, an import cycle makes a constant undefined instead of failing the build.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

test("package has no import cycle, even of types", () => {
  const checked = new Set();
  const visit = (file, importers) => {
    const chain = [...importers, file.href];
    assert.ok(!importers.includes(file.href), chain.join(" imports "));
    if (checked.has(file.href)) return;
    checked.add(file.href);
    for (const [, path] of readFileSync(file, "utf8").matchAll(/(?:from|import) "(\.[^"]+)";/g)) {
      visit(new URL(`${path}.ts`, file), chain);
    }
  };
  for (const entry of ["index", "worker/main"]) {
    visit(new URL(`../src/${entry}.ts`, import.meta.url), []);
  }
  assert.ok(checked.size > 2);
});
