// In a bundle, an import cycle makes a constant undefined instead of failing the build.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

test("worker has no import cycle at run time", () => {
  const main = "src/worker/main.ts";
  const { metafile } = buildSync({
    absWorkingDir: fileURLToPath(new URL("..", import.meta.url)),
    entryPoints: [main],
    bundle: true,
    platform: "node",
    metafile: true,
    write: false,
  });
  const visit = (file, importers) => {
    const chain = [...importers, file];
    assert.ok(!importers.includes(file), chain.join(" imports "));
    for (const { path, external } of metafile.inputs[file].imports) {
      if (!external) visit(path, chain);
    }
  };
  visit(main, []);
});
