// What the modules import, and which of them a program evaluates.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { compileFunction } from "node:vm";
import { buildSync } from "esbuild";
import { node, QUEUED } from "./stand-in.mjs";

// In a bundle, an import cycle makes a constant undefined instead of failing the build.
test("package has no import cycle, even of types", () => {
  const checked = new Set();
  const visit = (file, importers) => {
    const chain = [...importers, file.href];
    assert.ok(!importers.includes(file.href), chain.join(" imports "));
    if (checked.has(file.href)) return;
    checked.add(file.href);
    for (const [, path] of readFileSync(file, "utf8").matchAll(
      /(?:from |import |require\()"(\.[^"]+)"/g,
    )) {
      visit(new URL(`${path}.ts`, file), chain);
    }
  };
  for (const entry of ["index", "background/main"]) {
    visit(new URL(`../src/${entry}.ts`, import.meta.url), []);
  }
  assert.ok(checked.size > 2);
});

test("submitting evaluates neither the meters nor the worker", async (t) => {
  const bundle = readFileSync(new URL("../dist/index.js", import.meta.url), "utf8");
  // esbuild makes a function of each module that `require` reaches. The others are always evaluated.
  const evaluated = [...bundle.matchAll(/^\/\/ src\/(.+)\.ts$/gm)]
    .map(([, name]) => name)
    .filter((name) => !bundle.includes(`\n  "src/${name}.ts"() {`));
  const source = bundle.replace(/^ {2}"src\/(.+)\.ts"\(\) \{$/gm, '$& evaluated.push("$1");');
  const module = {};
  const load = compileFunction(source, ["module", "require", "evaluated"]);
  load(module, createRequire(import.meta.url), evaluated);
  const optional = () => evaluated.filter((name) => /^(vendors|worker)\//.test(name)).sort();

  const cluster = await node(t, () => QUEUED);
  const fermata = new module.exports.Fermata(cluster.url);
  await fermata.submit("sync");
  await fermata.task("sync", () => {}).submit();
  assert.deepEqual(optional(), []);

  fermata.quota("q").fetch();
  fermata.worker();
  for (const name of ["vendors/meters", "worker/worker"])
    assert.ok(optional().includes(name), name);
});

test("worker thread evaluates the worker protocol only at first use", () => {
  const entryPoints = ["src/background/main.ts"];
  const absWorkingDir = fileURLToPath(new URL("..", import.meta.url));
  const options = { entryPoints, absWorkingDir, bundle: true, platform: "node", write: false };
  const { text } = buildSync(options).outputFiles[0];
  const modules = [...text.matchAll(/^ *\/\/ (src\/worker\/.+)$/gm)].map(([, name]) => name);
  assert.ok(modules.length > 0);
  for (const name of modules) assert.ok(text.includes(`"${name}"() {`), name);
});
