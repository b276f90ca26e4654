// The shared memory behind `job.log` and `job.progress`, and the text that is read from it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { buildSync } from "esbuild";

const KIB = 1024;
// The package does not export these classes.
const contents = ["logs", "shared-log", "shared-progress", "../protocol/output"]
  .map((name) => `export * from "../src/worker/handlers/${name}";`)
  .join("\n");
const stdin = { contents, resolveDir: import.meta.dirname };
const [bundle] = buildSync({ stdin, bundle: true, format: "esm", write: false }).outputFiles;
const url = `data:text/javascript,${encodeURIComponent(bundle.text)}`;
const { Logs, Output, SharedLog, SharedProgress } = await import(url);

function logsWithReader() {
  const shared = new Map();
  const logs = new Logs((call, memory) => shared.set(call, memory));
  return { logs, shared, outputOf: (call) => new Output(new SharedLog(shared.get(call))) };
}

function finished(log, cause) {
  const { logs, outputOf } = logsWithReader();
  logs.append(1, log);
  const output = outputOf(1);
  output.finish(cause);
  return output;
}

/** Runs `body` on another thread, with the classes in `it` and the memory in `memory`. */
function writeInThread(t, memory, body) {
  const source = `const [url, memory] = require("node:worker_threads").workerData;
    import(url).then((it) => { ${body} });`;
  const thread = new Worker(source, { eval: true, workerData: [url, memory] });
  t.after(() => thread.terminate());
}

test("ring returns whole characters of the stream at every offset and limit", () => {
  const log = SharedLog.create(16);
  let stream = Buffer.alloc(0);
  for (const piece of [
    "a",
    "é€",
    "😀😀😀",
    "",
    "\ufeffbc",
    "€".repeat(11),
    "0123456789abcdef",
    "é",
  ]) {
    log.append(Buffer.from(piece));
    stream = Buffer.concat([stream, Buffer.from(piece)]);
    for (let from = 0; from <= stream.length + 1; from++) {
      for (const bytesMax of [0, 1, 5, 100]) {
        let offset = Math.min(
          Math.max(from, stream.length - Math.min(16, bytesMax)),
          stream.length,
        );
        while (stream[offset] >> 6 === 2) offset++;
        const text = stream.toString("utf8", offset);
        assert.deepEqual(new Output(log).read(from, bytesMax), { offset, text });
      }
    }
  }
});

test("offsets go beyond 4 GiB", () => {
  const log = SharedLog.create(16);
  log.reset(2 ** 32 - 2);
  log.append(Buffer.from("abcd"));
  assert.deepEqual(new Output(log).read(2 ** 32, 100), { offset: 2 ** 32, text: "cd" });
});

test("log keeps its offsets when it grows, and then its last 256 KiB", () => {
  const { logs, outputOf } = logsWithReader();
  let stream = "";
  for (let count = 0; count < 400; count++) {
    const line = `${count} `.padEnd(999, "x");
    logs.append(1, line);
    stream += `${line}\n`;
    const offset = Math.max(0, stream.length - 256 * KIB);
    assert.deepEqual(outputOf(1).read(0, Infinity), { offset, text: stream.slice(offset) });
  }
});

test("beyond 256 MiB a log keeps 16 KiB, until others are released", () => {
  const { logs, outputOf } = logsWithReader();
  const line = "x".repeat(20 * KIB - 1);
  for (let call = 1; call <= 1025; call++) logs.append(call, line);
  assert.equal(outputOf(1024).read(0, Infinity).offset, 0);
  assert.equal(outputOf(1025).read(0, Infinity).offset, 4 * KIB);
  logs.release(1);
  logs.release(2);
  logs.append(1025, line);
  const { offset, text } = outputOf(1025).read(0, Infinity);
  assert.deepEqual([offset, text.length], [4 * KIB, 36 * KIB]);
});

test("released buffer is reused without its lines", () => {
  const { logs, shared, outputOf } = logsWithReader();
  logs.append(1, "another tenant's line");
  outputOf(1).finish();
  logs.release(1);
  logs.append(2, "a");
  logs.append(2, "b");
  assert.equal(shared.get(2), shared.get(1));
  assert.deepEqual(outputOf(2).read(0, Infinity), { offset: 0, text: "a\nb\n" });
});

test("finished output is not overwritten by a handler that goes on", () => {
  const { logs, outputOf } = logsWithReader();
  logs.append(1, "last");
  const output = outputOf(1);
  output.finish("cause");
  for (let count = 0; count < 100; count++) logs.append(1, "x".repeat(KIB));
  assert.deepEqual(output.read(2, Infinity), { offset: 2, text: "st\ncause\n" });
  assert.deepEqual(output.read(7, Infinity), { offset: 7, text: "use\n" });
});

test("description is cut only beyond its limit, and between characters", () => {
  assert.equal(finished("x".repeat(100)).description(100), "x".repeat(100));
  const notice = "[earlier output was cut]\n";
  assert.equal(finished("x".repeat(101)).description(100), notice + "x".repeat(75));
  assert.equal(finished("😀".repeat(99), "E").description(100), `${notice}${"😀".repeat(18)}\nE`);
});

test("reader never sees bytes that a concurrent writer has overwritten", (t) => {
  const log = SharedLog.create(4 * KIB);
  // Each line states its own offset.
  const lineAt = (offset) => `${offset}\n`.padStart(100);
  const body = `const log = new it.SharedLog(memory);
    for (;;) log.append(Buffer.from((${lineAt})(log.end)));`;
  writeInThread(t, log.memory, body);
  while (log.end < 20_000_000) {
    const { offset, text } = new Output(log).read(0, Infinity);
    let expected = "";
    for (let at = offset - (offset % 100); at < offset + text.length; at += 100) {
      expected += lineAt(at);
    }
    assert.equal(text, expected.slice(offset % 100));
  }
});

test("reader never mixes two concurrent updates of progress", (t) => {
  const progress = new SharedProgress();
  const body = `const progress = new it.SharedProgress(memory);
    for (let done = 2 ** 40; ; done++) progress.set(done, done);`;
  writeInThread(t, progress.memory, body);
  for (let done = 0, total; done < 2 ** 40 + 10_000_000;) {
    ({ done, total } = progress.read());
    assert.equal(done, total);
  }
});
