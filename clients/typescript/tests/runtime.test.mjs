// Fake timers, and runtimes without threads. clients/tests covers Jest, Vitest, Bun and Deno.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { node, QUEUED } from "./stand-in.mjs";

async function outputOf(script, flags = [], env = {}) {
  const options = { cwd: new URL("..", import.meta.url), env, timeout: 30_000 };
  const args = [...flags, "--eval", script];
  return (await promisify(execFile)(process.execPath, args, options)).stdout.trim();
}

const fakes = {
  "mock timers of node:test": `require("node:test").mock.timers.enable();`,
  "clocks that stand still": `process.hrtime.bigint = () => 0n; performance.now = Date.now = () => 0;`,
  "a clock with its own origin": `const uptime = process.uptime; process.uptime = () => uptime() + 1e5;`,
};

for (const [name, fake] of Object.entries(fakes)) {
  test(`permit waits and is valid with ${name}`, async (t) => {
    const cluster = await node(t, ({ path, body }) => {
      if (path !== "/v1/jobs") return undefined;
      cluster.report({ id: body.id, state: "active", attempt: 1 });
      return QUEUED;
    });
    const script = `${fake}
      const quota = new (require("fermata-client").Fermata)().quota("q");
      quota.run((permit) => permit.signal.aborted, { timeoutMs: 600_000 }).then(console.log);`;
    assert.match(await outputOf(script, [], { FERMATA_URL: cluster.url }), /^false$/m);
    const [{ queue_timeout_s }] = cluster.bodies("/v1/jobs");
    assert.ok(queue_timeout_s > 570 && queue_timeout_s <= 600, `${queue_timeout_s} s`);
  });
}

const permission = ["--permission", "--experimental-permission"].find((flag) =>
  process.allowedNodeEnvironmentFlags.has(flag),
);
const withoutThreads = {
  forbidden: ["", [permission, "--allow-fs-read=*"]],
  missing: [`delete require("node:worker_threads").Worker;`],
  "a stub": [`require("node:worker_threads").Worker = class { threadId = 0; };`],
};

for (const [name, [setup, flags]] of Object.entries(withoutThreads)) {
  test(`calls explain that threads are ${name}`, async (t) => {
    const script = `${setup}
      const quota = new (require("fermata-client").Fermata)({ failOpen: true }).quota("q");
      for (const call of [quota.acquire(), quota.tryTake()]) call.catch((it) => console.log("" + it));`;
    const output = await outputOf(script, flags, { FERMATA_URL: (await node(t)).url });
    assert.equal(output.match(/^FermataError: .*needs a worker thread/gm)?.length, 2, output);
  });
}
