// A task's name belongs to one function, but its module may be loaded again.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runInThisContext } from "node:vm";
import { Fermata } from "fermata-client";

const require = createRequire(import.meta.url);
const REFUSED = /"sync" is already declared, with another function/;
const FACTORY = `\nconst make = (region) => fermata.task("sync", () => region);\n`;

/** Returns a function that writes a module, which finds a new client in a global. */
function modules(t) {
  const directory = mkdtempSync(join(tmpdir(), "fermata-client-"));
  globalThis.fermata = new Fermata();
  t.after(() => rmSync(directory, { recursive: true }));
  return (name, source) => (writeFileSync(join(directory, name), source), join(directory, name));
}

/** As vitest evaluates a module, also after `resetModules`. */
const evaluate = (source) =>
  runInThisContext(`async () => {{await null;${source}\n}}`, { filename: "/app/tasks.ts" })();

test("another handler or other options are refused", () => {
  const [fermata, handler] = [new Fermata(), () => 1];
  for (const max of [1, 1]) fermata.task("t", { max }, handler);
  assert.throws(() => fermata.task("t", { max: 2 }, handler), /another handler or options/);
  assert.throws(() => fermata.task("t", { max: 1 }, () => 2), /another handler or options/);
});

test("a factory may use a name once for each client", async () => {
  const make = (fermata, region) => fermata.task("sync", () => region);
  const fermata = new Fermata();
  const [eu, us] = [make(fermata, "eu"), make(new Fermata(), "us")];
  assert.throws(() => make(fermata, "us"), REFUSED);
  await null;
  assert.throws(() => make(fermata, "us"), REFUSED);
  assert.throws(() => fermata.worker([eu, us]), REFUSED);
  fermata.worker([eu, eu]);
});

for (const calls of [
  "make(1);\nmake(2);",
  "for (const it of [1, 2]) make(it);",
  "[1, 2].map(make);",
]) {
  test(`a module that runs ${JSON.stringify(calls)} is refused`, async (t) => {
    await assert.rejects(import(modules(t)("a.mjs", FACTORY + calls)), REFUSED);
    assert.throws(() => require(modules(t)("a.cjs", FACTORY + calls)), REFUSED);
    modules(t);
    await assert.rejects(evaluate(FACTORY + calls), REFUSED);
  });
}

test("a factory is refused after an await, and in a second module", async (t) => {
  const loop = "for (const it of [1, 2]) await make(it);";
  await assert.rejects(import(modules(t)("a.mjs", FACTORY + loop)), REFUSED);
  const write = modules(t);
  write("make.cjs", `${FACTORY}module.exports = make;`);
  require(write("eu.cjs", `require("./make.cjs")("eu");`));
  await null;
  assert.throws(() => require(write("us.cjs", `require("./make.cjs")("us");`)), REFUSED);
});

test("a module can be loaded again", async (t) => {
  const source = `${FACTORY}make("eu");`;
  const write = modules(t);
  await import(write("a.mjs", source));
  await import(`${write("a.mjs", source)}?2`);
  await import(`${write("a.mjs", `\n\n${source}`)}?3`);

  const path = modules(t)("a.cjs", source);
  const reload = () => (delete require.cache[path], require(path));
  reload();
  reload();

  modules(t);
  for (const text of [source, source, `\n\n${source}`]) await evaluate(text);
});
