// Follows handlers through a real node, whose binary FERMATA_BIN names.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { startNode } from "fermata-client/testing";
import { eventually } from "./stand-in.mjs";

const KIB = 1024;
const CUT = "[earlier output was cut]\n";
let node;
let events = 0;

before(async () => {
  node = await startNode();
  // The node's sample worker would take the jobs.
  await api("PUT", "/v1/servers/dev", { enabled: false });
});
after(() => node?.stop());

async function api(method, path, body) {
  const headers = { "content-type": "application/json" };
  const response = await fetch(node.url + path, { method, headers, body: JSON.stringify(body) });
  assert.ok(response.ok, `${response.status} ${await response.clone().text()}`);
  return response.json();
}

class Reader {
  text = "";
  hasGap = false;
  #last;

  constructor(job) {
    this.job = job;
  }

  /** Reads until the text so far matches. */
  async until(pattern) {
    await eventually(async () => (await this.#next(), pattern.test(this.text)));
  }

  async toEnd() {
    await eventually(async () => this.#last?.ended ?? void (await this.#next()));
    return this.text;
  }

  async #next() {
    const { attempt, offset } = this.#last ?? {};
    const query = this.#last ? `?attempt=${attempt}&offset=${offset}` : "";
    this.#last = await api("GET", `/v1/jobs/${this.job.id}/output${query}`);
    this.text += this.#last.text;
    this.hasGap ||= this.#last.gap === true;
  }
}

/**
 * Runs a handler in a process of its own, where it may block. Its second argument has
 * `released()` and the synchronous `block()`, which both wait for the test's `release()`.
 */
async function start(t, handler, options = {}, wrapper = []) {
  const event = `live${++events}`;
  await api("PUT", `/v1/events/${event}`, {});
  const source = `
    import { read, readSync } from "node:fs";
    import { Fermata } from "fermata-client";
    const gate = {
      block: () => readSync(0, Buffer.alloc(1)),
      released: () => new Promise((done) => read(0, Buffer.alloc(1), done)),
    };
    const handlers = { ${event}: (job) => (${handler})(job, gate) };
    await new Fermata().worker(handlers, ${JSON.stringify({ maxJobs: 2, ...options })}).run();`;
  const [command, ...args] = [...wrapper, process.execPath, "--input-type=module", "-e", source];
  const child = spawn(command, args, {
    cwd: import.meta.dirname,
    stdio: ["pipe", "ignore", "ignore"],
  });
  const exited = once(child, "exit");
  t.after(() => (child.kill("SIGKILL"), exited));
  const submit = async (params) => {
    const job = await node.client.submit(event, { params });
    await eventually(async () => !/queued|starting/.test((await node.client.job(job.id)).state));
    return { job, reader: new Reader(job) };
  };
  return { submit, exited, release: () => child.stdin.write("x") };
}

test("log and progress show while the handler runs", async (t) => {
  const { submit, release } = await start(t, async (job, gate) => {
    console.log("private");
    job.log("fetched %d", 12, { of: "é" });
    job.progress(1, 3);
    await gate.released();
    job.log("done");
  });
  const { job, reader } = await submit();
  await reader.until(/fetched/);
  const progress = await eventually(async () => (await node.client.job(job.id)).progress);
  assert.deepEqual(progress, { done: 1, total: 3 });
  release();
  assert.equal(await reader.toEnd(), "fetched 12 { of: 'é' }\ndone\n");
  const ended = await job.wait();
  assert.deepEqual([ended.description, ended.progress], [reader.text.trimEnd(), undefined]);
});

test("log and progress show while the event loop is blocked", async (t) => {
  const { submit, release } = await start(t, (job, gate) => {
    job.log("first");
    gate.block();
    job.progress(2, 2);
    job.log("second");
    gate.block();
  });
  const { job, reader } = await submit();
  await reader.until(/first/);
  release();
  await reader.until(/second/);
  await eventually(async () => (await node.client.job(job.id)).progress?.done === 2);
  release();
  assert.equal(await reader.toEnd(), "first\nsecond\n");
});

test("failure stores 16 KiB, with the log before the stack trace", async (t) => {
  const { submit, release } = await start(t, async (job, gate) => {
    job.log("x".repeat(20_000));
    await gate.released();
    throw new RangeError("boom");
  });
  const { job, reader } = await submit();
  await reader.until(/x\n/);
  release();
  assert.match(await reader.toEnd(), /^x{20000}\nRangeError: boom\n +at .*\nRangeError: boom\n$/s);
  const { description, error } = await node.client.job(job.id);
  assert.equal(description, CUT + reader.text.slice(0, -1).slice(CUT.length - 16 * KIB));
  assert.equal(error, "RangeError: boom");
});

test("last lines of a cancelled job arrive", async (t) => {
  const { submit } = await start(t, async (job) => {
    job.log("working");
    await new Promise((done) => job.signal.addEventListener("abort", done));
    job.log("cleaned up");
  });
  const { job, reader } = await submit();
  await reader.until(/working/);
  await job.cancel();
  assert.equal(await reader.toEnd(), "working\ncleaned up\nstopped: it was cancelled\n");
});

test("last lines before a forced exit arrive", async (t) => {
  const deaf = (job, gate) => {
    job.log("working");
    try {
      for (;;) job.check();
    } catch {
      job.log("last words");
      gate.block();
    }
  };
  const { submit, exited } = await start(t, deaf, { graceMs: 100 });
  const { job, reader } = await submit();
  await reader.until(/working/);
  await job.cancel();
  const expected = "working\nlast words\nthe handler did not stop, so its worker exited";
  assert.equal(await reader.toEnd(), `${expected}\n`);
  assert.equal((await job.wait()).description, expected);
  assert.deepEqual(await exited, [null, "SIGKILL"]);
});

const CONTAINER = "unshare --map-root-user --pid --mount-proc --kill-child".split(" ");
const skip = spawnSync(CONTAINER[0], [...CONTAINER.slice(1), "true"]).status !== 0;

test("blocked worker exits as a container's first process", { skip }, async (t) => {
  const spin = (job) => {
    job.log(`process ${process.pid}`);
    for (;;);
  };
  const { submit, exited } = await start(t, spin, { graceMs: 100 }, CONTAINER);
  const { job, reader } = await submit();
  await reader.until(/^process 1\n/);
  await job.cancel();
  assert.deepEqual(await exited, [1, null]);
});

test("synchronous flood has gaps, and a quiet job beside it has none", async (t) => {
  const { submit } = await start(t, async (job) => {
    if (job.params.floods) {
      for (;;) {
        job.log("€".repeat(1000));
        // The quiet job logs once the flood is well beyond every buffer.
        if (++globalThis.lines === 10_000) globalThis.quiet.log("still here");
      }
    }
    [globalThis.quiet, globalThis.lines] = [job, 0];
    job.log("quiet");
    await new Promise(() => {});
  });
  const quiet = await submit();
  const flood = await submit({ floods: true });
  await Promise.all([flood.reader.until(/€\n/), quiet.reader.until(/still here/)]);
  await eventually(async () => (await flood.reader.until(/€/), flood.reader.hasGap));
  assert.doesNotMatch(flood.reader.text, /[^€\n]/);
  assert.deepEqual([quiet.reader.text, quiet.reader.hasGap], ["quiet\nstill here\n", false]);
});

test("success stores 4 KiB, cut between characters", async (t) => {
  const { submit } = await start(t, (job) => job.log("😀".repeat(100_000), "\ud800"));
  const { job, reader } = await submit();
  const { description } = await job.wait();
  assert.equal(description, `${CUT}${"😀".repeat(1016)} \ufffd`);
  assert.equal((await reader.toEnd()).trimEnd(), description);
});
