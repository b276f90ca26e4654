// However a process ends, it releases its permit, and it ends as it would without the client.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { Fermata } from "fermata-client";
import { metered, node, problem, serve } from "./stand-in.mjs";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));
const HOLD = `
  import { Fermata } from "fermata-client";
  const permit = await new Fermata().quota("q").acquire();
  permit.settle({ tokens: 5 });`;
const raise = (signal) => `setInterval(() => {}, 1000); process.kill(process.pid, "${signal}");`;

function temporaryDirectory(t) {
  const directory = mkdtempSync(join(tmpdir(), "fermata-client-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function endOf(t, args, permits = 1) {
  const cluster = await node(t);
  const options = { cwd: PACKAGE, env: { FERMATA_URL: cluster.url }, stdio: "ignore" };
  const child = spawn(process.execPath, args, options);
  t.after(() => child.kill("SIGKILL"));
  const [code, signal] = await once(child, "exit");
  assert.deepEqual(
    cluster.bodies("/completed").map(({ cost }) => cost),
    Array(permits).fill({ tokens: 5 }),
  );
  return signal ?? code;
}

const cases = [
  ["end of the script", "process.exitCode = 3;", 3],
  ["process.exit", "process.exit(4);", 4],
  ["uncaught exception", "setImmediate(() => { throw new Error(); });", 1],
  ["SIGINT", raise("SIGINT"), "SIGINT"],
  ["SIGTERM", raise("SIGTERM"), "SIGTERM"],
  ...["on", "once", "prependOnceListener"].map((method) => [
    `graceful shutdown with process.${method} keeps the permit`,
    `process.${method}("SIGTERM", () => setTimeout(() => process.exit(permit.signal.aborted ? 1 : 5)));
     ${raise("SIGTERM")}`,
    5,
  ]),
  [
    "listener that raises the signal again if it is the only one",
    `process.on("SIGTERM", function last() {
       if (process.listenerCount("SIGTERM") > 1) return;
       process.off("SIGTERM", last).kill(process.pid, "SIGTERM");
     });
     ${raise("SIGTERM")}`,
    "SIGTERM",
  ],
  [
    "Ctrl-C in a busy loop after the release",
    `await permit.release(); ${raise("SIGINT")} for (;;);`,
    "SIGINT",
  ],
];

for (const [name, code, expected] of cases) {
  test(name, { timeout: 30_000 }, async (t) => {
    assert.equal(await endOf(t, ["--input-type=module", "--eval", HOLD + code]), expected);
  });
}

const minified = () =>
  buildSync({ entryPoints: [join(PACKAGE, "dist/index.js")], minify: true, write: false })
    .outputFiles[0].text;

for (const [name, code, expected] of cases.filter(([, code]) => /SIGTERM/.test(code))) {
  test(`two copies: ${name}`, { timeout: 30_000 }, async (t) => {
    const directory = temporaryDirectory(t);
    const holds = [0, 1].map((at) => {
      const file = join(directory, `${at}.cjs`);
      writeFileSync(file, minified());
      return `permit = await new (require("${file}").Fermata)().quota("q").acquire();
          permit.settle({ tokens: 5 });`;
    });
    const script = `(async () => { let permit; ${holds.join("")} ${code} })()`;
    assert.equal(await endOf(t, ["--eval", script], 2), expected);
  });
}

test("second signal does not cut the cleanup short", async (t) => {
  let isRepeated = false;
  const cluster = await node(t, ({ path }) => {
    if (!path.endsWith("/completed") || isRepeated) return undefined;
    isRepeated = child.kill("SIGINT");
    return problem(503, "no_leader");
  });
  const args = ["--input-type=module", "--eval", HOLD + raise("SIGINT")];
  const child = spawn(process.execPath, args, { cwd: PACKAGE, env: { FERMATA_URL: cluster.url } });
  t.after(() => child.kill("SIGKILL"));
  assert.deepEqual(await once(child, "exit"), [null, "SIGINT"]);
  assert.equal(cluster.bodies("/completed").length, 2);
});

test("stream that is open at exit reports its usage so far", async (t) => {
  const cluster = await node(t, metered);
  const vendor = await serve(t, (_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write(`data: {"usage": {"prompt_tokens": 70, "completion_tokens": 7}}\n\n`);
  });
  const script = `import { Fermata } from "fermata-client";
    const fetch = new Fermata().quota("q").fetch("openai", { prices: { m: { input: 1 } } });
    const init = { method: "POST", body: '{"model": "m", "max_tokens": 5000}' };
    await (await fetch("${vendor.url}/v1/chat/completions", init)).body.getReader().read();
    process.exit();`;
  const options = { cwd: PACKAGE, env: { FERMATA_URL: cluster.url }, stdio: "ignore" };
  await once(spawn(process.execPath, ["--input-type=module", "--eval", script], options), "exit");
  assert.equal(cluster.bodies("/completed")[0].cost.microusd, 77);
});

test("minified bundle needs no other file", async (t) => {
  const outfile = join(temporaryDirectory(t), "app.mjs");
  const stdin = { contents: HOLD, resolveDir: PACKAGE };
  buildSync({ stdin, outfile, bundle: true, minify: true, platform: "node", format: "esm" });
  assert.equal(await endOf(t, [outfile]), 0);
});

test("require and import return the same classes", () => {
  assert.equal(createRequire(import.meta.url)("fermata-client").Fermata, Fermata);
});
